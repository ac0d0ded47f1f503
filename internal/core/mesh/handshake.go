package mesh

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"dunlin/internal/proto/sysapi"
)

// Dialed reports the outcome of a Dial effect.
func (m *Mesh) Dialed(now time.Time, id ConnID, err error) []Effect {
	m.now = now
	c := m.conns[id]
	switch {
	case c == nil:
		if err == nil { // it was given up during the attempt, so Close found no connection
			m.emit(Close{Conn: id})
		}
	case !c.dialed || c.registered:
	case err != nil:
		m.logFailure(c, err)
		m.drop(c)
	default:
		c.since = now
	}
	return m.done()
}

// logFailure logs the first failure, and then one in every configured number, as an error, and the others at debug
// level.
func (m *Mesh) logFailure(c *conn, err error) {
	t := c.target
	if t == nil {
		m.log(c.id, slog.LevelDebug, fmt.Sprintf("Error trying to connect another route to %s: %v", c.server, err))
		return
	}
	n, every := t.fails+1, m.opts.ConnectErrorReports
	if t.met {
		every = m.opts.ReconnectErrorReports
	}
	level := slog.LevelDebug
	first := n == 1 || err == errSilent && !t.silent // which is news after "connection refused"
	t.silent = t.silent || err == errSilent
	if (t.explicit || t.fails <= m.opts.ConnectRetries) && (first || every > 0 && n%every == 0) {
		level = slog.LevelError
	}
	m.log(c.id, level, fmt.Sprintf("Error trying to connect to route (attempt %d): %v", n, err))
}

// Accepted reports a connection that another server has dialed, and returns its id.
func (m *Mesh) Accepted(now time.Time) (ConnID, []Effect) {
	m.now = now
	c := m.newConn(false)
	if len(m.pending) > HandshakesMax {
		m.close(c, sysapi.MaxConnectionsExceeded, "maximum connections exceeded", slog.LevelError,
			fmt.Sprintf("Closed a route: more than %d others have not completed their handshake", HandshakesMax))
		return c.id, m.done()
	}
	m.emit(Send{Conn: c.id, Info: m.ownInfo(c)})
	return c.id, m.done()
}

// Connect reports a CONNECT with valid credentials.
func (m *Mesh) Connect(now time.Time, id ConnID, hello Connect) []Effect {
	m.now = now
	c := m.conns[id]
	switch {
	case c == nil:
	case hello.Lang != "":
		const text = "attempted to connect to route port"
		m.close(c, sysapi.WrongPort, text, slog.LevelError, text)
	case hello.Gateway != "":
		text := fmt.Sprintf("Rejecting connection from gateway %q on the Route port", clip(hello.Gateway))
		m.close(c, sysapi.WrongGateway, text, slog.LevelError, text)
	case c.dialed || c.connected:
		m.close(c, sysapi.ProtocolViolation, "", slog.LevelError, "Unexpected CONNECT")
	case len(hello.ID) > textMax || len(hello.Cluster) > textMax:
		m.close(c, sysapi.ProtocolViolation, "", slog.LevelError, "CONNECT with a name that is too long")
	default:
		if m.sameCluster(c, hello.Cluster, hello.Dynamic) {
			c.connected, c.server = true, hello.ID
		}
	}
	return m.done()
}

// OwnConnect is the CONNECT of a connection that this side has dialed. If compression is negotiated, the shell
// sends it after Check, and Send leaves it out.
func (m *Mesh) OwnConnect(id ConnID) Connect {
	if c := m.conns[id]; c != nil {
		c.connected = true
	}
	return Connect{ID: m.self.ID, Cluster: m.cluster, Dynamic: m.dynamic()}
}

// OwnInfo is the current content of INFO on this connection.
func (m *Mesh) OwnInfo(id ConnID) Info {
	if c := m.conns[id]; c != nil {
		return *m.ownInfo(c)
	}
	return *m.ownInfo(&conn{})
}

