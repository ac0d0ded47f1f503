package cluster

import (
	"context"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/mesh"
	"dunlin/internal/engine/topology"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

var (
	_ topology.Host[mesh.Effect] = (*Cluster)(nil)
	_ route.Host                 = (*Cluster)(nil)
)

// dial makes one attempt at d.
func (c *Cluster) dial(d *mesh.Dial) {
	c.shell.Dial(d.Addr, func(nc net.Conn, err error) {
		if err == nil {
			c.run(nc, d, c.configured(d.Addr))
			return
		}
		c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return m.Dialed(now, d.Conn, err) })
	})
}

// configured is the URL of addr in the configuration, nil if there is none.
func (c *Cluster) configured(addr string) *url.URL {
	for _, u := range c.Config().URLs {
		if u.Host == addr {
			return u
		}
	}
	return nil
}

// Admit takes over a connection that was accepted.
func (c *Cluster) Admit(nc net.Conn) { c.run(nc, nil, nil) }

func (c *Cluster) run(nc net.Conn, d *mesh.Dial, at *url.URL) {
	r := route.New(nc, c.server.NextID(), d, at, c, c.group, &c.limits, &c.cfg)
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.conns[r] = 0
		if d != nil {
			c.conns[r] = d.Conn
			c.byMesh[d.Conn] = r
		}
	}
	c.mu.Unlock()
	if closed || !c.group.Go("route", r.Run) {
		r.Close(sysapi.ServerShutdown)
		c.logClose(r.Finish())
	}
}

// Account implements route.Host.
func (c *Cluster) Account(name string) *account.Account { return c.server.HeardOf(name) }

// Accounts implements route.Host.
func (c *Cluster) Accounts() []*account.Account { return c.server.Accounts() }

// Peers implements route.Host.
func (c *Cluster) Peers() *route.Peers { return &c.peers }

// Log implements route.Host.
func (c *Cluster) Log() *slog.Logger { return c.log }

// Opened implements route.Host.
func (c *Cluster) Opened(r *route.Conn, err error) {
	d := r.Dialed()
	switch {
	case d != nil:
		c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return m.Dialed(now, d.Conn, err) })
	case err == nil:
		c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect {
			id, effects := m.Accepted(now)
			c.mu.Lock()
			c.conns[r] = id
			c.byMesh[id] = r
			c.mu.Unlock()
			return effects
		})
	}
}

// meshID is the mesh's id of r; 0 if it does not know r.
func (c *Cluster) meshID(r *route.Conn) mesh.ConnID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conns[r]
}

func (c *Cluster) conn(id mesh.ConnID) *route.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byMesh[id]
}

// event reports something that happened on r to the mesh.
func (c *Cluster) event(r *route.Conn, fn func(m *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect) {
	if id := c.meshID(r); id != 0 {
		c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return fn(m, now, id) })
	}
}

