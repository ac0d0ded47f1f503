package gateway

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mesh"
	"dunlin/internal/core/sublist"
	"dunlin/internal/core/supercluster"
	"dunlin/internal/engine/topology"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/replication"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// Server is what gateways need of the server that has them.
type Server interface {
	// HeardOf returns the account that another server names, nil if there are too many.
	HeardOf(name string) *account.Account
	// Accounts returns all accounts.
	Accounts() []*account.Account
	// NextID returns the id for a new connection.
	NextID() uint64
	// Toward returns the receiving end of an account's messages for another server of this cluster, by the
	// hash of its id; nil if there is no such server.
	Toward(hash []byte, account string) sublist.Sink
	// TellCluster announces another cluster to the servers of this one.
	TellCluster(info *routewire.GatewayInfo)
}

// Gateways are one server's part in a supercluster.
type Gateways struct {
	server  Server
	self    supercluster.Self
	log     *slog.Logger
	group   *task.Group
	machine *supercluster.Machine // used only by the shell once that is running
	shell   *topology.Shell[*supercluster.Machine, supercluster.Effect]
	cfg     atomic.Pointer[Config]
	limits  atomic.Pointer[conn.Limits]
	urls    atomic.Pointer[[]string] // addresses of this cluster
	via     []byte                   // prefix of reply subjects
	hash    string                   // of this server, in via
	clock   atomic.Uint32            // seconds, for account.Recent
	ways    ways
	totals  link.Totals
	shared  atomic.Pointer[replication.Net] // nil if this server does not replicate streams

	mu     sync.Mutex
	conns  map[supercluster.ConnID]*Conn
	all    map[*Conn]bool
	closed bool
	// up are the connections that are registered; immutable.
	up atomic.Pointer[[]*Conn]
}

// ErrStopped is the error of Start if the server is shutting down.
var ErrStopped = errors.New("the gateways have been shut down")

// New returns the gateways of the server id of cluster. Nothing listens or dials yet.
func New(id, cluster string, server Server, group *task.Group, log *slog.Logger) *Gateways {
	g := &Gateways{
		server: server, log: log, group: group, self: supercluster.Self{ID: id, Cluster: cluster, Seed: uint64(time.Now().UnixNano())},
		conns: make(map[supercluster.ConnID]*Conn), all: make(map[*Conn]bool), hash: routewire.Hash(id),
	}
	g.machine = supercluster.New(g.self)
	g.shell = topology.New(g.machine, topology.Host[supercluster.Effect](g), group, log)
	g.via = []byte(routewire.Via(routewire.Hash(cluster), g.hash))
	g.clock.Store(account.RecentFor + 1)
	return g
}

// ForAccount returns the part of an account that deals with other clusters.
func (g *Gateways) ForAccount() *account.Clusters { return account.NewClusters(g, &g.clock) }

// Listen accepts servers of other clusters at addr.
func (g *Gateways) Listen(addr string) (net.Addr, error) { return g.shell.Listen(addr) }

// Start dials other clusters, and admits those that dial this one. They reach it at url.
func (g *Gateways) Start(opts supercluster.Options, url string) error {
	g.machine.Configure(opts, url)
	g.moved(nil)
	if !g.group.Go("ways back", g.tick) || !g.shell.Run() {
		return ErrStopped
	}
	return nil
}

// Stop ends all gateways.
func (g *Gateways) Stop() {
	g.logClose(g.shell.StopListening())
	g.mu.Lock()
	g.closed = true
	list := slices.Collect(maps.Keys(g.all))
	g.mu.Unlock()
	for _, c := range list {
		c.End(sysapi.ServerShutdown, "")
	}
}

// LameDuck stops accepting and dialing.
func (g *Gateways) LameDuck() {
	g.logClose(g.shell.StopListening())
	g.shell.Call(func(s *supercluster.Machine, now time.Time) []supercluster.Effect { return s.Leave(now) })
}

func (g *Gateways) logClose(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		g.log.Warn("Closing failed", "what", "gateway listener", "error", err)
	}
}

// Addr is the address at which other clusters are accepted, nil if there is none.
func (g *Gateways) Addr() net.Addr { return g.shell.Addr() }

// Config in force, nil before Configure.
func (g *Gateways) Config() *Config { return g.cfg.Load() }

