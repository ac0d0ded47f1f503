package route

import (
	"context"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/mesh"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/announce"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// Register applies the mesh's decision about the connection, and begins to announce this server's interest. Messages
// are sent once that is complete.
func (c *Conn) Register(r mesh.Register) {
	c.peer.describe(&r)
	c.reg.Store(&r)
	c.WatchAlive(firstPing)
	if r.Slot.Account == mesh.Replication {
		return
	}
	if !c.Group.Go("interest", func(context.Context) { c.introduce() }) {
		c.Close(sysapi.ServerShutdown)
	}
}

// introduce announces all interest, then allows messages to be sent.
func (c *Conn) introduce() {
	for !c.introduceSome() {
		// Everything in the queue is this announcement, so a slow reader is waited for.
		c.WaitDrained(c.Ctx, c.Limits().Slow)
	}
}

// introduceNow does as much of introduce as is possible at once. A server that sends PING receives all interest before
// the PONG, unless there is a lot of it.
func (c *Conn) introduceNow() {
	for c.reg.Load() != nil && !c.replicates && !c.introduceSome() {
		if _, pending := c.Out(); pending > c.Limits().Watch {
			return
		}
	}
}

// introduceSome announces a part, and reports whether that was all.
func (c *Conn) introduceSome() (done bool) {
	var relieved []*Conn
	all, late := false, false // late: all interest of the other server arrived before the account was moved here
	done = c.teller.Step(c.host.Accounts(), func() {
		all = true
		relieved = c.peer.join(c, c.reg.Load().Slot)
		late = c.own && c.heardAll.Load()
	})
	c.Flush()
	for _, other := range relieved {
		other.Rewatch()
	}
	if all {
		c.answer()
	}
	if late {
		c.peer.unburden(c.reg.Load().Slot.Account)
	}
	return done
}

// answer answers the PING that was postponed.
func (c *Conn) answer() {
	c.pongMu.Lock()
	owed := c.owesPong
	c.toldAll, c.owesPong = true, false
	c.pongMu.Unlock()
	if owed {
		c.Send([]byte("PONG\r\n"))
	}
}

// putOff reports whether to postpone the answer to a PING on an account's own connection until all interest
// has been announced here and none is left in the pool. To the other server the PONG means both.
func (c *Conn) putOff() bool {
	if info := c.remote.Load(); !c.own || c.reg.Load() == nil || info == nil || info.Dunlin == "" {
		return false
	}
	c.pongMu.Lock()
	defer c.pongMu.Unlock()
	c.owesPong = !c.toldAll
	return c.owesPong
}

// Rewatch updates which accounts the connection carries: some are new, and some get their own connections.
func (c *Conn) Rewatch() {
	if c.reg.Load() != nil { // otherwise nothing has been announced yet
		c.teller.Follow(c.host.Accounts())
	}
}

// Add announces the interest in an account that has just been created.
func (c *Conn) Add(acc *account.Account) {
	if c.reg.Load() != nil { // otherwise nothing has been announced yet
		c.teller.Add(acc)
	}
}

// Tell announces what has changed in acc: see announce.Teller.
func (c *Conn) Tell(acc *account.Account) (all bool) { return c.teller.Tell(acc) }

// newTeller returns the announcer of interest in the accounts that the connection carries.
func (c *Conn) newTeller() *announce.Teller {
	name := func(account string) string {
		if c.own {
			return ""
		}
		return account
	}
	return announce.New(announce.Config{
		Conn: &c.Conn.Conn, Group: c.Group, Unfit: c.Unfit,
		Line: func(dst []byte, account string, ch *interest.Change, weight int) []byte {
			switch {
			case c.toldWeights != nil:
				return c.toldWeights.appendLine(dst, account, name(account), ch, weight, c.peerLeaves)
			case ch.Origin != "":
				return routewire.AppendOriginInterest(dst, ch.Origin, name(account), ch.Subject, ch.Queue, weight)
			case weight > 0:
				return routewire.AppendInterest(dst, name(account), ch.Subject, ch.Queue, weight)
			}
			return routewire.AppendNoInterest(dst, name(account), ch.Subject, ch.Queue)
		},
		Size:    func(account, subj, queue string) int { return routewire.InterestSize(name(account), subj, queue) },
		Allowed: func() *perm.Set { return c.config.Load().Import },
		Carries: func(account string) bool { return c.peer.tells(account, c.reg.Load().Slot) },
		Watch: func(acc *account.Account) *interest.Cursor {
			if acc.Interest == nil {
				return nil
			}
			delete(c.toldWeights, acc.Name) // the connection may have carried the account before
			return acc.Interest.Watch()
		},
	})
}

// Revise applies changed permissions. The other server is notified and answers, and interest is announced and accepted
// according to the new rules. before holds the previous ones.
func (c *Conn) Revise(before *Config) {
	_, own := c.host.Own(c)
	c.revised.Store(true)
	c.Pinged(time.Now())
	line := c.infoLine(&own, "")
	line.Nonce = ""
	c.Send(append(routewire.AppendInfo(nil, line), "PING\r\n"...))
	if before == nil {
		c.teller.Again(nil)
		return
	}
	c.teller.Again(&announce.Before{Allowed: before.Import})
}

// dropRefused removes interest that the other server may no longer have, even in accounts that no longer exist. Only
// the reader may call it.
func (c *Conn) dropRefused() {
	export := c.config.Load().Export
	if export == nil {
		return
	}
	c.Accounts(func(in *link.Account) {
		for r := range in.All {
			dropRefused(r, export)
		}
	})
}

func dropRefused(r *sublist.Remote, export *perm.Set) {
	var gone []*sublist.Sub
	r.All(func(s *sublist.Sub) bool {
		if !export.CanSubscribe([]byte(s.Subject()), []byte(s.Queue())) {
			gone = append(gone, s)
		}
		return true
	})
	for _, s := range gone {
		r.Remove([]byte(s.Subject()), []byte(s.Queue()))
	}
	r.Apply()
}

// Forward announces a third server to the other one. info is the third server's INFO.
func (c *Conn) Forward(info *routewire.Info, e *mesh.Forward) {
	about := *info
	about.Nonce, about.IP, about.GossipMode = "", e.IP, byte(e.GossipMode)
	about.Cluster, about.Account, about.PoolIdx, about.AccAddReqID = e.Cluster, e.Account, 0, ""
	c.Send(routewire.AppendInfo(nil, &about))
}
