package supercluster

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"dunlin/internal/proto/sysapi"
)

// Machine is the supercluster as one server sees it.
type Machine struct {
	self Self
	opts Options
	url  string // of this server

	now      time.Time // of the call that is being served
	rnd      *rand.Rand
	lastConn ConnID
	leaving  bool

	conns    map[ConnID]*conn
	clusters []*cluster // in the order of their arrival
	// siblings are the gateway addresses of the other servers of this cluster, by server id.
	siblings map[string]string
	moves    int // how often these addresses have changed

	replicates bool
	doors      []*door

	out []Effect
}

// conn is one connection, from the decision to dial it, or its arrival, until it ends.
type conn struct {
	id    ConnID
	since time.Time
	to    *cluster // dialed by this side; nil if it was accepted
	from  string   // accepted: the cluster that it comes from
	up    bool     // registered
	index int      // in the pool
	info  Info     // dialed: the other side's INFO
	moves int      // accepted: the value of Machine.moves when it was sent the addresses of this cluster

	replication bool  // it only carries replication, no interest or messages
	door        *door // such a connection, dialed by this side
}

// New returns the state of the server self. Nothing is dialed yet.
func New(self Self) *Machine {
	return &Machine{self: self, rnd: rand.New(rand.NewPCG(self.Seed, 2)), conns: map[ConnID]*conn{}, siblings: map[string]string{}}
}

// Configure sets the other clusters, and url, "host:port", at which they reach this server. The next Tick
// begins to dial them.
func (m *Machine) Configure(opts Options, url string) {
	m.opts, m.url = opts, url
	for _, c := range opts.Clusters {
		if c.Name == m.self.Cluster { // all clusters may share the same list
			continue
		}
		known := m.find(c.Name)
		if known == nil {
			known = &cluster{name: c.Name, due: true}
			m.clusters = append(m.clusters, known)
		}
		known.configured = append(known.configured, c.URLs...)
	}
}

// Next is when Tick has something to do; false if nothing is planned.
func (m *Machine) Next() (first time.Time, found bool) {
	consider := func(at time.Time) {
		if !found || at.Before(first) {
			first, found = at, true
		}
	}
	for _, c := range m.conns {
		if !c.up {
			consider(c.since.Add(handshakeMax))
		}
	}
	for _, c := range m.clusters {
		if c.due && !m.leaving {
			consider(c.next)
		}
	}
	for _, d := range m.doors {
		if m.waits(d) {
			consider(d.next)
		}
	}
	return first, found
}

// Tick does what is due at this time.
func (m *Machine) Tick(now time.Time) []Effect {
	m.now = now
	for _, c := range m.pending() {
		if now.Sub(c.since) >= handshakeMax {
			m.close(c, Close{Reason: sysapi.StaleConnection, Log: "The other side has not completed the handshake within " + handshakeMax.String()})
		}
	}
	for _, c := range slices.Clone(m.clusters) {
		if c.due && !m.leaving && !c.next.After(now) {
			m.try(c)
		}
	}
	for _, d := range m.doors {
		if m.waits(d) && !d.next.After(now) {
			m.knock(d)
		}
	}
	return m.done()
}

// pending are the connections that are still in their handshake, in their order.
func (m *Machine) pending() (list []*conn) {
	for _, c := range m.conns {
		if !c.up {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *conn) int { return int(a.id) - int(b.id) })
	return list
}

func (m *Machine) emit(e Effect) { m.out = append(m.out, e) }

func (m *Machine) done() []Effect {
	out := m.out
	m.out = nil
	return out
}

func (m *Machine) newConn(to *cluster) *conn {
	m.lastConn++
	c := &conn{id: m.lastConn, since: m.now, to: to, moves: m.moves}
	m.conns[c.id] = c
	return c
}

// Dialed reports the outcome of a Dial. err may also come from the TLS handshake.
func (m *Machine) Dialed(now time.Time, id ConnID, err error) []Effect {
	m.now = now
	c := m.conns[id]
	if c == nil || err == nil {
		return m.done()
	}
	if c.door == nil && m.loud(c.to) {
		m.emit(Log{Level: slog.LevelError, Text: fmt.Sprintf("Error connecting to %s gateway %q (%s) (attempt %d): %v", c.to.kind(), c.to.name, c.to.addr, c.to.rounds+1, err)})
	}
	m.drop(c)
	return m.done()
}

