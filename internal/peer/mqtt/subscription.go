package mqtt

import (
	"bytes"
	"fmt"
	"strconv"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// subscription is one filter of the client. It is one or two subscriptions on the NATS side: a/# also matches a.
// Their sids are its index, and the same with parentMark. With more than QoS 0 there are as many for what the log has stored, with storedMark.
type subscription struct {
	mqttwire.Filter
	subj   string // on the NATS side
	id     uint32
	parent bool // there are two
	shared bool
	member *member // of the group with more than QoS 0
	since  uint64  // what the log had before is not for it
	scan   scan
	// leadingWildcard: the first level is a wildcard, which does not match topics that begin with $.
	leadingWildcard bool
}

// readsLog reports whether the client gets messages of the log by itself, and not as a member of a group.
func (s *subscription) readsLog() bool { return s != nil && s.QoS > 0 && !s.shared }

// Marks in a sid, behind the index.
const (
	parentMark = '^'
	storedMark = 's'
)

// subscribe handles SUBSCRIBE.
func (c *conn) subscribe(p mqttwire.Packet) error {
	var r mqttwire.Request
	if err := r.Parse(p, c.version); err != nil {
		return err
	}
	c.granted = c.granted[:0]
	var retained []int
	for f := (mqttwire.Filter{}); r.Next(&f); {
		_, known := c.filters[string(f.Text)]
		code := c.add(&f, r.SubscriptionID)
		c.granted = append(c.granted, code)
		if code > 2 || c.acct == nil || f.RetainHandling == 2 || f.RetainHandling == 1 && known {
			continue
		}
		if at := c.filters[string(f.Text)]; !c.subs[at].shared {
			retained = append(retained, at)
		}
	}
	c.client.Settle()
	if c.stored > 0 && c.acct.clustered() {
		c.catchUp()
	}
	passes := c.newPasses(retained)
	q := c.client.Queue()
	q.Lock()
	c.enterPasses(passes)
	q.Unlock()
	c.save(mqttwire.AppendSuback(nil, mqttwire.Suback, r.ID, c.granted, c.version))
	for _, at := range retained {
		if s := c.subs[at]; s != nil && s.QoS == 0 { // nil: the same packet has it again, and that was refused
			c.sendRetained(at, s)
		}
	}
	q.Lock()
	c.readPass()
	q.Unlock()
	return nil
}

// add subscribes to one filter and returns the code for it.
func (c *conn) add(f *mqttwire.Filter, id uint32) (code byte) {
	group, text, err := mqttwire.Share(f.Text)
	if err != nil {
		return mqttwire.CodeFilterInvalid
	}
	subj, parent, err := mqttwire.AppendFilter(nil, text)
	if err != nil {
		return mqttwire.CodeFilterInvalid
	}
	if isReserved(text) {
		return mqttwire.CodeNotAuthorized
	}
	s := &subscription{Filter: *f, subj: string(subj), id: id, parent: parent, leadingWildcard: subj[0] == '*' || subj[0] == '>', shared: group != nil}
	s.Text = bytes.Clone(f.Text)
	if c.acct == nil {
		s.QoS = 0
	}
	at, known := c.filters[string(f.Text)]
	if !known {
		at = len(c.subs)
		if n := len(c.free); n > 0 {
			at, c.free = c.free[n-1], c.free[:n-1]
		}
	}
	logged := known && c.subs[at].QoS > 0
	if known {
		s.member = c.subs[at].member
	}
	if s.readsLog() && !logged {
		s.since = c.skip()
	}
	c.set(at, s)
	refusal := ""
	if !known {
		refusal = c.enter(at, subj, queueOf(group), parent, nil)
	}
	if refusal == "" && s.QoS > 0 && !logged {
		refusal = c.enter(at, append([]byte(republishPrefix), subj...), nil, parent, []byte{storedMark})
	}
	if refusal == "" && s.shared && s.QoS > 0 && s.member == nil {
		if refusal = c.join(s); refusal != "" {
			c.client.LogError(fmt.Sprintf("MQTT client %q cannot join the group of %q: %s", c.id, f.Text, refusal))
		}
	}
	if refusal != "" {
		c.leave(at, parent)
		c.set(at, nil)
		delete(c.filters, string(f.Text)) // there, if it was known
		if refusal == wire.TextMaxSubs {
			return mqttwire.CodeQuotaExceeded
		}
		return mqttwire.CodeNotAuthorized
	}
	if c.filters == nil {
		c.filters = make(map[string]int)
	}
	c.filters[string(f.Text)] = at
	return s.QoS
}

// queueOf is the queue group of a shared subscription. Its name has a blank as subjects do: in the protocol between servers,
// that would end the name, and with it the connection of the two.
func queueOf(group []byte) []byte { return bytes.ReplaceAll(group, []byte(" "), []byte("/_")) }

// enter subscribes to subj, and with parent to the level above it.
func (c *conn) enter(at int, subj, group []byte, parent bool, mark []byte) (refusal string) {
	sid := append(strconv.AppendInt(nil, int64(at), 10), mark...)
	refusal = c.client.Subscribe(subj, group, sid)
	if refusal == "" && parent {
		refusal = c.client.Subscribe(mqttwire.Parent(subj), group, append(sid, parentMark))
	}
	return refusal
}

// join makes the client a member of the group of s, whose messages have more than QoS 0.
func (c *conn) join(s *subscription) (refusal string) {
	m, err := c.acct.joinGroup(c.client.Context(), c, s)
	if err != nil {
		return err.Error()
	}
	q := c.client.Queue()
	q.Lock()
	s.member = m
	m.pull()
	q.Unlock()
	return ""
}

// leave ends all that enter and join have begun.
func (c *conn) leave(at int, parent bool) {
	c.subs[at].member.leaveGroup()
	for _, mark := range [][]byte{nil, {storedMark}} {
		sid := append(strconv.AppendInt(nil, int64(at), 10), mark...)
		c.client.Unsubscribe(sid)
		if parent {
			c.client.Unsubscribe(append(sid, parentMark))
		}
	}
}

// skip passes over what the log has before a new subscription to it, and returns the last message of that.
func (c *conn) skip() (last uint64) {
	if !c.persistent && !c.acct.clustered() || c.resuming {
		return 0 // it does not look back, or has been there before
	}
	last, err := c.acct.lastSeq(c.client.Context(), messagesStream)
	if err != nil {
		c.client.LogError(fmt.Sprintf("MQTT client %q may get older messages: %v", c.id, err))
		return 0
	}
	if c.stored == 0 {
		q := c.client.Queue()
		q.Lock()
		c.flow.Skip(last)
		q.Unlock()
	}
	return last
}

// catchUp reads the log once. The server that decides about it has learnt of the subscriptions by then, so that from there on messages come by
// themselves.
func (c *conn) catchUp() {
	c.client.Settle()
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	c.behind = c.stored > 0
	c.read()
}

// set puts s at an index, which may be the next one; nil frees it.
func (c *conn) set(at int, s *subscription) {
	c.client.Queue().Lock()
	defer c.client.Queue().Unlock()
	if at == len(c.subs) {
		c.subs = append(c.subs, nil)
	}
	if old := c.subs[at]; old.readsLog() {
		c.stored--
	}
	if s.readsLog() {
		c.stored++
	}
	c.subs[at] = s
	if s == nil {
		c.free = append(c.free, at)
	}
}

// unsubscribe handles UNSUBSCRIBE.
func (c *conn) unsubscribe(p mqttwire.Packet) error {
	var r mqttwire.Request
	if err := r.Parse(p, c.version); err != nil {
		return err
	}
	c.client.Settle() // what the client itself has published before is for it, too
	c.granted = c.granted[:0]
	for f := (mqttwire.Filter{}); r.Next(&f); {
		at, ok := c.filters[string(f.Text)]
		if !ok {
			c.granted = append(c.granted, mqttwire.CodeNoSubscription)
			continue
		}
		c.leave(at, c.subs[at].parent)
		c.set(at, nil)
		delete(c.filters, string(f.Text))
		c.granted = append(c.granted, mqttwire.CodeSuccess)
	}
	q := c.client.Queue()
	q.Lock()
	c.dropPasses()
	q.Unlock()
	c.client.Settle()
	c.save(mqttwire.AppendSuback(nil, mqttwire.Unsuback, r.ID, c.granted, c.version))
	return nil
}
