package mesh

import (
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"dunlin/internal/proto/sysapi"
)

// Mesh is the membership of one server. One goroutine at a time may use it. All lists are in the order of
// arrival, so that the same events cause the same effects.
type Mesh struct {
	self Self
	opts Options

	cluster  string // the name in force
	anchored bool   // it was taken from a server that has it by configuration
	lameDuck bool

	now      time.Time // of the call that is being served
	rnd      *rand.Rand
	lastConn ConnID

	conns   map[ConnID]*conn
	pending []*conn // those that are not registered
	servers []*server
	byID    map[string]*server
	targets []*target
	byAddr  map[string]*target

	told       ClientURLs // the list that clients have received
	toldLeaves []string   // the list that leaf nodes have received
	changes    int        // how often this server's own announcements have changed
	out        []Effect
}

// conn is one connection, from the decision to dial it, or its arrival, until it ends.
type conn struct {
	id     ConnID
	dialed bool // by this side
	since  time.Time

	addr   string  // dialed
	target *target // dialed to find out which server is there
	server string  // its id: expected, then known
	slot   Slot
	gossip int // mode to announce, if this side dialed

	connected  bool // CONNECT was accepted or sent
	greeted    bool // this side has dialed and sent INFO
	replicates bool // this side has announced that it does
	changes    int  // the value of Mesh.changes at the last announcement
	registered bool
	unwanted   bool // the other side has no connection of its own for the account
	info       Info
}

// New returns the state of a server that knows no other servers. Call Tick to dial the configured routes.
func New(self Self, opts Options) *Mesh {
	m := &Mesh{
		self: self, cluster: self.Cluster,
		rnd:    rand.New(rand.NewPCG(self.Seed, 1)),
		conns:  map[ConnID]*conn{},
		byID:   map[string]*server{},
		byAddr: map[string]*target{},
	}
	m.opts = opts.clone()
	for _, addr := range m.opts.Routes {
		m.addExplicit(addr, time.Time{})
	}
	return m
}

// ClientURLsByServer returns the addresses at which clients reach the other servers, by server id. Servers that accept
// no new clients are left out.
func (m *Mesh) ClientURLsByServer() map[string][]string {
	urls := make(map[string][]string, len(m.servers))
	for _, s := range m.servers {
		if !s.leaving && len(s.urls) > 0 {
			urls[s.peer.ID] = slices.Clone(s.urls)
		}
	}
	return urls
}

// Named is how many servers the configured routes lead to, including this one. Connected servers that share no
// streams do not count: nats-server, and servers without JetStream.
func (m *Mesh) Named() int {
	count := 1
	for _, t := range m.targets {
		if s := m.byID[t.peer]; s != nil && (s.peer.Dunlin == "" || s.coreOnly) {
			continue
		}
		if t.explicit && !t.self && !slices.Contains(m.opts.Addresses, t.addr) {
			count++
		}
	}
	return count
}

// Next is when Tick has something to do; false if nothing is planned.
func (m *Mesh) Next() (time.Time, bool) {
	var first time.Time
	found := false
	consider := func(p plan) {
		if p.set && (!found || p.at.Before(first)) {
			first, found = p.at, true
		}
	}
	for _, c := range m.pending {
		consider(plan{c.since.Add(handshakeMax), true})
	}
	if m.lameDuck {
		return first, found
	}
	for _, t := range m.targets {
		consider(t.next)
	}
	for _, s := range m.servers {
		consider(s.introduce)
		for _, o := range s.openings {
			consider(o.next)
		}
	}
	return first, found
}

// Tick does what is due at this time.
func (m *Mesh) Tick(now time.Time) []Effect {
	m.now = now
	for _, c := range slices.Clone(m.pending) {
		if now.Sub(c.since) >= handshakeMax && m.conns[c.id] == c {
			m.close(c, sysapi.StaleConnection, "", slog.LevelInfo, "Route handshake took longer than "+handshakeMax.String())
		}
	}
	if m.lameDuck {
		return m.done()
	}
	for _, t := range slices.Clone(m.targets) {
		if t.next.due(now) {
			m.try(t)
		}
	}
	for _, s := range m.servers {
		for _, o := range s.openings {
			if o.next.due(now) {
				m.open(s, o)
			}
		}
		if s.introduce.due(now) {
			m.introduceLate(s)
		}
	}
	return m.done()
}

// plan is a time that need not be set.
type plan struct {
	at  time.Time
	set bool
}

func (p plan) due(now time.Time) bool { return p.set && !p.at.After(now) }

// in is a plan for d from now, plus a jitter that keeps servers that lost the same connection from colliding
// again.
func (m *Mesh) in(d time.Duration) plan {
	return plan{m.now.Add(d + time.Duration(m.rnd.Int64N(int64(jitterMax)))), true}
}

func (m *Mesh) emit(e Effect) { m.out = append(m.out, e) }

func (m *Mesh) log(c ConnID, level slog.Level, text string) {
	m.emit(Log{Conn: c, Level: level, Text: text})
}

// done ends a call: it adds news for clients and returns the effects.
func (m *Mesh) done() []Effect {
	m.tellClients()
	out := m.out
	m.out = nil
	return out
}

func (m *Mesh) newConn(dialed bool) *conn {
	m.lastConn++
	c := &conn{id: m.lastConn, dialed: dialed, since: m.now}
	m.conns[c.id] = c
	m.pending = append(m.pending, c)
	return c
}

// close ends a connection from this side.
func (m *Mesh) close(c *conn, reason sysapi.CloseReason, err string, level slog.Level, text string) {
	m.emit(Close{Conn: c.id, Reason: reason, Err: err, Level: level, Log: text})
	m.drop(c)
}

// drop forgets a connection and plans its replacement.
func (m *Mesh) drop(c *conn) {
	delete(m.conns, c.id)
	m.pending = remove(m.pending, c)
	if c.registered {
		m.lost(c)
	}
	if t := c.target; t != nil && t.dialing == c.id {
		t.dialing = 0
		m.failed(t)
	}
	if s := m.byID[c.server]; s != nil {
		if o := s.opening(c.slot); o != nil && o.dialing == c.id {
			o.dialing = 0
			o.fails++
			most := retryMax
			if o.refused { // the server will announce any change, or is restarted
				most = retryLearnt
			}
			o.next = m.in(backoff(retryEvery, o.fails, o.refused || m.opts.ConnectBackoff, most))
		}
	}
}

// remove takes one element out and keeps the order.
func remove[T comparable](list []T, x T) []T {
	if i := slices.Index(list, x); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// AccountIndex is the pool connection of an account: 32-bit FNV-1a of its name
// modulo the size of the pool, as in nats-server.
func AccountIndex(account string, pool int) int {
	if pool < 2 {
		return 0
	}
	h := fnv.New32a()
	h.Write([]byte(account))
	return int(h.Sum32() % uint32(pool))
}
