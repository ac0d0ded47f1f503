package leafnode

import (
	"context"
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/announce"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
)

// newTeller returns the announcer of this side's interest.
func (c *Conn) newTeller() *announce.Teller {
	return announce.New(announce.Config{
		Conn: &c.Conn.Conn, Group: c.Group, Unfit: c.Unfit,
		Line: func(dst []byte, _ string, ch *interest.Change, weight int) []byte {
			if !c.rights.Load().announces([]byte(ch.Subject), []byte(ch.Queue)) {
				return dst
			}
			return routewire.AppendLeafInterest(dst, ch.Subject, ch.Queue, weight)
		},
		Size:    func(_, subj, queue string) int { return routewire.InterestSize("", subj, queue) },
		Allowed: func() *perm.Set { return nil }, // Line decides, and rights never change on a connection
		Carries: func(name string) bool { return name == c.account.Name },
		Watch: func(acc *account.Account) *interest.Cursor {
			v := acc.Leaves
			switch {
			case c.Kind == forward.Hub && c.isolated && v.Here != nil:
				return v.Here.Watch()
			case c.Kind == forward.Hub:
				return v.Up.Watch()
			case c.isolated || v.Down == nil:
				return v.Center.Watch()
			}
			return v.Down.WatchOthers(c.Own)
		},
	})
}

// introduce announces all interest of this side.
func (c *Conn) introduce() {
	list := []*account.Account{c.account}
	for !c.teller.Step(list, func() {}) {
		c.Flush()
		// Everything in the queue is this announcement, so a slow reader is waited for.
		c.WaitDrained(c.Ctx, c.Limits().Slow)
	}
	c.Flush()
}

// begin does as much of introduce as is possible without waiting. The rest must not block the reader, otherwise both
// sides would wait for each other.
func (c *Conn) begin() {
	list := []*account.Account{c.account}
	for !c.teller.Step(list, func() {}) {
		if _, pending := c.Out(); pending > c.Limits().Watch {
			c.Group.Go("interest", func(context.Context) { c.introduce() })
			return
		}
	}
	c.Flush()
}

// narrowed counts a queue subscription that is wider than the allow list as the parts that the list allows. Otherwise
// other servers would choose this member for messages that it may not get, and the group would lose them.
type narrowed struct {
	sublist.Counter
	allowed *perm.Set
	entries []string // the subjects of the allow list
}

// narrow returns the counter for the interest of the other side.
func (e *entrance) narrow(count sublist.Counter) sublist.Counter {
	r := e.conn.rights.Load()
	if r.out == nil || r.answers != nil { // with answers, any subject may be that of a reply
		return count
	}
	n := &narrowed{Counter: count, allowed: r.out.lists()}
	for _, entry := range n.allowed.Lists().Subscribe.Allow {
		if subj, _, _ := strings.Cut(entry, " "); !strings.HasPrefix(subj, account.LoopPrefix) {
			n.entries = append(n.entries, subj)
		}
	}
	return n
}

// Change implements sublist.Counter.
func (n *narrowed) Change(subj, queue string, delta int32) {
	if queue == "" || n.allowed.CanSubscribe([]byte(subj), []byte(queue)) {
		n.Counter.Change(subj, queue, delta)
		return
	}
	for _, entry := range n.entries {
		if both, ok := subject.Intersect(subj, entry); ok && n.allowed.CanSubscribe([]byte(both), []byte(queue)) {
			n.Counter.Change(both, queue, delta)
		}
	}
}
