package leafnode

import (
	"bytes"
	"fmt"
	"log/slog"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// entrance checks the messages and subscriptions that the other side sends. It belongs to the reader.
type entrance struct {
	conn    *Conn
	misled  bool // a message was dropped because of its mapped subject, and that has been logged
	garbled bool // an invalid subscription was ignored, and that has been logged

	// unstored is the last subject that no stream was found to store. That is assumed until unstoredUntil, because a look
	// at the streams needs a lock.
	unstored      string
	unstoredUntil int64
}

// message delivers a message to local subscribers.
func (e *entrance) message() {
	c := e.conn
	m, r := &c.parser.Msg, c.rights.Load()
	if c.Rated() != nil {
		c.payOff(m)
	}
	c.Received(m)
	if c.account.Clusters != nil {
		dropWays(m)
	}
	if !e.mayCome(m) {
		return // nobody here has subscribed to it, or the other side ignores its permissions
	}
	if m = r.in.screen(m); m == nil || len(m.Reply) > 0 && e.smuggles(m, r.here) {
		return
	}
	if r.answers != nil && len(m.Reply) > 0 {
		task.Locked(c, func() { c.answers.Open(withoutWays(m.Reply), c.Now()) })
	}
	if m.Header > 0 {
		e.bindRequester(m)
	}
	if r.isCopy(m.Subject) {
		*m = logCopy(m, c.peer.Load().site())
	}
	c.Publish(c.in, m, c.parser.Queues, false)
}

// dropWays removes the prefixes that lead back to other clusters from the subjects of m. They cannot be about this
// server's gateways, because it never sends such a prefix to a leaf node or hub. If it followed them, another server
// would publish m without knowing where it came from.
func dropWays(m *wire.Msg) {
	reply := withoutWays(m.Reply)
	m.Subject, m.Reply, m.Tail = withoutWays(m.Subject), reply, m.Tail[len(m.Reply)-len(reply):]
}

// mayCome reports whether the subject of m is allowed, or is that of an expected reply.
func (e *entrance) mayCome(m *wire.Msg) bool {
	c := e.conn
	r := c.rights.Load()
	if r.private(m.Subject) {
		return false
	}
	if r.in.allows(m.Subject, nil) {
		return true
	}
	if r.replies == nil {
		return false
	}
	expected := false
	task.Locked(c, func() { expected = c.replies.Take(withoutWays(m.Subject), c.Now()) })
	return expected
}

// smuggles reports whether m comes from a consumer, and would be stored under a subject that f does not allow. A stream
// stores such a message under its second subject, and not under the one that it was sent to.
func (e *entrance) smuggles(m *wire.Msg, f *filter) bool {
	if f == nil || jsapi.IsInbox(m.Subject) {
		return false
	}
	c := e.conn
	_, seen, delivery := jsapi.CutSeen(withoutWays(m.Reply))
	if !delivery || f.allows(seen, nil) || string(m.Subject) == e.unstored && c.Now() < e.unstoredUntil {
		return false
	}
	to := string(m.Subject)
	if c.account.Stored.Overlap(to) || c.account.Mappings().Meets(m.Subject) { // a mapping may lead to a stream
		return true
	}
	e.unstored, e.unstoredUntil = to, c.Now()+int64(time.Second)
	return false
}

// mayMap reports whether a message from the other side may be published after the account's mappings have changed its
// subject. The other side does not know the mappings, so the first refusal is logged.
func (e *entrance) mayMap(from, to []byte) bool {
	c := e.conn
	if c.rights.Load().here.allowsMapped(from, to) {
		return true
	}
	if !e.misled {
		e.misled = true
		c.Say(slog.LevelWarn, fmt.Sprintf("Dropping messages whose mapped subject this connection may not publish to, such as %q, which becomes %q; allow both subjects", from, to))
	}
	return false
}

// interest adds or removes a subscription of the other side.
func (e *entrance) interest(wants bool) {
	c := e.conn
	p := &c.parser
	if string(p.Subject) == c.account.Leaves.Loop {
		c.loop(wants)
		return
	}
	if !subject.ValidInterest(p.Subject, p.Queue) {
		if wants {
			e.invalidInterest()
		}
		return
	}
	if r := c.rights.Load(); wants && (r.private(p.Subject) || r.answers == nil && !r.out.allowsSome(p.Subject, p.Queue)) {
		return
	}
	if c.storesAlone() && bytes.HasPrefix(p.Subject, []byte(mqttTake)) {
		return // another leaf node with streams would wait for a session that is not its own
	}
	if wants && !c.room() {
		c.crowded()
		return
	}
	c.Wants(c.in, nil, p.Subject, p.Queue, p.Weight, wants)
}

// invalidInterest logs the first subscription that is ignored. After an -ERR, nats-server would close the connection,
// and announce the same subscription on the next one.
func (e *entrance) invalidInterest() {
	c := e.conn
	if !e.garbled {
		e.garbled = true
		c.Say(slog.LevelWarn, fmt.Sprintf("Ignoring subscriptions whose subject or queue name is invalid or longer than %d bytes, such as %.64q", subject.LenMax, c.parser.Subject))
	}
}
