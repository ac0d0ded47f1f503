package mesh

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"dunlin/internal/proto/sysapi"
)

// routeRemoved is sent by a Dunlin server before it closes a connection that its operator has removed from the
// configuration. The other side then does not open it again.
const routeRemoved = "Route Removed"

// server is another server with at least one registered connection.
type server struct {
	peer Peer
	addr string // where it was reached, or otherwise its own announcement
	said string // where it announces that it can be reached

	conns    []*conn    // one per slot
	openings []*opening // the slots that are missing
	asked    []string   // accounts that only the other server has pinned and wants connections for
	leading  bool       // this side opens what is missing, the other one only if it takes too long

	urls, ws  []string // of its client listeners
	mqtt      []string
	leafURLs  []string // of that for leaf nodes
	leaving   bool     // lame duck
	shares    bool     // it replicates streams
	coreOnly  bool     // it is configured without streams
	removed   bool     // taken out of a configuration: not dialed again
	gossip    int      // mode to announce on connections to it
	toldBy    string   // the server that announced it, and therefore knows it
	told      bool     // it was announced to the others, or will be
	introduce plan     // when to announce it after all
}

// opening is a slot of a connected server without a connection.
type opening struct {
	slot    Slot
	dialing ConnID
	next    plan
	fails   int
	refused bool // the server has no connection of its own for the account
}

func (s *server) conn(slot Slot) *conn {
	for _, c := range s.conns {
		if c.slot == slot {
			return c
		}
	}
	return nil
}

func (s *server) opening(slot Slot) *opening {
	for _, o := range s.openings {
		if o.slot == slot {
			return o
		}
	}
	return nil
}

func (s *server) at(addr string) bool { return s.addr == addr || s.said == addr }

// settled reports whether none of the server's connections is new.
func (s *server) settled(now time.Time) bool {
	for _, c := range s.conns {
		if now.Sub(c.since) < settleAfter {
			return false
		}
	}
	return true
}

func (m *Mesh) openingOf(c *conn) *opening {
	if s := m.byID[c.server]; s != nil {
		if o := s.opening(c.slot); o != nil && o.dialing == c.id {
			return o
		}
	}
	return nil
}

// supersede closes the connections of a server that has evidently been restarted, or, while those are new
// themselves, the connection that claims it.
func (m *Mesh) supersede(c *conn, s *server) bool {
	if s.settled(m.now) {
		m.closeServer(s, c, sysapi.DuplicateRoute, "", "The server has restarted with another pool size")
		return true
	}
	m.close(c, sysapi.DuplicateRoute, "", slog.LevelInfo, "Pool size differs from that of the server's other connections")
	return false
}

// register gives a connection its slot.
func (m *Mesh) register(c *conn) {
	s := m.byID[c.server]
	first := s == nil
	if first {
		if s = m.join(c); s == nil {
			return
		}
	}
	if o := s.opening(c.slot); o != nil {
		s.openings = remove(s.openings, o)
	}
	m.pending = remove(m.pending, c)
	c.registered, c.since = true, m.now
	s.conns = append(s.conns, c)
	s.shares = s.shares || c.slot.Account == Replication
	if t := c.target; t != nil && t.dialing == c.id {
		t.dialing = 0
	}
	configured := false
	for _, t := range slices.Clone(m.targets) {
		if t.peer == s.peer.ID || s.at(t.addr) {
			configured = configured || t.explicit
			t.peer = s.peer.ID
			m.satisfy(t)
		}
	}
	m.emit(Register{
		Conn: c.id, Peer: s.peer, Slot: c.slot, First: first,
		Solicited: c.dialed, Configured: configured,
	})
	m.complete(s, c)
	m.arrived(s, c)
	if c.changes != m.changes || s.peer.Dunlin != "" && c.replicates != m.opts.Replicates { // something has changed during the handshake
		m.sayTo(s)
	}
}

// join adds a server with its first connection. It returns nil if there are too many.
func (m *Mesh) join(c *conn) *server {
	if len(m.servers) >= ServersMax {
		m.close(c, sysapi.MaxConnectionsExceeded, "maximum connections exceeded", slog.LevelError,
			fmt.Sprintf("Refused server %[2]s: the cluster already has %[1]d other servers", ServersMax, c.server))
		return nil
	}
	s := &server{
		peer: Peer{
			ID: c.server, Name: c.info.Name, Version: c.info.Version, Dunlin: c.info.Dunlin, IP: c.info.IP,
			Pool: m.pool(&c.info),
		},
		said: dialAddr(c.info.IP), leading: c.dialed,
		urls: c.info.ConnectURLs, ws: c.info.WSConnectURLs, mqtt: c.info.MQTTURLs, leafURLs: c.info.LeafURLs, leaving: c.info.LameDuck, shares: c.info.Replicates, coreOnly: c.info.CoreOnly,
	}
	s.addr = s.said
	if c.dialed {
		s.addr, s.gossip = c.addr, c.gossip
	}
	if c.target != nil && c.target.told == s.peer.ID {
		s.toldBy = c.target.toldBy
	}
	for _, other := range slices.Clone(m.servers) {
		switch {
		case other.peer.Name == "" || other.peer.Name != s.peer.Name:
		case other.said != "" && other.said == s.said: // it has been started again
			m.closeServer(other, c, sysapi.StaleConnection, "", "The server was started again with another id")
		default:
			m.log(c.id, slog.LevelWarn, fmt.Sprintf("Two servers have the name %q: %s and %s", s.peer.Name, other.peer.ID, s.peer.ID))
		}
	}
	m.servers = append(m.servers, s)
	m.byID[s.peer.ID] = s
	for _, slot := range m.wanted(s) {
		s.openings = append(s.openings, &opening{slot: slot})
	}
	return s
}

