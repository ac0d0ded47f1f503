package leafnode

import (
	"bytes"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// filter decides which messages may pass in one direction. Servers wrap subjects in prefixes that they remove again, so
// it checks the subject that a message will have, and not only the one on the wire. A nil filter allows everything.
type filter struct {
	all    *perm.Set // the allow and deny lists, as permissions to subscribe
	denied *perm.Set // only the deny lists; nil if they are empty
	home   string    // the domain in which the deny lists also apply behind its prefix, or anyDomain
}

// anyDomain is the home of an account without streams on this server: it may use those of any domain as its own.
const anyDomain = "*"

// newFilter returns the filter for the subjects that all lists allow, or nil if there is no restriction.
func newFilter(home string, lists ...*perm.Subjects) (*filter, error) {
	var all perm.Subjects
	for _, l := range lists {
		if l == nil {
			continue
		}
		if l.Allow != nil {
			all.Allow = append(append([]string{}, l.Allow...), account.LoopPrefix+">") // permissions do not apply to loop detection
		}
		all.Deny = append(all.Deny, l.Deny...)
	}
	if all.Allow == nil && len(all.Deny) == 0 {
		return nil, nil
	}
	f := filter{home: home}
	var err error
	if f.all, err = perm.Compile(&perm.Permissions{Subscribe: &all}); err == nil && len(all.Deny) > 0 {
		f.denied, err = perm.Compile(&perm.Permissions{Subscribe: &perm.Subjects{Deny: all.Deny}})
	}
	return &f, err
}

// lists returns the permissions of the filter's direction.
func (f *filter) lists() *perm.Set {
	if f == nil {
		return nil
	}
	return f.all
}

// allowsSome reports whether a subscription may match messages that may pass.
func (f *filter) allowsSome(subj, queue []byte) bool {
	return f.lists().CanReceiveSome(subj, queue)
}

// allows reports whether a message to subj may pass, for a queue group unless queue is empty.
func (f *filter) allows(subj, queue []byte) bool {
	if f == nil {
		return true
	}
	if isOrdinary(subj) {
		return f.all.CanSubscribe(subj, queue)
	}
	subj = withoutWays(subj)
	if !f.all.CanSubscribe(subj, queue) {
		return false
	}
	if len(subj) == 0 || subj[0] != '$' {
		return true
	}
	if topic, ok := topicIn(subj); ok {
		return f.all.CanSubscribe(topic, nil)
	}
	// An allow list names the domains that may be used. A deny list without a domain is about this side's own
	// streams, however they are addressed.
	if domain, _, _ := bytes.Cut(bytes.TrimPrefix(subj, []byte("$JS.")), []byte(".")); f.home != anyDomain && string(domain) != f.home {
		return true
	}
	var room [256]byte
	plain, ok := withoutDomain(room[:0], subj)
	return !ok || f.denied.CanSubscribe(plain, queue)
}

// allowsMapped reports whether a message that was allowed with the subject from may have the subject to instead.
func (f *filter) allowsMapped(from, to []byte) bool {
	if f == nil {
		return true
	}
	var fromRoom, toRoom [256]byte
	before, _ := withoutDomain(fromRoom[:0], from)
	if after, _ := withoutDomain(toRoom[:0], to); bytes.Equal(before, after) { // the server's own mappings for domains
		return f.denied.CanSubscribe(to, nil)
	}
	return f.allows(to, nil)
}

// screen checks the subjects that m carries in its reply subject or header. It returns m, a substitute for it, or nil
// if nothing may pass.
func (f *filter) screen(m *wire.Msg) *wire.Msg {
	if f == nil || isOrdinary(m.Subject) {
		return m
	}
	return f.screenSpecial(m)
}

func (f *filter) screenSpecial(m *wire.Msg) *wire.Msg {
	subj := withoutWays(m.Subject)
	if len(subj) == 0 || subj[0] != '$' {
		return m
	}
	// A consumer's message has a second subject, which only matters if it is stored or becomes a topic. Connections often
	// deny a stream's subjects so that only a source copies them.
	_, seen, delivery := jsapi.CutSeen(withoutWays(m.Reply))
	if delivery && isStorage(subj) && !f.allows(seen, nil) {
		return nil
	}
	if bytes.HasPrefix(subj, []byte(mqttPrefix)) {
		return f.screenMQTT(m, subj, delivery)
	}
	return m
}

// isOrdinary reports whether subj cannot begin with a prefix of the servers.
func isOrdinary(subj []byte) bool { return len(subj) == 0 || subj[0] != '$' && subj[0] != '_' }

// isStorage reports whether subj belongs to a key-value bucket, an object store or MQTT, in any domain.
func isStorage(subj []byte) bool {
	var room [256]byte
	subj, _ = withoutDomain(room[:0], subj)
	return bytes.HasPrefix(subj, []byte("$KV.")) || bytes.HasPrefix(subj, []byte("$O.")) || bytes.HasPrefix(subj, []byte(mqttPrefix))
}

// withoutWays returns subj without the prefixes that lead a reply back to another cluster. Each server with gateways
// removes one. nats-server also knows an older form, with only a hash of the cluster.
func withoutWays(subj []byte) []byte {
	const old, oldLen = "$GR.", len("$GR.hash.")
	for {
		switch {
		case routewire.Returns(subj):
			subj = subj[routewire.ViaLen:]
		case len(subj) > oldLen && string(subj[:len(old)]) == old:
			subj = subj[oldLen:]
		default:
			return subj
		}
	}
}

// withoutDomain returns the subject that $JS.<domain>.API.<rest> stands for within its domain, using room if necessary.
// It returns any other subject unchanged, and false.
func withoutDomain(room, subj []byte) (plain []byte, ok bool) {
	rest, ok := bytes.CutPrefix(subj, []byte("$JS."))
	if !ok {
		return subj, false
	}
	domain, rest, _ := bytes.Cut(rest, []byte("."))
	if rest, ok = bytes.CutPrefix(rest, []byte("API.")); !ok || string(domain) == "ACK" || string(domain) == "FC" {
		return subj, false // in acknowledgements and flow control, API is the name of a stream
	}
	if bytes.HasPrefix(rest, []byte("$KV.")) || bytes.HasPrefix(rest, []byte("$OBJ.")) {
		return rest, true
	}
	return append(append(room, "$JS.API."...), rest...), true
}
