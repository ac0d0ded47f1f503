package cluster

import (
	"context"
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
	"dunlin/internal/engine/topology"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/replication"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// Server is what a cluster needs of the server that takes part in it.
type Server interface {
	// HeardOf returns the account that another server has named, nil if there are too many accounts.
	HeardOf(name string) *account.Account
	// Accounts returns all accounts.
	Accounts() []*account.Account
	// NextID returns the id for a new connection.
	NextID() uint64
	// MeshOptions returns the part of the configuration that the mesh needs.
	MeshOptions() mesh.Options
	// HeardOfCluster reports another cluster that a server has announced.
	HeardOfCluster(name string, urls []string)
	// ServerChanged reports the address at which other clusters reach a server of this one; "" if they do not.
	ServerChanged(id, gatewayURL string)
	// LeafURLs reports the addresses at which leaf nodes reach the servers of the cluster, this one first.
	LeafURLs(urls []string)
	// ClusterChanged reports that INFO has changed for clients that connect from now on.
	ClusterChanged()
	// TellClients notifies the connected clients. It may take long.
	TellClients()
	// StreamsAt reports a server of another kind that keeps streams, in a domain or "".
	StreamsAt(name, domain string)
	// ServerGone reports that the last connection to a server has ended.
	ServerGone(id string)
}

// Cluster is this server's part in a cluster.
type Cluster struct {
	server Server
	log    *slog.Logger
	group  *task.Group
	mesh   *mesh.Mesh // used only by the shell once that is running
	shell  *topology.Shell[*mesh.Mesh, mesh.Effect]
	peers  route.Peers
	cfg    atomic.Pointer[route.Config]
	before atomic.Pointer[route.Config] // as before the last reload
	limits atomic.Pointer[conn.Limits]
	name   atomic.Pointer[string]
	urls   atomic.Pointer[mesh.ClientURLs]
	shared atomic.Pointer[replication.Net] // nil if this server does not replicate streams
	moved  chan struct{}                   // signals that clients have to be notified; holds one

	// registered are the routes that carry interest; immutable.
	registered atomic.Pointer[[]*route.Conn]

	mu     sync.Mutex
	conns  map[*route.Conn]mesh.ConnID // 0: the mesh does not know of it yet
	byMesh map[mesh.ConnID]*route.Conn
	closed bool

	totals link.Totals
}

// ErrStopped is the error of Start if the server is shutting down.
var ErrStopped = errors.New("the cluster has been shut down")

// New returns the part of self in a cluster. Nothing listens or dials yet.
func New(self mesh.Self, server Server, group *task.Group, log *slog.Logger) *Cluster {
	c := &Cluster{
		server: server, log: log, group: group, moved: make(chan struct{}, 1),
		conns: make(map[*route.Conn]mesh.ConnID), byMesh: make(map[mesh.ConnID]*route.Conn),
	}
	c.name.Store(&self.Cluster)
	c.mesh = mesh.New(self, mesh.Options{})
	c.shell = topology.New(c.mesh, topology.Host[mesh.Effect](c), group, log)
	return c
}

// Listen accepts other servers at addr.
func (c *Cluster) Listen(addr string) (net.Addr, error) { return c.shell.Listen(addr) }

// Start dials other servers, and admits those that dial this one.
func (c *Cluster) Start() error {
	c.group.Go("advertise", c.advertise)
	if _, err := c.mesh.Reload(time.Now(), c.options()); err != nil {
		return errors.Join(err, c.shell.StopListening())
	}
	if !c.shell.Run() {
		return ErrStopped
	}
	return nil
}

// Stop ends all routes.
func (c *Cluster) Stop() {
	c.logClose(c.shell.StopListening())
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	for _, r := range c.all() {
		r.End(sysapi.ServerShutdown, "")
	}
}

// LameDuck stops listening and notifies the other servers.
func (c *Cluster) LameDuck() {
	c.logClose(c.shell.StopListening())
	c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return m.LameDuck(now) })
}

func (c *Cluster) logClose(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		c.log.Warn("Closing failed", "what", "route listener", "error", err)
	}
}

// Addr is the address at which other servers are accepted, nil if there is none.
func (c *Cluster) Addr() net.Addr { return c.shell.Addr() }

// Name is the current name of the cluster.
func (c *Cluster) Name() string { return *c.name.Load() }

// ClientURLs are the addresses at which clients reach the servers of the cluster, nil if none is known.
func (c *Cluster) ClientURLs() *mesh.ClientURLs { return c.urls.Load() }

// ClientURLsByServer returns the addresses at which clients reach the other servers, by server id. Servers that accept
// no new clients are left out.
func (c *Cluster) ClientURLsByServer() (urls map[string][]string) {
	c.shell.Call(func(m *mesh.Mesh, _ time.Time) []mesh.Effect {
		urls = m.ClientURLsByServer()
		return nil
	})
	return urls
}