// Configure stores the configuration. What concerns connected servers is left to Reload.
func (g *Gateways) Configure(cfg *Config, limits *conn.Limits) {
	g.limits.Store(limits)
	g.cfg.Store(cfg)
}

// Reload applies the configuration to the connected servers, and announces new accounts to them.
func (g *Gateways) Reload() {
	accounts := g.server.Accounts()
	for _, c := range g.registered() {
		if c.StillPinned() && !c.replicates {
			c.follow(accounts)
		}
	}
}

// Add announces an account that has just been created.
func (g *Gateways) Add(acc *account.Account) {
	for _, c := range g.registered() {
		if !c.replicates {
			c.follow([]*account.Account{acc})
		}
	}
}

// registered are the connections whose handshake is done, including those for replication.
func (g *Gateways) registered() (list []*Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.all {
		if c.reg.Load() != nil {
			list = append(list, c)
		}
	}
	return list
}

// Conns are the connections that are registered, without those for replication.
func (g *Gateways) Conns() []*Conn {
	if list := g.up.Load(); list != nil {
		return *list
	}
	return nil
}

// Totals counts events, and the traffic of closed connections.
func (g *Gateways) Totals() *link.Totals { return &g.totals }

// Heard reports a cluster that another server has announced.
func (g *Gateways) Heard(cluster string, urls []string) {
	g.shell.Call(func(s *supercluster.Machine, now time.Time) []supercluster.Effect { return s.Heard(now, cluster, urls) })
}

// Sibling sets the address at which other clusters reach another server of this cluster. With url "" the
// server is forgotten.
func (g *Gateways) Sibling(id, url string) {
	g.shell.Call(func(s *supercluster.Machine, now time.Time) []supercluster.Effect { return s.Sibling(now, id, url) })
}

// Replicate connects this server to those of other clusters that replicate streams, for n. With nil it ends those
// connections.
func (g *Gateways) Replicate(n *replication.Net) {
	g.shared.Store(n)
	g.shell.Call(func(s *supercluster.Machine, now time.Time) []supercluster.Effect { return s.Replicate(now, n != nil) })
}

// Announce implements account.Announcer. It never waits for other clusters.
func (g *Gateways) Announce(acc *account.Account, _ bool) bool {
	for _, c := range g.Conns() {
		if c.dial == nil {
			c.teller.Tell(acc)
		}
	}
	return true
}

// Fence sends a PING on each connection that brings messages from another cluster.
func (g *Gateways) Fence() (f sublist.Fence) {
	for _, c := range g.Conns() {
		if c.dial == nil {
			f = append(f, c.Ping())
		}
	}
	return f
}

// outbound is the connection that carries account to the cluster with that hash, nil if there is none.
func (g *Gateways) outbound(hash []byte, account string) *Conn {
	for _, c := range g.Conns() {
		if r := c.reg.Load(); r.Dialed && c.hash == string(hash) && mesh.AccountIndex(account, r.Pool) == r.Index {
			return c
		}
	}
	return nil
}

// Count returns how many connections were dialed, and how many accepted. A dialed pool counts as one once it is
// complete, because until then the messages of some accounts have no way to that cluster.
func (g *Gateways) Count() (dialed, accepted int) {
	pools := map[string]int{}
	for _, c := range g.Conns() {
		if r := c.reg.Load(); r.Dialed {
			pools[c.hash]++
			if pools[c.hash] == max(r.Pool, 1) {
				dialed++
			}
		} else if c.remote.Load().PoolIdx == 0 {
			accepted++
		}
	}
	return dialed, accepted
}

// Nearest lists the connected clusters, sorted by round trip.
func (g *Gateways) Nearest() (clusters []string) {
	type other struct {
		name string
		rtt  time.Duration
	}
	var all []other
	for _, c := range g.Conns() {
		if r := c.reg.Load(); r.Dialed && r.Index == 0 {
			all = append(all, other{c.dial.Cluster, c.RTT()})
		}
	}
	slices.SortFunc(all, func(a, b other) int { return cmp.Compare(a.rtt, b.rtt) })
	for _, o := range all {
		clusters = append(clusters, o.name)
	}
	return clusters
}

// Known returns the addresses of the servers of other clusters, by cluster.
func (g *Gateways) Known() (urls map[string][]string) {
	g.shell.Call(func(s *supercluster.Machine, _ time.Time) []supercluster.Effect {
		urls = s.Known()
		return nil
	})
	return urls
}
