package rebalancer

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/balance"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/system"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/proto/sysapi"
)

// Rebalancer balances the clients of one server with the other servers of its cluster. The exported fields are set once,
// before it is used.
type Rebalancer struct {
	Options    func() *config.Options
	Clients    func() []*client.Client
	NumClients func() int
	LameDuck   func() bool
	Cluster    *cluster.Cluster
	System     *system.System
	Group      *task.Group
	Log        *slog.Logger

	active     atomic.Bool
	movedTotal atomic.Int64

	mu     sync.Mutex         // taken when a client logs in or is moved
	recent balance.Departures // the clients that were moved recently

	// Only run uses the remaining fields.
	plan        balance.Balance
	moved       int // clients moved since the load became uneven
	announced   int // the number of clients that was last announced to the other servers
	announcedAt time.Time
}

// Enabled reports whether the options let a server exchange clients with the others of its cluster. Behind a proxy
// whose address is not configured, a server does not know how clients reach it.
func Enabled(o *config.Options) bool {
	requested := o.Cluster.BalanceClients && !o.Cluster.KeepClients
	reachable := !o.Cluster.NoAdvertise && (!o.ProxyProtocol || o.ClientAdvertise != "")
	return requested && reachable
}

// NearlyFull reports whether a server with this many clients should receive none from other servers.
func NearlyFull(clients, limit int) bool { return clients*10 >= limit*9 }

// Report adds the state of the rebalancer to /varz.
func (r *Rebalancer) Report(_ *config.Options, v *sysapi.Varz) {
	v.MovedClients, v.EvensOut = r.movedTotal.Load(), r.active.Load()
}

// Start balances clients until the task group is closed.
func (r *Rebalancer) Start(*config.Options) error {
	r.Group.Go("balance clients", r.run)
	return nil
}

func (r *Rebalancer) run(ctx context.Context) {
	for now := range task.Ticks(ctx, balance.Every) {
		r.step(now)
	}
}

func (r *Rebalancer) step(now time.Time) {
	count := r.NumClients()
	opts := r.Options()
	on := Enabled(opts) && !r.LameDuck()
	r.active.Store(on)
	if !on {
		r.plan = balance.Balance{}
		return
	}
	urls := r.Cluster.ClientURLsByServer()
	others := slices.DeleteFunc(r.System.BalancingPeers(r.Cluster.Name()), func(o balance.Server) bool { return urls[o.ID] == nil })
	portions := r.plan.Next(now, count, others)
	if len(others) > 0 && count != r.announced && now.Sub(r.announcedAt) >= balance.TellEvery && r.plan.Tells(now, r.announced, count, others) {
		r.announced, r.announcedAt = count, now
		r.System.TellStatsz()
	}
	if len(portions) > 0 {
		r.moveClients(now, opts, portions, urls)
	}
	if !r.plan.Uneven() && r.moved > 0 {
		r.Log.Info(fmt.Sprintf("Moved %d clients to other servers of the cluster; %d are left", r.moved, r.NumClients()))
		r.moved = 0
	}
}

// moveClients moves clients to other servers, idle ones first.
func (r *Rebalancer) moveClients(now time.Time, opts *config.Options, portions []balance.Portion, urls map[string][]string) {
	list := r.movable(now, opts)
	r.mu.Lock()
	r.recent.Begin(now)
	r.mu.Unlock()
	moving := make(map[*account.Account]int64) // other servers may still count them here when they arrive
	for _, p := range portions {
		sent := 0
		for len(list) > 0 && sent < p.Clients {
			c := list[0].Client
			list = list[1:]
			if acc := c.Account(); acc.HasRoom(moving[acc]) && r.move(now, c, urls[p.To]) {
				sent++
				moving[acc]++
			}
		}
		if sent > 0 && r.moved == 0 {
			r.Log.Info("Moving clients to servers of the cluster that have fewer")
		}
		r.moved += sent
		r.movedTotal.Add(int64(sent))
		r.plan.Sent(p.To, sent)
	}
}

// move asks c to reconnect to one of urls. It records the move first, because c may come back at once.
func (r *Rebalancer) move(now time.Time, c *client.Client, urls []string) bool {
	from := originOf(c)
	r.mu.Lock()
	r.recent.Add(now, from)
	r.mu.Unlock()
	return c.Move(urls)
}

type candidate struct {
	*client.Client
	idle int64
}

// movable returns the clients that may be moved, longest idle first.
func (r *Rebalancer) movable(now time.Time, opts *config.Options) (found []candidate) {
	for _, c := range r.Clients() {
		if idle, ok := c.Movable(now); ok && !isLocal(opts, c) {
			found = append(found, candidate{c, idle})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(a.idle, b.idle) })
	return found
}

// isLocal reports whether a client has connected to a loopback address although the server announces other addresses.
// Such a client belongs to this machine, and is not moved.
func isLocal(opts *config.Options, c *client.Client) bool {
	at, ok := c.ReachedAt().(*net.TCPAddr)
	listens := net.ParseIP(opts.Host)
	everywhere := opts.Host == "" || listens != nil && listens.IsUnspecified()
	return !ok || everywhere && opts.ClientAdvertise == "" && at.IP.IsLoopback()
}

// LoggedIn is called for every login. If c was probably moved a moment ago and refused by the other server, it stays
// here from now on.
func (r *Rebalancer) LoggedIn(c *client.Client) {
	from := originOf(c)
	r.mu.Lock()
	cameBack := r.recent.Returns(time.Now(), from)
	r.mu.Unlock()
	if cameBack {
		c.Keep()
	}
}

func originOf(c *client.Client) balance.Origin {
	o := balance.Origin{IP: c.IP(), Name: c.ConnectName()}
	if id := c.Identity(); id != nil {
		o.Account, o.User = id.Account, id.User
	}
	return o
}
