package leafnode

import (
	"context"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/peer/announce"
	"dunlin/internal/proto/routewire"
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
		Size: func(_, subj, queue string) int { return routewire.InterestSize("", subj, queue) },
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
