package mqttsession

import (
	"cmp"
	"slices"
	"strings"
)

// Owner is the authenticated identity that a session belongs to, as KIND:NAME.
type Owner string

// Name returns the user name under which the owner's sessions are stored. For the kind "user" that is the bare name, as
// in versions that had no owners, unless it could be mistaken for an owner of another kind.
func (o Owner) Name() string {
	if name, ok := strings.CutPrefix(string(o), "user:"); ok && !strings.Contains(name, ":") {
		return name
	}
	return string(o)
}

// Key returns the key of the owner's session with a client ID.
func (o Owner) Key(client string) string { return Key(o.Name(), client) }

// HoldMessages prepares a record to be stored again while its client is not connected. Servers that see it forget which
// messages have arrived for the session since the disconnect, so it claims all that the client has not finished.
func (r *Record) HoldMessages(now int64) {
	r.Away, r.Left = true, cmp.Or(r.Left, now)
	r.From = Earliest(r.Floor+1, FirstOwned(r.Own))
}

// Absorb adds the filters and the unfinished messages of an earlier session of the same client. Messages that both
// sessions were due may be sent again.
func (r *Record) Absorb(earlier *Record) {
	switch {
	case !earlier.readsLog():
	case r.readsLog():
		r.Floor = min(r.Floor, earlier.Floor)
	default:
		r.Floor = earlier.Floor
	}
	r.Filters = union(r.Filters, earlier.Filters, func(f Filter) string { return f.Text })
	r.Own = union(r.Own, earlier.Own, func(f OwnedFlight) uint16 { return f.ID })
	r.Flights = union(r.Flights, earlier.Flights, func(f Flight) uint64 { return f.Seq })
	r.Flights = slices.DeleteFunc(r.Flights, func(f Flight) bool { return f.Seq <= r.Floor })
	slices.SortFunc(r.Flights, func(a, b Flight) int { return cmp.Compare(a.Seq, b.Seq) })
}

// readsLog reports whether the session has a filter with QoS 1 or 2. Without one, its floor means nothing.
func (r *Record) readsLog() bool {
	return slices.ContainsFunc(r.Filters, func(f Filter) bool { return f.QoS > 0 })
}

// union appends the elements of more whose keys are not in list.
func union[T any, K comparable](list, more []T, key func(T) K) []T {
	seen := make(map[K]bool, len(list))
	for _, v := range list {
		seen[key(v)] = true
	}
	for _, v := range more {
		if !seen[key(v)] {
			list = append(list, v)
		}
	}
	return list
}
