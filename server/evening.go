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

// rebalancer is the server's state for balancing clients with other servers of its cluster.
type rebalancer struct {
	*Server
	plan        balance.Balance
	moved       int // since it began
	announced   int // the number of clients announced last, and when
	announcedAt time.Time
}

func (s *Server) startRebalancer(*Options) error {
	s.group.Go("balance clients", func(ctx context.Context) { (&rebalancer{Server: s}).run(ctx) })
	return nil
}

// rebalances reports whether the server sends clients to others of its cluster, and accepts theirs. Behind a proxy whose
// address is not configured, it does not know how clients reach it.
func (s *Server) rebalances(o *Options) bool {
	enabled := o.Cluster.BalanceClients && !o.Cluster.KeepClients
	reachable := !o.Cluster.NoAdvertise && (!o.ProxyProtocol || o.ClientAdvertise != "")
	return s.cluster != nil && enabled && reachable && !s.LameDuck()
}

// nearlyFull reports whether a server with this many clients should receive none from others.
func nearlyFull(clients int, o *Options) bool { return clients*10 >= maxConns(o.MaxConn)*9 }

func (r *rebalancer) run(ctx context.Context) {
	tick := time.NewTicker(balance.Every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			r.step(now)
		}
	}
}

func (r *rebalancer) step(now time.Time) {
	count := r.clients.count()
	opts := r.opts.Load()
	on := r.rebalances(opts)
	r.rebalancing.Store(on)
	if !on {
		r.plan = balance.Balance{}
		return
	}
	urls := r.cluster.ClientURLsByServer()
	others := slices.DeleteFunc(r.system.BalancingPeers(r.cluster.Name()), func(o balance.Server) bool { return urls[o.ID] == nil })
	portions := r.plan.Next(now, count, others)
	if len(others) > 0 && count != r.announced && now.Sub(r.announcedAt) >= balance.TellEvery && r.plan.Tells(now, r.announced, count, others) {
		r.announced, r.announcedAt = count, now
		r.system.TellStatsz()
	}
	if len(portions) > 0 {
		r.moveClients(now, opts, portions, urls)
	}
	if !r.plan.Uneven() && r.moved > 0 {
		r.log.Info(fmt.Sprintf("Moved %d clients to other servers of the cluster; %d are left", r.moved, r.clients.count()))
		r.moved = 0
	}
}

// moveClients moves clients to other servers, idle ones first.
func (r *rebalancer) moveClients(now time.Time, opts *Options, portions []balance.Portion, urls map[string][]string) {
	list := r.movable(now, opts)
	r.recentMoves.begin(now)
	moving := make(map[*account.Account]int64) // other servers may still count them here when they arrive
	for _, p := range portions {
		sent := 0
		for len(list) > 0 && sent < p.Clients {
			if acc := list[0].Account(); acc.HasRoom(moving[acc]) {
				r.recentMoves.add(now, list[0]) // first: it may return at once
				if list[0].Move(urls[p.To]) {
					sent++
					moving[acc]++
				}
			}
			list = list[1:]
		}
		if sent > 0 && r.moved == 0 {
			r.log.Info("Moving clients to servers of the cluster that have fewer")
		}
		r.moved += sent
		r.totals.moved.Add(int64(sent))
		r.plan.Sent(p.To, sent)
	}
}

// movable are the clients that may be moved, longest idle first.
func (r *rebalancer) movable(now time.Time, opts *Options) []*client.Client {
	type candidate struct {
		*client.Client
		idle int64
	}
	var found []candidate
	for _, c := range r.clients.all() {
		if idle, ok := c.Movable(now); ok && !isLocal(opts, c) {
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

// isLocal reports whether a client has connected to this machine's own address although the server announces others: it
// belongs to this machine.
func isLocal(opts *Options, c *client.Client) bool {
	at, ok := c.ReachedAt().(*net.TCPAddr)
	listens := net.ParseIP(opts.Host)
	everywhere := opts.Host == "" || listens != nil && listens.IsUnspecified()
	return !ok || everywhere && opts.ClientAdvertise == "" && at.IP.IsLoopback()
}