// Accepted reports a connection that another server has dialed.
func (m *Machine) Accepted(now time.Time) (ConnID, []Effect) {
	m.now = now
	c := m.newConn(nil)
	if len(m.conns) > PendingMax && len(m.pending()) > PendingMax {
		m.close(c, Close{Reason: sysapi.MaxConnectionsExceeded, Log: "Too many connections have not completed the handshake"})
		return c.id, m.done()
	}
	return c.id, m.done()
}

// Connect reports a CONNECT with valid credentials from a server of the cluster from. "" means that it is not
// a gateway.
func (m *Machine) Connect(now time.Time, id ConnID, from string) []Effect {
	m.now = now
	c := m.conns[id]
	switch {
	case c == nil || c.to != nil:
	case from == "":
		const text = "attempted to connect to gateway port"
		m.close(c, Close{Reason: sysapi.WrongPort, Err: text, Log: text})
	case from == m.self.Cluster:
		m.reject(c, fmt.Sprintf("Rejecting connection from gateway %q: this cluster has the same name", clip(from)))
	case m.opts.RejectUnknown && m.find(from) == nil:
		m.reject(c, fmt.Sprintf("Rejecting connection from gateway %q", clip(from)))
	default:
		c.from = from
	}
	return m.done()
}

func (m *Machine) reject(c *conn, why string) {
	m.close(c, Close{Reason: sysapi.WrongGateway, Err: fmt.Sprintf("Connection to gateway %q rejected", m.self.Cluster), Log: why})
}

// Info reports an INFO in which the other server describes itself.
func (m *Machine) Info(now time.Time, id ConnID, info Info) []Effect {
	m.now = now
	switch c := m.conns[id]; {
	case c == nil:
	case c.door != nil:
		m.opened(c, &info)
	case c.to != nil:
		m.answered(c, &info)
	case !c.up && c.from != "" && info.Replication:
		m.admit(c, &info)
	case !c.up && c.from != "":
		m.cameIn(c, &info)
	case c.up && !c.replication:
		m.learn(c.from, info.URLs)
	}
	return m.done()
}

// answered handles the INFO of a server that this one has dialed.
func (m *Machine) answered(c *conn, info *Info) {
	to := c.to
	switch {
	case info.Gateway == "":
		text := fmt.Sprintf("Attempt to connect to gateway %q using wrong port", to.name)
		m.close(c, Close{Reason: sysapi.WrongPort, Err: text, Log: text})
	case info.Gateway != to.name:
		m.close(c, Close{
			Reason: sysapi.WrongGateway, Log: fmt.Sprintf("Failing connection to gateway %q, remote gateway name is %q", to.name, clip(info.Gateway)),
			Err: fmt.Sprintf("Connection from %q rejected, wanted to connect to %q, this is %q", m.self.Cluster, to.name, clip(info.Gateway)),
		})
	default:
		to.said = cleanURLs(info.URLs)
		m.findDoors(to)
		if c.up {
			m.emit(Spread{to.name, to.urls()})
			return
		}
		if c.info = *info; c.index == 0 {
			to.pool = 1
			if !to.alone {
				to.pool = max(1, min(info.Pool, m.opts.PoolSize))
			}
		} else if info.Pool < to.pool {
			m.close(c, Close{Reason: sysapi.ClientClosed, Log: "Another server of the cluster has no pool", Level: slog.LevelDebug})
			return
		}
		m.emit(Greet{Conn: c.id, Pool: to.pool, Index: c.index})
	}
}

// Greeted reports that CONNECT and INFO have been sent.
func (m *Machine) Greeted(now time.Time, id ConnID) []Effect {
	m.now = now
	c := m.conns[id]
	if c == nil || c.up || c.to == nil {
		return m.done()
	}
	to := c.to
	if c.up = true; c.door != nil {
		m.emit(Register{Conn: c.id, Cluster: to.name, Remote: clip(c.info.Name), Dialed: true, Configured: to.configured != nil, Replication: true})
		return m.done()
	}
	to.met = true
	m.emit(Log{c.id, slog.LevelInfo, fmt.Sprintf("Outbound gateway connection to %q (%s) registered", to.name, clip(c.info.ID))})
	m.emit(Register{
		Conn: c.id, Cluster: to.name, Remote: clip(c.info.Name), Dialed: true, Configured: to.configured != nil, Pool: to.pool, Index: c.index,
	})
	if c.index == 0 {
		m.emit(Spread{to.name, to.urls()})
		for i := 1; i < to.pool; i++ {
			m.dial(to, i)
		}
	}
	return m.done()
}