func (m *Mesh) ownInfo(c *conn) *Info {
	info := &Info{
		ID: m.self.ID, Name: m.self.Name, Dunlin: m.self.Version,
		Cluster: m.cluster, Dynamic: m.dynamic(), IP: m.opts.AdvertisedURL,
		PoolSize: max(m.opts.PoolSize, 0), LameDuck: m.lameDuck, Replicates: m.opts.Replicates, CoreOnly: m.opts.CoreOnly,
	}
	c.replicates, c.changes = info.Replicates, m.changes
	info.LeafURLs = m.opts.LeafURLs
	if !m.opts.NoAdvertise {
		info.ConnectURLs, info.WSConnectURLs, info.MQTTURLs = m.opts.ClientURLs, m.opts.WSClientURLs, m.opts.MQTTURLs
	}
	if c.dialed {
		info.PoolIdx, info.Account, info.GossipMode = c.slot.Index, c.slot.Account, c.gossip
	}
	return info
}

// Check judges the INFO of a server that this side has dialed, without continuing the handshake. The shell
// needs that before it negotiates compression.
func (m *Mesh) Check(now time.Time, id ConnID, info Info) []Effect {
	m.now = now
	if c := m.conns[id]; c != nil && c.dialed && !c.greeted {
		m.meet(c, &info)
	}
	return m.done()
}

// Info reports an INFO. While compression is negotiated only the last INFO of a side
// is reported, the one after the switch.
func (m *Mesh) Info(now time.Time, id ConnID, info Info) []Effect {
	m.now = now
	c := m.conns[id]
	switch {
	case c == nil:
	case c.registered && (info.ID == c.server || info.AccAddReqID != ""): // the latter may come bare
		m.update(c, &info)
	case c.registered:
		m.gossip(c.server, &info)
	case c.greeted: // registered on that side, and already has news
		if info.ID == c.server {
			c.info = bounded(info)
		} else {
			m.gossip(c.server, &info)
		}
	case c.dialed:
		if m.meet(c, &info) {
			m.greet(c, &info)
		}
	case !c.connected:
		m.close(c, sysapi.AuthenticationViolation, "Authorization Violation", slog.LevelError, "INFO before CONNECT")
	default:
		m.welcome(c, &info)
	}
	return m.done()
}

// greet continues the handshake on a dialed connection. The PONG shows that the other side keeps it.
func (m *Mesh) greet(c *conn, info *Info) {
	c.info, c.greeted = bounded(*info), true
	send := Send{Conn: c.id, Info: m.ownInfo(c), Ping: true}
	if !c.connected {
		c.connected = true
		send.Connect = &Connect{ID: m.self.ID, Cluster: m.cluster, Dynamic: m.dynamic()}
	}
	m.emit(send)
}

// Confirmed reports that the other side keeps a connection: it has sent the PONG that Send asked for, or
// interest or messages. It must be called before those are handled. It does nothing on a connection that is
// not waiting. Meanwhile another connection may have taken the same slot.
func (m *Mesh) Confirmed(now time.Time, id ConnID) []Effect {
	m.now = now
	if c := m.conns[id]; c != nil && c.greeted && !c.registered {
		// Meanwhile, another connection may have taken the same slot.
		if s := m.byID[c.server]; s != nil && (s.conn(c.slot) != nil || s.peer.Pool != m.pool(&c.info)) {
			m.duplicate(c)
		} else {
			m.register(c)
		}
	}
	return m.done()
}

// Closed reports that a connection has ended, on whichever side. After a Close effect the call is optional.
func (m *Mesh) Closed(now time.Time, id ConnID) []Effect {
	m.now = now
	if c := m.conns[id]; c != nil {
		if c.target != nil && c.server == "" { // it was the wrong port, or the server has gone away again
			m.logFailure(c, errSilent)
		}
		m.drop(c)
	}
	return m.done()
}

// errSilent: something has accepted the connection but never sent INFO.
var errSilent = errors.New("the other end does not answer as a server of a cluster, or expects TLS")

// RemoteError reports a -ERR of the other side, without quotes. The connection ends by itself.
func (m *Mesh) RemoteError(now time.Time, id ConnID, text string) []Effect {
	m.now = now
	c := m.conns[id]
	if c == nil {
		return m.done()
	}
	s := m.byID[c.server]
	switch {
	case s == nil:
	case text == routeRemoved:
		s.removed = true
	case c.slot.Account != "" && (strings.HasPrefix(text, "No route for account") || strings.HasPrefix(text, "Not possible to have a dedicated route")):
		if c.unwanted = true; !c.registered {
			m.refused(s, c.slot)
		}
	}
	return m.done()
}

