package route

import (
	"context"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/mesh"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/announce"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/replication"
	"dunlin/internal/proto/routewire"
)

// Conn is one connection to another server.
type Conn struct {
	link.Conn
	host   Host
	config *atomic.Pointer[Config]
	dial   *mesh.Dial // nil if the other server has dialed
	url    *url.URL   // the URL that was dialed, if it is configured
	nonce  string

	// Only the reader uses these.
	cfg         *Config
	parser      routewire.Parser
	stage       stage
	sawConnect  bool
	confirmed   bool // the other side keeps it
	unknown     map[string]bool
	peer        *Peer
	peerHeaders bool // set before it is registered
	peerLeaves  bool // it understands where messages of leaf nodes come from; set before it is registered
	own         bool // the connection belongs to one account; set before it is registered
	replicates  bool // it only carries replication, no interest or messages; set before it is registered

	// Both are nil unless the other server is too old to tell the origins of interest apart.
	heardOrigins heardOrigins
	toldWeights  toldWeights

	remote    atomic.Pointer[routewire.Info] // the other server's last INFO
	wanted    atomic.Pointer[perm.Set]       // what the other server imports; nil = all
	reg       atomic.Pointer[mesh.Register]
	toldHello atomic.Bool // CONNECT has been sent
	welcome   atomic.Bool // the other side has sent valid credentials
	shown     atomic.Pointer[routewire.Connect]
	revised   atomic.Bool // the permissions have changed
	heardAll  atomic.Bool // on an account's own connection: all interest of the other server has arrived
	mode      atomic.Pointer[string]
	firstMode string            // the configured mode when the connection began
	leaving   map[string]uint32 // accounts that this pool connection stops carrying, each with the PONG that confirms it; under Peer.mu

	*traffic            // nil until the other server has logged in
	reading  sync.Mutex // held while the reader may change answers; others only try to take it
	silence  silence
	overflow link.Overflow

	teller *announce.Teller
	frames atomic.Pointer[replication.Link] // nil if the connection does not replicate

	pongMu   sync.Mutex
	toldAll  bool // and the pool no longer announces the account, if it was moved here
	owesPong bool // answer a PING when toldAll is set
}

// New returns a route over nc. dial is nil for an accepted connection; at is the configured URL that was dialed, if
// any. Run serves the route.
func New(nc net.Conn, id uint64, dial *mesh.Dial, at *url.URL, host Host, group *task.Group, limits *atomic.Pointer[conn.Limits], config *atomic.Pointer[Config]) *Conn {
	c := &Conn{host: host, config: config, dial: dial, url: at}
	c.Open(link.Setup{
		Net: nc, ID: id, Number: "rid", Name: "Router", Kind: forward.Route, Owner: c, Group: group, Queue: limits,
		Log: host.Log(), Totals: host.Totals(), Config: func() *link.Config { return &config.Load().Config }, Account: host.Account,
		Sink: func(acc *account.Account) sublist.PeerSink {
			l := c.peer.link(acc.Name)
			l.owner.Store(acc)
			return l
		},
	})
	c.teller, c.silence.c = c.newTeller(), c
	c.HoldsBack(true)
	return c
}

// Run serves the route until the connection ends. It is the reader.
func (c *Conn) Run(context.Context) {
	c.cfg = c.config.Load()
	c.firstMode = c.cfg.Compression
	if c.greet() {
		c.Serve(c)
	}
	if c.peer != nil {
		c.peer.forget(c)
	}
	c.Shut()
	c.teardown()
}

// teardown removes everything that belongs to the route after reading has ended.
func (c *Conn) teardown() {
	c.teller.Close()
	if l := c.frames.Load(); l != nil {
		l.Close()
	}
	if r := c.reg.Load(); r != nil && c.peer != nil {
		c.peer.leave(c, r.Slot)
	}
	c.forgetInterest()
	name := ""
	if info := c.remote.Load(); info != nil {
		name = info.ServerName
	}
	c.Farewell(name)
	c.host.Ended(c)
	if c.peer != nil {
		c.host.Peers().release(c.peer)
	}
}

// Dialed is the effect that caused the connection, nil if it was accepted.
func (c *Conn) Dialed() *mesh.Dial { return c.dial }

// Registration is the mesh's decision about the connection, nil before that.
func (c *Conn) Registration() *mesh.Register { return c.reg.Load() }

// Feed passes the frames that arrive to l. It is called before Register.
func (c *Conn) Feed(l *replication.Link) { c.frames.Store(l) }

// Remote is the other server's INFO, nil before that.
func (c *Conn) Remote() *routewire.Info { return c.remote.Load() }

// overrunStep is how long the other server may read nothing while its queue is over the limit.
const overrunStep = 2 * time.Second

// Overrun blocks the caller until the queue is within its limit again. It waits for as long as the other server reads
// something, and closes the route when it does not. Otherwise the queue would grow without end, or a publisher would
// wait for ever.
func (c *Conn) Overrun() {
	most := c.Limits().MaxPending
	for {
		if _, pending := c.Out(); pending <= most || c.Ended() {
			return
		}
		before := c.Written()
		c.Flush()
		ctx, cancel := context.WithTimeout(c.Ctx, overrunStep)
		c.WaitDrained(ctx, most/4*3)
		cancel()
		if _, pending := c.Out(); pending > most && c.Written() == before {
			c.CutOff()
			return
		}
	}
}