// cameIn handles the INFO of a server that has dialed this one.
func (m *Machine) cameIn(c *conn, info *Info) {
	c.up = true
	m.emit(Log{c.id, slog.LevelInfo, fmt.Sprintf("Inbound gateway connection from %q (%s) registered", clip(c.from), clip(info.ID))})
	for _, other := range m.clusters {
		if urls := other.urls(); other.name != c.from && len(urls) > 0 {
			m.emit(Gossip{c.id, other.name, urls})
		}
	}
	m.emit(Register{Conn: c.id, Cluster: c.from, Remote: clip(info.Name), Configured: m.configured(c.from)})
	if c.moves != m.moves { // its INFO was sent before the change
		m.emit(Moved{[]ConnID{c.id}})
	}
	m.learn(c.from, info.URLs)
}

// Heard reports another cluster that a server of this one has announced.
func (m *Machine) Heard(now time.Time, name string, urls []string) []Effect {
	m.now = now
	if !m.opts.RejectUnknown || m.find(name) != nil {
		m.learn(name, urls)
	}
	return m.done()
}

// Closed reports that the connection has ended.
func (m *Machine) Closed(now time.Time, id ConnID) []Effect {
	m.now = now
	if c := m.conns[id]; c != nil {
		m.drop(c)
	}
	return m.done()
}

// Sibling sets the address at which other clusters reach another server of this cluster. With url "" the
// server is forgotten.
func (m *Machine) Sibling(now time.Time, id, url string) []Effect {
	m.now = now
	if len(url) > textMax || len(m.siblings) >= URLsMax || m.siblings[id] == url {
		return nil
	}
	if m.siblings[id] = url; url == "" {
		delete(m.siblings, id)
	}
	m.moves++
	var to []ConnID
	for _, c := range m.conns {
		if c.up && c.to == nil && !c.replication {
			to = append(to, c.id)
		}
	}
	slices.Sort(to)
	m.emit(Moved{to})
	for _, c := range m.clusters {
		if urls := c.urls(); url != "" && len(c.conns) > 0 && len(urls) > 0 { // it may not know them yet
			m.emit(Spread{c.name, urls})
		}
	}
	return m.done()
}

// URLs are the addresses at which other clusters reach this one, this server's first.
func (m *Machine) URLs() []string {
	list := slices.Sorted(maps.Values(m.siblings))
	return slices.Compact(slices.Insert(list, 0, m.url))
}

// Leave stops dialing: the server is shutting down.
func (m *Machine) Leave(now time.Time) []Effect {
	m.now, m.leaving = now, true
	return m.done()
}

// close ends a connection from this side.
func (m *Machine) close(c *conn, e Close) {
	if e.Conn = c.id; e.Reason != sysapi.ClientClosed { // otherwise it need not be logged as an error
		e.Level = slog.LevelError
	}
	m.emit(e)
	m.drop(c)
}

// drop forgets a connection and plans its replacement.
func (m *Machine) drop(c *conn) {
	delete(m.conns, c.id)
	if c.door != nil {
		m.shut(c)
		return
	}
	to := c.to
	if to == nil || !slices.Contains(to.conns, c) {
		return
	}
	// A pool ends as a whole: for a moment no account has a connection, instead of only some.
	first, all := to.conns[0], to.conns
	to.conns = nil
	for _, other := range all {
		if other != c {
			m.close(other, Close{Reason: sysapi.ClientClosed, Log: "Another connection of the pool has ended", Level: slog.LevelDebug})
		}
	}
	lasted := first.up && m.now.Sub(first.since) >= lastsFrom
	to.alone = c.index > 0 && !c.up || to.alone && !lasted
	m.failed(to, lasted)
}

func clip(text string) string {
	if len(text) > textMax {
		return text[:textMax] + "..."
	}
	return text
}

// Known are the addresses of the servers of other clusters, by cluster.
func (m *Machine) Known() map[string][]string {
	known := make(map[string][]string, len(m.clusters))
	for _, c := range m.clusters {
		known[c.name] = c.urls()
	}
	return known
}