// Connect implements route.Host.
func (c *Cluster) Connect(r *route.Conn, m *routewire.Connect) {
	c.event(r, func(ms *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect {
		return ms.Connect(now, id, mesh.Connect{ID: m.Name, Cluster: m.Cluster, Dynamic: m.ClusterDynamic, Lang: m.Lang, Gateway: m.Gateway})
	})
}

// Info implements route.Host.
func (c *Cluster) Info(r *route.Conn, info *routewire.Info) {
	if first := r.Remote(); info.Gateway != "" && first != nil && first.ServerID != info.ServerID {
		c.server.HeardOfCluster(info.Gateway, info.GatewayURLs)
		return
	}
	told := meshInfo(info)
	if own := r.Remote(); info.IP == "" && own != nil && own.ServerID == info.ServerID && info.Port > 0 {
		// It does not announce its address: use the one that the connection comes from.
		if host, _, err := net.SplitHostPort(r.Address()); err == nil {
			told.IP = "nats-route://" + net.JoinHostPort(host, strconv.Itoa(info.Port)) + "/"
		}
	}
	c.event(r, func(ms *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect { return ms.Info(now, id, told) })
}

// Check implements route.Host.
func (c *Cluster) Check(r *route.Conn, info *routewire.Info) {
	told := meshInfo(info)
	c.event(r, func(ms *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect { return ms.Check(now, id, told) })
}

func meshInfo(info *routewire.Info) mesh.Info {
	return mesh.Info{
		ID: info.ServerID, Name: info.ServerName, Version: info.Version, Dunlin: info.Dunlin,
		Cluster: info.Cluster, Dynamic: info.ClusterDynamic, IP: info.IP, ConnectURLs: info.ConnectURLs, WSConnectURLs: info.WSConnectURLs, MQTTURLs: info.MQTTURLs, LeafURLs: info.LeafNodeURLs,
		PoolSize: info.PoolSize, PoolIdx: info.PoolIdx, Account: info.Account, AccAddReqID: info.AccAddReqID,
		GossipMode: int(info.GossipMode), LameDuck: info.LameDuckMode, Gateway: info.Gateway,
		Client: info.ClientID != 0, Replicates: info.Replicates, CoreOnly: info.CoreOnly,
	}
}

// Own implements route.Host.
func (c *Cluster) Own(r *route.Conn) (hello mesh.Connect, info mesh.Info) {
	c.event(r, func(ms *mesh.Mesh, _ time.Time, id mesh.ConnID) []mesh.Effect {
		hello, info = ms.OwnConnect(id), ms.OwnInfo(id)
		return nil
	})
	return hello, info
}

// Confirmed implements route.Host.
func (c *Cluster) Confirmed(r *route.Conn) {
	c.event(r, func(ms *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect { return ms.Confirmed(now, id) })
}

// Failed implements route.Host.
func (c *Cluster) Failed(r *route.Conn, text string) {
	c.event(r, func(ms *mesh.Mesh, now time.Time, id mesh.ConnID) []mesh.Effect { return ms.RemoteError(now, id, text) })
}

// Ended implements route.Host.
func (c *Cluster) Ended(r *route.Conn) {
	id := c.meshID(r)
	c.mu.Lock()
	delete(c.conns, r)
	delete(c.byMesh, id)
	if slices.Contains(c.Routes(), r) { // it may have ended before it was registered
		list := slices.DeleteFunc(slices.Clone(c.Routes()), func(other *route.Conn) bool { return other == r })
		c.registered.Store(&list)
	}
	c.mu.Unlock()
	if id != 0 {
		c.shell.Call(func(m *mesh.Mesh, now time.Time) []mesh.Effect { return m.Closed(now, id) })
	}
}

// Totals implements route.Host.
func (c *Cluster) Totals() *link.Totals { return &c.totals }

// Do carries out an effect of the mesh, on the goroutine of its loop.
func (c *Cluster) Do(e mesh.Effect) {
	switch e := e.(type) {
	case mesh.Dial:
		c.dial(&e)
	case mesh.Send:
		if r := c.conn(e.Conn); r != nil {
			r.Hello(&e)
		}
	case mesh.Register:
		c.register(&e)
	case mesh.Close:
		c.close(&e)
	case mesh.Forward:
		c.forward(&e)
	case mesh.ClientURLs:
		c.urls.Store(&e)
		c.changed()
	case mesh.LeafURLs:
		c.server.LeafURLs(e.URLs)
	case mesh.ClusterName:
		c.name.Store(&e.Name)
		c.log.Info("Cluster name is now " + e.Name)
		c.changed()
	case mesh.PinnedRefused:
		c.peers.Unpin(e.Peer, e.Account, c.rewatch)
	case mesh.ServerGone:
		c.server.ServerChanged(e.Peer.ID, "")
		c.log.Info("Lost the last route to a server", "server", e.Peer.Name)
		c.server.ServerGone(e.Peer.ID)
		if n := c.shared.Load(); n != nil {
			n.Gone(e.Peer.ID)
		}
	case mesh.Log:
		if r := c.conn(e.Conn); r != nil {
			r.Say(e.Level, e.Text)
		} else {
			c.log.Log(c.group.Context(), e.Level, e.Text)
		}
	}
}

func (c *Cluster) register(e *mesh.Register) {
	r := c.conn(e.Conn)
	if r == nil {
		return
	}
	if e.First {
		var pinned []string
		if e.Peer.Pool > 0 {
			pinned = c.server.MeshOptions().Accounts
		}
		c.peers.PinOnly(e.Peer.ID, pinned)
	}
	c.mu.Lock()
	if _, ok := c.conns[r]; !ok {
		c.mu.Unlock()
		return // it has ended in the meantime
	}
	if e.Slot.Account != mesh.Replication {
		list := append(slices.Clone(c.Routes()), r)
		c.registered.Store(&list)
	}
	c.mu.Unlock()
	if e.Slot.Account == mesh.Replication {
		c.replicate(r)
	}
	r.Register(*e)
	if r.Outdated() && r.Recompress() { // a reload that came during the handshake has left it alone
		c.group.Go("renew a route", func(context.Context) { c.renew(r, compressionChanged) })
	}
	if e.First {
		c.server.ServerChanged(e.Peer.ID, r.Remote().GatewayURL)
		if info := r.Remote(); info.JetStream && info.Dunlin == "" {
			c.server.StreamsAt(info.ServerName, info.Domain)
		}
	}
}

// replicate lets r carry replication. It does not count as a route, since it carries no messages.
func (c *Cluster) replicate(r *route.Conn) {
	n := c.shared.Load()
	if n == nil {
		return // the mesh is about to close r
	}
	l := n.Open(&r.Conn.Conn, false)
	r.Feed(l)
	if c.meshID(r) == 0 { // it has ended in the meantime
		l.Close()
	}
}

func (c *Cluster) close(e *mesh.Close) {
	r := c.conn(e.Conn)
	if r == nil {
		return
	}
	if e.Log != "" {
		r.Say(e.Level, e.Log)
	}
	reason := e.Reason
	if reason == sysapi.NotClosed {
		reason = sysapi.ClientClosed
	}
	r.End(reason, e.Err)
}

func (c *Cluster) forward(e *mesh.Forward) {
	about := c.conn(e.About)
	if about == nil || about.Remote() == nil {
		return
	}
	for _, id := range e.To {
		if r := c.conn(id); r != nil {
			r.Forward(about.Remote(), e)
		}
	}
}
