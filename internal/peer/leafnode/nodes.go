package leafnode

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/topology"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// Server is what leaf nodes need from their server.
type Server interface {
	// Account returns the account with this name, or nil.
	Account(name string) *account.Account
	// NextID returns the id for a new connection.
	NextID() uint64
	// HubLost hands over the leadership of streams, because this server cannot reach a hub. It may take seconds.
	HubLost()
	// LeafJoined reports a connection after its handshake, and LeafLeft its end.
	LeafJoined(c *Conn)
	LeafLeft(c *Conn)
	// Refused is called when the login of a leaf node is refused. It returns how long to delay the response.
	Refused(c *Conn) time.Duration
	// Throttled reports that leaf nodes of acc exceed its rate limits.
	Throttled(acc *account.Account)
	// Cluster returns the name of this server's cluster, even if it is the only member, or "" if there is none.
	Cluster() string
}

// Nodes manages the leaf nodes of a server, and its hubs.
type Nodes struct {
	listener topology.Listener
	server   Server
	log      *slog.Logger
	group    *task.Group
	cfg      atomic.Pointer[Config]
	limits   atomic.Pointer[conn.Limits]
	dial     func(ctx context.Context, addr string) (net.Conn, error) // netx.Dial, except in simulations
	totals   link.Totals
	every    atomic.Int64 // only one in this many failures to connect is logged

	mu      sync.Mutex
	all     map[*Conn]bool
	dialers []*dialer
	closed  bool
	// up contains the registered connections by account. The map is never modified.
	up   atomic.Pointer[map[*account.Account][]*Conn]
	urls atomic.Pointer[addresses] // nil without a cluster
}

// systemTLS is for hubs that require TLS if the remote has no TLS settings.
var systemTLS = &tls.Config{MinVersion: tls.VersionTLS12}

// New returns the leaf nodes of a server. It does not listen or dial yet.
func New(server Server, group *task.Group, log *slog.Logger) *Nodes {
	n := &Nodes{server: server, group: group, log: log, dial: netx.Dial, all: make(map[*Conn]bool)}
	n.up.Store(&map[*account.Account][]*Conn{})
	n.every.Store(1)
	return n
}

// Configure stores the configuration. Only one in every failures to connect is logged.
func (n *Nodes) Configure(cfg *Config, limits *conn.Limits, every int) {
	n.limits.Store(limits)
	n.every.Store(int64(max(every, 1)))
	n.cfg.Store(cfg)
}

func (n *Nodes) reports() int { return int(n.every.Load()) }

// Config returns the current configuration, or nil before Configure.
func (n *Nodes) Config() *Config { return n.cfg.Load() }

// Listen accepts leaf nodes at addr.
func (n *Nodes) Listen(addr string) (net.Addr, error) {
	return n.listener.Open(n.group, addr, n.admit, func(err error, pause time.Duration) {
		n.log.Error("Cannot accept leaf nodes; trying again", "error", err, "after", pause)
	})
}

// Addr returns the address for leaf nodes, or nil if there is none.
func (n *Nodes) Addr() net.Addr { return n.listener.Addr() }

// Dial connects to the remotes in the configuration, and disconnects from others.
func (n *Nodes) Dial() {
	cfg := n.cfg.Load()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return
	}
	before := slices.Clone(n.dialers)
	n.dialers = nil
	for i := range cfg.Remotes {
		r := &cfg.Remotes[i]
		if at := slices.IndexFunc(before, func(d *dialer) bool { return d.remote.Load().same(r) }); at >= 0 {
			before[at].remote.Store(r)
			n.dialers = append(n.dialers, before[at])
			before = slices.Delete(before, at, at+1)
			continue
		}
		ctx, cancel := context.WithCancel(n.group.Context())
		d := &dialer{nodes: n, cancel: cancel}
		d.remote.Store(r)
		if n.group.Go("hub", func(context.Context) { d.run(ctx) }) {
			n.dialers = append(n.dialers, d)
		}
	}
	for _, d := range before {
		d.cancel()
	}
}

// LameDuck makes leaf nodes connect to other servers of the hub before any client has to leave. Connections to hubs are
// closed last, because local clients still need them. Leaf nodes are told about the other servers directly before that,
// since an earlier announcement may not have arrived yet.
func (n *Nodes) LameDuck() {
	n.stopListening()
	for _, c := range n.Conns() {
		if c.remote == nil {
			c.Send(routewire.AppendLeafInfo(nil, c.update()))
			c.End(sysapi.ServerShutdown, "")
		}
	}
}