// Named is how many servers the configuration names, including this one.
func (c *Cluster) Named() (count int) {
	c.shell.Call(func(m *mesh.Mesh, _ time.Time) []mesh.Effect {
		count = m.Named()
		return nil
	})
	return count
}

// Config returns the current configuration, nil before Configure.
func (c *Cluster) Config() *route.Config { return c.cfg.Load() }

// Configure stores the configuration. What concerns connected servers is left to Reload.
func (c *Cluster) Configure(cfg *route.Config, limits *conn.Limits) {
	c.limits.Store(limits)
	c.before.Store(c.cfg.Swap(cfg))
}

// Correct replaces the configuration by one with details that are known only now, such as the port.
func (c *Cluster) Correct(cfg *route.Config) { c.cfg.Store(cfg) }

// Reload applies the configuration to the connected servers.
func (c *Cluster) Reload(rights, compression bool) {
	before := c.before.Load()
	for _, r := range c.all() {
		r.Reauthorize()
	}
	c.rewatch()
	c.Refresh()
	if rights {
		for _, r := range c.Routes() {
			r.Revise(before)
		}
	}
	if compression {
		for _, r := range c.all() {
			if r.Registration() != nil && r.Recompress() {
				c.renew(r, compressionChanged)
			}
		}
	}
}

const compressionChanged = "The compression has changed"

// Refresh has the mesh read its options again. The other servers are notified of changes that concern them,
// such as the addresses for clients.
func (c *Cluster) Refresh() {
	c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect {
		effects, err := m.Reload(now, c.options())
		if err != nil {
			c.log.Error("Cannot apply the new cluster settings", "error", err)
		}
		return effects
	})
}

// options returns the options for the mesh.
func (c *Cluster) options() mesh.Options {
	o := c.server.MeshOptions()
	o.Replicates = c.shared.Load() != nil
	return o
}

// Replicate connects this server to all others that replicate streams, for n. With nil it ends those connections.
func (c *Cluster) Replicate(n *replication.Net) {
	c.shared.Store(n)
	c.Refresh()
}

// renew closes a route and opens it again.
func (c *Cluster) renew(r *route.Conn, why string) {
	id := c.meshID(r)
	c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return m.Renew(now, id, why) })
}

// Routes are the registered routes. A route is listed just before it gets its Registration, so that it misses no
// change of interest.
func (c *Cluster) Routes() []*route.Conn {
	if list := c.registered.Load(); list != nil {
		return *list
	}
	return nil
}

// all returns all connections, registered or not.
func (c *Cluster) all() []*route.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.conns))
}

// advertise notifies clients when other servers come and go. It has a goroutine of its own, so that the mesh
// does not wait for many clients.
func (c *Cluster) advertise(ctx context.Context) {
	for {
		select {
		case <-c.moved:
			c.server.TellClients()
		case <-ctx.Done():
			return
		}
	}
}

// changed updates the INFO for new clients at once, and has the connected ones notified soon.
func (c *Cluster) changed() {
	c.server.ClusterChanged()
	select {
	case c.moved <- struct{}{}:
	default: // will be notified anyway
	}
}

// Toward returns the receiving end of an account's messages for another server, by the hash of its id; nil if
// there is none.
func (c *Cluster) Toward(hash []byte, account string) sublist.Sink {
	if l := c.peers.Toward(hash, account); l != nil {
		return l
	}
	return nil
}

// Tell announces another cluster to each server.
func (c *Cluster) Tell(info *routewire.GatewayInfo) {
	line := routewire.AppendGatewayInfo(nil, info)
	for _, r := range c.Routes() {
		if reg := r.Registration(); reg != nil && reg.Slot == (mesh.Slot{}) {
			r.Send(line)
		}
	}
}

// Announce implements account.Announcer. It sends each server whatever fits at once, and then, with wait,
// waits for those that are behind.
func (c *Cluster) Announce(acc *account.Account, wait bool) (all bool) {
	var behind []*route.Conn
	for _, r := range c.Routes() {
		if !r.Tell(acc) {
			behind = append(behind, r)
		}
	}
	if !wait {
		return len(behind) == 0
	}
	for _, r := range behind {
		for r.Overrun(); !r.Tell(acc); r.Overrun() {
		}
	}
	return true
}

// Fence implements account.Fencer.
func (c *Cluster) Fence(f sublist.Fence, acc *account.Account) sublist.Fence {
	for _, r := range c.Routes() {
		f = r.Fence(f, acc.Name)
	}
	return f
}

// Silent reports that the server with that id has stopped answering, although its routes may still be open.
func (c *Cluster) Silent(id string) {
	for _, r := range c.Routes() {
		if info := r.Remote(); info != nil && info.ServerID == id {
			r.Silent()
		}
	}
}

// Add makes all routes carry an account that has just been created.
func (c *Cluster) Add(acc *account.Account) {
	for _, r := range c.Routes() {
		r.Add(acc)
	}
}

// rewatch makes all routes update which accounts they carry.
func (c *Cluster) rewatch() {
	for _, r := range c.Routes() {
		r.Rewatch()
	}
}
