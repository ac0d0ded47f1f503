package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/balance"
	"dunlin/internal/peer/client"
)

// evening is the server's state for balancing clients with other servers of its cluster.
type evening struct {
	*Server
	plan   balance.Balance
	moved  int // since it began
	told   int // the number of clients announced last, and when
	toldAt time.Time
}

func (s *Server) startEvening(*Options) error {
	s.group.Go("balance clients", func(ctx context.Context) { (&evening{Server: s}).run(ctx) })
	return nil
}

// evensOut reports whether the server sends clients to others of its cluster, and accepts theirs. Behind a proxy whose
// address is not configured, it does not know how clients reach it.
func (s *Server) evensOut(o *Options) bool {
	enabled := o.Cluster.BalanceClients && !o.Cluster.KeepClients
	reachable := !o.Cluster.NoAdvertise && (!o.ProxyProtocol || o.ClientAdvertise != "")
	return s.cluster != nil && enabled && reachable && !s.LameDuck()
}

// nearlyFull reports whether a server with this many clients should receive none from others.
func nearlyFull(clients int, o *Options) bool { return clients*10 >= maxConns(o.MaxConn)*9 }

func (e *evening) run(ctx context.Context) {
	tick := time.NewTicker(balance.Every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			e.step(now)
		}
	}
}

func (e *evening) step(now time.Time) {
	count := e.clients.count()
	opts := e.opts.Load()
	on := e.evensOut(opts)
	e.evens.Store(on)
	if !on {
		e.plan = balance.Balance{}
		return
	}
	doors := e.cluster.Doors()
	others := slices.DeleteFunc(e.system.EvenedOut(e.cluster.Name()), func(o balance.Server) bool { return doors[o.ID] == nil })
	portions := e.plan.Next(now, count, others)
	if len(others) > 0 && count != e.told && now.Sub(e.toldAt) >= balance.TellEvery && e.plan.Tells(now, e.told, count, others) {
		e.told, e.toldAt = count, now
		e.system.TellStatsz()
	}
	if len(portions) > 0 {
		e.send(now, opts, portions, doors)
	}
	if !e.plan.Uneven() && e.moved > 0 {
		e.log.Info(fmt.Sprintf("Moved %d clients to other servers of the cluster; %d are left", e.moved, e.clients.count()))
		e.moved = 0
	}
}

// send moves clients to other servers, idle ones first.
func (e *evening) send(now time.Time, opts *Options, portions []balance.Portion, doors map[string][]string) {
	list := e.movable(now, opts)
	e.departed.begin(now)
	moving := make(map[*account.Account]int64) // other servers may still count them here when they arrive
	for _, p := range portions {
		sent := 0
		for len(list) > 0 && sent < p.Clients {
			if acc := list[0].Account(); acc.HasRoom(moving[acc]) {
				e.departed.add(now, list[0]) // first: it may return at once
				if list[0].Move(doors[p.To]) {
					sent++
					moving[acc]++
				}
			}
			list = list[1:]
		}
		if sent > 0 && e.moved == 0 {
			e.log.Info("Moving clients to servers of the cluster that have fewer")
		}
		e.moved += sent
		e.totals.moved.Add(int64(sent))
		e.plan.Sent(p.To, sent)
	}
}

// movable are the clients that may be moved, longest idle first.
func (e *evening) movable(now time.Time, opts *Options) []*client.Client {
	type candidate struct {
		*client.Client
		idle int64
	}
	var found []candidate
	for _, c := range e.clients.all() {
		if idle, ok := c.Movable(now); ok && !stays(opts, c) {
			found = append(found, candidate{c, idle})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(a.idle, b.idle) })
	list := make([]*client.Client, len(found))
	for i, c := range found {
		list[i] = c.Client
	}
	return list
}

// stays reports whether a client has connected to this machine's own address although the server announces others: it
// belongs to this machine.
func stays(opts *Options, c *client.Client) bool {
	at, ok := c.ReachedAt().(*net.TCPAddr)
	listens := net.ParseIP(opts.Host)
	everywhere := opts.Host == "" || listens != nil && listens.IsUnspecified()
	return !ok || everywhere && opts.ClientAdvertise == "" && at.IP.IsLoopback()
}