func (n *Nodes) stopListening() {
	if err := n.listener.StopListening(); err != nil && !errors.Is(err, net.ErrClosed) {
		n.log.Warn("Closing failed", "what", "leaf node listener", "error", err)
	}
}

// Stop ends all connections.
func (n *Nodes) Stop() {
	n.stopListening()
	n.mu.Lock()
	n.closed = true
	for _, d := range n.dialers {
		d.cancel()
	}
	list := slices.Collect(maps.Keys(n.all))
	n.mu.Unlock()
	for _, c := range list {
		c.End(sysapi.ServerShutdown, "")
	}
}

// begun adds a connection. It returns false if the server is shutting down.
func (n *Nodes) begun(c *Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.all[c] = true
	return true
}

func (n *Nodes) ended(c *Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.all, c)
}

// joined registers a connection after the handshake. If there is an older one from the same server, for the same
// accounts on both sides, it is closed at once. Most likely it is dead and nobody has noticed yet.
func (n *Nodes) joined(c *Conn) {
	p := c.peer.Load()
	c.account.Leaves.Latest.Store(c.ID)
	n.mu.Lock()
	up := n.change(c.account, func(list []*Conn) []*Conn { return append(list, c) })
	n.mu.Unlock()
	for _, old := range up {
		if old != c && c.remote == nil && old.remote == nil && old.peer.Load().replacedBy(p) {
			c.Say(slog.LevelWarn, "Replacing connection from same server")
			old.Say(slog.LevelError, textDuplicate+" - Account:"+c.account.Name)
			old.End(sysapi.DuplicateRemoteLeafnodeConnection, textDuplicate)
		}
	}
}

// left reverses joined, after the other side's subscriptions have been removed.
func (n *Nodes) left(c *Conn) {
	n.mu.Lock()
	n.change(c.account, func(list []*Conn) []*Conn {
		return slices.DeleteFunc(list, func(other *Conn) bool { return other == c })
	})
	n.mu.Unlock()
	if c.Own != nil {
		c.account.Leaves.Part(c.peer.Load().cluster)
	}
}

// replaces reports whether p replaces a leaf node that is connected to acc.
func (n *Nodes) replaces(acc *account.Account, p *peer) bool {
	return slices.ContainsFunc((*n.up.Load())[acc], func(c *Conn) bool { return c.remote == nil && c.peer.Load().replacedBy(p) })
}

// circle finds a connection in c's account that would form a loop with c. It may lead to another server of the same
// hub, or to a hub while c comes from one of its leaf nodes. Subscriptions alone do not show that, because the servers
// of a cluster do not announce those of the other side.
func (n *Nodes) circle(c *Conn, p *peer) *Conn {
	for _, other := range (*n.up.Load())[c.account] {
		q := other.peer.Load()
		if other == c || q.cluster != p.cluster || q.id == p.id {
			continue
		}
		if c.Kind != other.Kind || c.Kind == forward.Hub && q.account == p.account {
			return other
		}
	}
	return nil
}

// change replaces the connections of an account with fn(copy). The caller holds mu.
func (n *Nodes) change(acc *account.Account, fn func([]*Conn) []*Conn) []*Conn {
	old := *n.up.Load()
	next := make(map[*account.Account][]*Conn, len(old)+1)
	maps.Copy(next, old)
	list := fn(slices.Clone(old[acc]))
	if next[acc] = list; len(list) == 0 {
		delete(next, acc)
	}
	n.up.Store(&next)
	return list
}

// Conns returns the registered connections.
func (n *Nodes) Conns() (list []*Conn) {
	for _, some := range *n.up.Load() {
		list = append(list, some...)
	}
	return list
}

// In returns the number of connections in an account.
func (n *Nodes) In(acc *account.Account) int { return len((*n.up.Load())[acc]) }

// Totals returns event counts, and the traffic of closed connections.
func (n *Nodes) Totals() *link.Totals { return &n.totals }

// Announce implements account.Announcer. It never waits for other servers.
func (n *Nodes) Announce(acc *account.Account, _ bool) bool {
	for _, c := range (*n.up.Load())[acc] {
		c.teller.Tell(acc)
	}
	return true
}

// Fence implements account.Fencer. A hub sends a copy of a message to each interested server of this cluster. A leaf
// node sends only one, so it needs no fence.
func (n *Nodes) Fence(f sublist.Fence, acc *account.Account) sublist.Fence {
	for _, c := range (*n.up.Load())[acc] {
		if c.Kind == forward.Hub {
			f = append(f, c.Ping())
		}
	}
	return f
}