// refused handles a server without a connection of its own for an account. If the account is pinned here, the
// server is asked again now and then.
func (m *Mesh) refused(s *server, slot Slot) {
	o := s.opening(slot)
	if o == nil || o.refused {
		return
	}
	o.refused = true
	m.emit(PinnedRefused{Peer: s.peer.ID, Account: slot.Account})
	if slices.Contains(s.asked, slot.Account) { // the server no longer wants it
		s.asked = remove(s.asked, slot.Account)
		s.openings = remove(s.openings, o)
	}
}

// known checks the fields that an INFO must have on either side, and closes the connection if they are wrong.
func (m *Mesh) known(c *conn, info *Info) bool {
	switch {
	case info.ID == "" || len(info.ID) > textMax || len(info.Name) > textMax:
		m.close(c, sysapi.ProtocolViolation, "", slog.LevelError, "INFO without a server id, or with one that is too long")
	case info.Gateway != "":
		m.close(c, sysapi.WrongGateway, "", slog.LevelError, fmt.Sprintf("The address of a route belongs to a gateway of %q", clip(info.Gateway)))
	case info.ID == m.self.ID:
		m.close(c, sysapi.DuplicateRoute, "", slog.LevelDebug, "Route to this server itself")
	case info.Client: // it would accept CONNECT and PING, and seem to belong to the cluster
		m.close(c, sysapi.WrongPort, "", slog.LevelError, fmt.Sprintf("Server %q expects clients or leaf nodes on this port; use its cluster port for a route", clip(info.Name)))
	case info.Name != "" && info.Name == m.self.Name:
		m.close(c, sysapi.DuplicateServerName, "", slog.LevelError, fmt.Sprintf("Another server has the same name as this one, %q (id %s); give every server a unique server_name", clip(info.Name), info.ID))
	case strings.HasPrefix(info.Version, "0.") || strings.HasPrefix(info.Version, "1."):
		m.close(c, sysapi.MinimumVersionRequired, "", slog.LevelError, fmt.Sprintf("Server %q has version %s; routes need 2.0 or later", clip(info.Name), clip(info.Version)))
	case info.PoolSize < 0 || info.PoolSize > PoolSizeMax:
		m.close(c, sysapi.ProtocolViolation, "", slog.LevelError, fmt.Sprintf("Pool size %d is not between 0 and %d", info.PoolSize, PoolSizeMax))
	default:
		return true
	}
	return false
}

// meet judges the INFO of a server that this side has dialed.
func (m *Mesh) meet(c *conn, info *Info) bool {
	if t := c.target; t != nil && len(info.ID) <= textMax {
		t.peer = info.ID
		if info.ID == m.self.ID && !t.self {
			t.self = true
			m.log(c.id, slog.LevelInfo, fmt.Sprintf("Route %s points to this server itself", t.addr))
		}
	}
	if !m.known(c, info) || !m.belongs(c, info) {
		return false
	}
	if c.server != "" && c.server != info.ID { // another server has that address now
		if o := m.openingOf(c); o != nil {
			o.dialing, o.next = 0, m.in(takeOverAfter)
		}
		c.slot = Slot{}
	}
	c.server = info.ID
	if s := m.byID[info.ID]; s != nil && s.peer.Pool != m.pool(info) && !m.supersede(c, s) {
		return false
	}
	s := m.byID[info.ID]
	if s == nil {
		c.slot = Slot{}
	}
	if s != nil && s.conn(c.slot) != nil || m.greeting(c) != nil {
		m.duplicate(c)
		return false
	}
	return true
}

