package gateway

import (
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/mesh"
	"dunlin/internal/core/perm"
	"dunlin/internal/peer/announce"
	"dunlin/internal/proto/routewire"
)

// introduce announces this cluster's interest, the interest in each account between two commands. From then on, a
// server that would otherwise send everything knows what to leave out.
func (c *Conn) introduce() {
	accounts := c.host.server.Accounts()
	c.sendAccountCommand(accounts, routewire.CmdAllBegin)
	for !c.teller.Step(accounts, func() { c.sendAccountCommand(accounts, routewire.CmdAllEnd) }) {
		c.Flush()
		// Everything in the queue is this announcement, so a slow reader is waited for.
		c.WaitDrained(c.Ctx, c.Limits().Slow)
	}
	c.Flush()
}

// sendAccountCommand sends cmd for each account that can be named.
func (c *Conn) sendAccountCommand(accounts []*account.Account, cmd byte) {
	var out []byte
	for _, acc := range accounts {
		if c.carries(acc.Name) {
			out = routewire.AppendGatewayInfo(out, &routewire.GatewayInfo{Gateway: c.host.self.Cluster, Command: cmd, Payload: []byte(acc.Name)})
		}
	}
	c.Append(out)
}

// follow announces the accounts that a reload has added.
func (c *Conn) follow(accounts []*account.Account) {
	if c.dial != nil {
		if info := c.remote.Load(); info != nil && !info.InterestOnly {
			c.newAccounts.Store(true)
			c.Send([]byte("PING\r\n")) // the reader handles them when the PONG arrives
		}
		return
	}
	if c.reg.Load() == nil {
		return // nothing has been announced yet
	}
	c.sendAccountCommand(accounts, routewire.CmdAllBegin)
	c.sendAccountCommand(accounts, routewire.CmdAllEnd)
	c.teller.Follow(accounts)
}

// carries reports whether interest in account is announced on this connection. A name with spaces would be read as an
// account, a subject and a queue.
func (c *Conn) carries(account string) bool {
	info := c.remote.Load()
	return !strings.ContainsAny(account, " \t\r\n") && (info.PoolSize < 2 || mesh.AccountIndex(account, info.PoolSize) == info.PoolIdx)
}

// newTeller returns the announcer of the whole cluster's interest.
func (c *Conn) newTeller() *announce.Teller {
	return announce.New(announce.Config{
		Conn: &c.Conn.Conn, Group: c.Group, Unfit: c.Unfit,
		Line: func(dst []byte, account string, ch *interest.Change, weight int) []byte {
			if weight == 0 {
				return routewire.AppendNoInterest(dst, account, ch.Subject, ch.Queue)
			}
			return routewire.AppendInterest(dst, account, ch.Subject, ch.Queue, 1)
		},
		Size:    routewire.InterestSize,
		Allowed: func() *perm.Set { return nil },
		Carries: c.carries,
		Watch:   func(acc *account.Account) *interest.Cursor { return acc.Clusters.Interest.Watch() },
	})
}