// wanted are the slots of a server that should have a connection.
func (m *Mesh) wanted(s *server) []Slot {
	slots := []Slot{{}}
	if m.opts.Replicates && s.shares {
		slots = append(slots, Slot{Account: Replication})
	}
	if s.peer.Pool > 0 {
		for _, account := range m.opts.Accounts {
			slots = append(slots, Slot{Account: account})
		}
		for _, account := range s.asked {
			slots = append(slots, Slot{Account: account})
		}
	}
	for i := 1; i < s.peer.Pool; i++ {
		slots = append(slots, Slot{Index: i})
	}
	return slots
}

// complete plans the missing connections of a server after one was registered. The side that dialed index 0
// opens them; the other one waits for it.
func (m *Mesh) complete(s *server, c *conn) {
	begins := c.slot == Slot{}
	if begins {
		s.leading = c.dialed
	}
	for _, o := range s.openings {
		switch {
		case o.dialing != 0:
		case begins && s.leading:
			o.next = plan{m.now, true}
		case begins || !o.next.set:
			o.next = m.in(takeOverAfter)
		}
	}
	if begins && s.leading && !m.lameDuck {
		for _, o := range s.openings {
			if o.next.due(m.now) && o.dialing == 0 {
				m.open(s, o)
			}
		}
	}
}

// open dials a missing connection.
func (m *Mesh) open(s *server, o *opening) {
	o.next = plan{}
	switch {
	case o.dialing != 0 || s.addr == "" || s.leaving || s.removed:
		return
	case len(m.pending) >= HandshakesMax:
		o.next = m.in(retryEvery)
		return
	}
	c := m.newConn(true)
	c.server, c.slot, c.addr, c.gossip, o.dialing = s.peer.ID, o.slot, s.addr, s.gossip, c.id
	t := m.byAddr[s.addr]
	if t == nil {
		t = &target{addr: s.addr}
	}
	m.emit(Dial{Conn: c.id, Addr: s.addr, Explicit: t.explicit, Attempt: o.fails + 1, Slot: o.slot, Peer: s.peer.ID})
}

// lost removes a registered connection from its server.
func (m *Mesh) lost(c *conn) {
	s := m.byID[c.server]
	s.conns = remove(s.conns, c)
	if len(s.conns) == 0 {
		m.gone(s)
		return
	}
	if !slices.Contains(m.wanted(s), c.slot) {
		return
	}
	o := &opening{slot: c.slot, next: m.in(takeOverAfter)}
	if s.leading {
		o.next = m.in(0)
	}
	s.openings = append(s.openings, o)
	switch {
	case c.unwanted:
		m.refused(s, c.slot)
	case slices.Contains(s.asked, c.slot.Account): // nats-server does not say why it closes
		m.emit(PinnedRefused{Peer: s.peer.ID, Account: c.slot.Account})
	}
}

// gone forgets a server whose last connection has ended, and plans to look for it at its address.
func (m *Mesh) gone(s *server) {
	m.servers = remove(m.servers, s)
	delete(m.byID, s.peer.ID)
	m.emit(ServerGone{Peer: s.peer})
	if len(m.servers) == 0 {
		m.anchored = false
	}
	configured := false
	for _, t := range m.targets {
		if t.explicit && (t.peer == s.peer.ID || s.at(t.addr)) {
			configured = true
			if t.dialing == 0 {
				t.next = m.in(retryEvery)
			}
		}
	}
	if configured || s.leaving || s.removed || m.lameDuck {
		return
	}
	if t := m.learn(s.addr, s.peer.ID); t != nil && t.dialing == 0 {
		t.since, t.met = m.now, true
		t.next = m.in(takeOverAfter)
		if s.leading {
			t.next = m.in(0)
		}
	}
}

// closeServer closes all connections of a server except but, which is not registered and is the reason.
func (m *Mesh) closeServer(s *server, but *conn, reason sysapi.CloseReason, err, text string) {
	for _, o := range s.openings {
		c := m.conns[o.dialing]
		o.dialing = 0
		if c != nil && c != but {
			m.close(c, reason, "", slog.LevelDebug, text)
		}
	}
	for _, c := range slices.Clone(s.conns) {
		m.close(c, reason, err, slog.LevelInfo, text)
	}
}
