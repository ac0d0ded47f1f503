package monitor

import (
	"sync"

	"dunlin/internal/proto/sysapi"
)

// subsOfClosedMax is how many subscriptions are remembered for a closed connection, and ringSubsMax for all of them
// together. nats-server keeps complete lists; a few clients with 100,000 subscriptions that come and go then use more
// memory than all connected clients.
const (
	subsOfClosedMax = 256
	ringSubsMax     = 65536
)

// textMax limits each text that a closed client has chosen itself.
const textMax = 256

// Closed is a connection that has ended, with its last subscriptions. It is never modified once it is in a Ring.
type Closed struct {
	Conn
	Subs []Sub
}

// Ring remembers the connections that were closed most recently. When it is full, the oldest one is dropped. A nil Ring
// is always empty.
type Ring struct {
	mu   sync.Mutex
	all  []*Closed // grows up to max, then next is the oldest
	next int
	max  int
	by   [256]uint64 // totals by reason
	subs int         // of all entries
	bare int         // how many of the oldest have no subscriptions left to drop
}

// NewRing returns a Ring for up to max connections; with 0 or less, it remembers none.
func NewRing(max int) *Ring { return &Ring{max: max} }

// SubsKept is how many subscriptions Add will keep for a connection that has n.
func SubsKept(n int) int { return min(n, subsOfClosedMax) }

// Add remembers c. It drops subscriptions beyond SubsKept, and those of the oldest connections if the ring holds too
// many in total. The caller must not use subs afterwards.
func (r *Ring) Add(c Conn, subs []Sub) {
	if r == nil {
		return
	}
	c.Name, c.Lang, c.Version = cut(c.Name), cut(c.Lang), cut(c.Version)
	c.User, c.MQTTClient = cut(c.User), cut(c.MQTTClient)
	subs = subs[:SubsKept(len(subs))]
	closed := &Closed{Conn: c, Subs: subs}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.count(c.Reason)
	if r.max <= 0 {
		return
	}
	if len(r.all) < r.max {
		r.all = append(r.all, closed)
	} else {
		r.subs -= len(r.all[r.next].Subs)
		r.all[r.next] = closed
		r.next = (r.next + 1) % r.max
		r.bare = max(r.bare-1, 0)
	}
	r.subs += len(subs)
	for ; r.subs > ringSubsMax && r.bare < len(r.all); r.bare++ {
		old := &r.all[(r.next+r.bare)%len(r.all)]
		r.subs -= len((*old).Subs)
		// A reader may be using the old one, so it is replaced instead of changed.
		*old = &Closed{Conn: (*old).Conn}
	}
}

// Count counts a connection without remembering it.
func (r *Ring) Count(reason sysapi.CloseReason) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count(reason)
}

func (r *Ring) count(reason sysapi.CloseReason) {
	r.by[reason]++
}

// cut copies the beginning of a text, so that a short text does not keep the whole CONNECT in memory.
func cut(s string) string {
	if len(s) > textMax {
		s = s[:textMax]
	}
	return string([]byte(s))
}

// Snapshot lists the remembered connections, oldest first.
func (r *Ring) Snapshot() []*Closed {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]*Closed, 0, len(r.all))
	list = append(list, r.all[r.next:]...)
	return append(list, r.all[:r.next]...)
}

// ByReason is how many connections were added in total, by the text of the reason; reasons that never occurred are
// omitted.
func (r *Ring) ByReason() map[string]uint64 {
	by := map[string]uint64{}
	if r == nil {
		return by
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, n := range r.by {
		if n > 0 {
			by[sysapi.CloseReason(i).String()] += n
		}
	}
	return by
}