// welcome judges the INFO of a server that has dialed this one.
func (m *Mesh) welcome(c *conn, info *Info) {
	if !m.known(c, info) || !m.belongs(c, info) {
		return
	}
	pool := m.pool(info)
	switch {
	case c.server != "" && c.server != info.ID:
		m.close(c, sysapi.ProtocolViolation, "", slog.LevelError, fmt.Sprintf("CONNECT came from server %s, INFO from %s", clip(c.server), info.ID))
		return
	case info.Account == Replication && info.Replicates:
		if !m.opts.Replicates { // the other side will know in a moment
			m.close(c, sysapi.RouteRemoved, "", slog.LevelDebug, "This server does not replicate streams")
			return
		}
	case info.Account != "" && pool == 0:
		text := fmt.Sprintf("Not possible to have a dedicated route for account %q between those servers", clip(info.Account))
		m.close(c, sysapi.ProtocolViolation, text, slog.LevelError, text)
		return
	case info.Account != "" && !slices.Contains(m.opts.Accounts, info.Account) && !m.askedFor(info.ID, info.Account):
		text := noRoute(info.Account)
		m.close(c, sysapi.ProtocolViolation, text, slog.LevelError, text)
		return
	case info.Account == "" && (info.PoolIdx < 0 || info.PoolIdx >= max(pool, 1)):
		text := fmt.Sprintf("Invalid route pool index: %d - pool size is %d", info.PoolIdx, pool)
		m.close(c, sysapi.ProtocolViolation, text, slog.LevelError, text)
		return
	}
	c.server, c.slot, c.info = info.ID, Slot{Index: info.PoolIdx, Account: info.Account}, bounded(*info)
	if info.Account != "" {
		c.slot.Index = 0
	}
	if s := m.byID[info.ID]; s != nil && s.peer.Pool != pool && !m.supersede(c, s) {
		return
	}
	if m.prevails(c) {
		m.register(c)
	} else {
		m.duplicate(c)
	}
}

func noRoute(account string) string { return fmt.Sprintf("No route for account %q", clip(account)) }

// askedFor reports whether the server has asked for connections for the account.
func (m *Mesh) askedFor(id, account string) bool {
	s := m.byID[id]
	return s != nil && slices.Contains(s.asked, account)
}

// prevails decides between an accepted connection and the one that already has its slot, and closes the loser.
//
// With a nats-server the existing one stays: that server decides by itself, in the same way. Between Dunlin
// servers, the dialer has no connection for the slot, and none on the way, when it sends INFO. So either the
// connections have crossed, and both sides keep the one of the server with the smaller id; or the dialer has
// lost a connection that this side still considers alive, and the new one replaces it.
func (m *Mesh) prevails(c *conn) bool {
	alike := m.self.Version != "" && c.info.Dunlin != ""
	if own := m.greeting(c); own != nil {
		if alike && m.self.ID < c.server {
			return false
		}
		m.duplicate(own)
	}
	s := m.byID[c.server]
	if s == nil {
		return true
	}
	there := s.conn(c.slot)
	switch {
	case there == nil:
		return true
	case !alike, there.dialed && m.now.Sub(there.since) < settleAfter:
		return false
	}
	s.conns = remove(s.conns, there) // without planning a replacement: the slot is taken at once
	there.registered = false
	m.close(there, sysapi.DuplicateRoute, "", slog.LevelDebug, "Replaced by a newer connection of the same server")
	return true
}

// greeting is another connection that this side has dialed for the same slot and that waits for its PONG.
func (m *Mesh) greeting(c *conn) *conn {
	for _, p := range m.pending {
		if p != c && p.greeted && p.server == c.server && p.slot == c.slot {
			return p
		}
	}
	return nil
}

func (m *Mesh) duplicate(c *conn) {
	m.close(c, sysapi.DuplicateRoute, "", slog.LevelDebug, "Duplicate route to "+c.server)
}

// pool is the number of connections that both sides will have, 0 without a pool.
func (m *Mesh) pool(info *Info) int {
	if m.opts.PoolSize < 1 || info.PoolSize < 1 {
		return 0
	}
	return max(min(m.opts.PoolSize, PoolSizeMax), info.PoolSize)
}

// bounded limits what is remembered of an INFO.
func bounded(info Info) Info {
	info.Version, info.Dunlin, info.Cluster = clip(info.Version), clip(info.Dunlin), clip(info.Cluster)
	info.Gateway, info.AccAddReqID, info.Account = "", "", clip(info.Account)
	if dialAddr(info.IP) == "" {
		info.IP = ""
	}
	info.ConnectURLs = boundedURLs(info.ConnectURLs)
	info.WSConnectURLs = boundedURLs(info.WSConnectURLs)
	info.MQTTURLs = boundedURLs(info.MQTTURLs)
	info.LeafURLs = boundedURLs(info.LeafURLs)
	return info
}

func boundedURLs(urls []string) (kept []string) {
	for _, u := range urls {
		if isHostPort(u) && len(kept) < ClientURLsMax && !slices.Contains(kept, u) {
			kept = append(kept, strings.Clone(u))
		}
	}
	return kept
}

func clip(s string) string {
	if len(s) > textMax {
		return s[:textMax]
	}
	return s
}
