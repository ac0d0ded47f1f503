package leafnode

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/announce"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Conn is a connection between a leaf node and its hub. This server may be either of them.
type Conn struct {
	link.Conn
	nodes  *Nodes
	remote *Remote // the dialled hub; nil if the other side has dialled
	web    bool    // it is a WebSocket connection

	// Used only by the reader.
	cfg      *Config
	parser   routewire.Parser
	entrance entrance
	known    bool       // one side has accepted the other
	turned   bool       // the login is refused, but the other side has not been told yet
	nonce    string     // in this side's INFO
	switched bool       // everything after the current operation is compressed
	told     *addresses // addresses of the hub's servers from INFO
	in       *link.Account
	looped   *time.Timer // closes the connection if it is part of a loop; otherwise nil
	until    *time.Timer // closes the connection when the login expires; nil if it does not

	// Used only by the reader of a dialled connection.
	dialer    *dialer
	at        *url.URL
	targets   *targets
	info      *routewire.LeafInfo // the hub's first INFO
	presented bool                // CONNECT has been sent

	counted  bool                        // included in the account's number of leaf nodes
	places   int64                       // see room
	overfull bool                        // and that has been logged
	ways     ways                        // for responses to other clusters of the hub
	isolated bool                        // the other side is not told about subscriptions of leaf nodes
	ponged   int64                       // when the last PONG was sent, in ns since 1970
	charged  struct{ msgs, bytes int64 } // traffic that counts towards rate limits: see EndBatch

	// Set before the connection is registered. The first two are only set for a leaf node.
	user    *authn.Identity
	request *authn.Request
	account *account.Account
	teller  *announce.Teller
	site    string // the name of this side: see logCopy

	peer     atomic.Pointer[peer]   // nil until it is known
	mode     atomic.Pointer[string] // of compression; nil before it is negotiated
	asked    atomic.Pointer[string] // the mode that this side has proposed
	denied   atomic.Bool            // the hub or this server has refused the connection
	barred   atomic.Bool            // for a reason that is unlikely to change soon
	reason   atomic.Pointer[string] // the reason for monitoring; nil if it is just the close reason
	rights   atomic.Pointer[rights]
	replies  *perm.ReplyTracker // used with the queue's lock, like answers; nil unless responses need permission
	answers  *perm.ReplyTracker // to requests from the other side
	overflow link.Overflow
	unstored atomic.Bool // an MQTT message could not be sent to the only side with streams, and that has been logged
	tooLarge atomic.Bool // a message was too large to be sent, and that has been logged
}

// peer is the other side's description of itself.
type peer struct {
	id, name string
	cluster  string
	account  string // on the other side
	headers  bool
	traces   bool
	streams  bool
	domain   string
	version  string
	// payloadMax is the maximum size of messages to the dialled server, or 0 if it is not known.
	payloadMax int
}

// replacedBy reports whether next is the same leaf node. A server may connect several of its accounts to one account of
// the hub, and nats-server before 2.10 does not say which one a connection is for.
func (p *peer) replacedBy(next *peer) bool {
	return next.account != "" && p.id == next.id && p.account == next.account
}

// newConn creates a connection for nc. web is nil without WebSocket, remote is nil if nc was accepted.
func (n *Nodes) newConn(nc net.Conn, web *conn.WebSocket, remote *Remote) *Conn {
	c := &Conn{nodes: n, remote: remote, cfg: n.cfg.Load()}
	c.entrance.conn = c
	number, config := "lid", func() *link.Config { return &n.cfg.Load().Config }
	if web != nil {
		c.web, number = true, "lid_ws"
		if remote == nil {
			config = func() *link.Config { return &n.cfg.Load().Web }
		}
	}
	kind := forward.Leaf
	if remote != nil && !remote.Hub {
		kind = forward.Hub
	}
	c.Open(link.Setup{
		Net: nc, ID: n.server.NextID(), Number: number, Name: "Leafnode", Kind: kind, Owner: c, Group: n.group, Queue: &n.limits,
		Log: n.log, Totals: &n.totals, Config: config,
		Account: func(string) *account.Account { return c.account },
		Asked:   c.await,
		Mapped:  c.entrance.mayMap,
		Narrow:  c.entrance.narrow,
		Sink:    func(*account.Account) sublist.PeerSink { return &outlet{c} },
	})
	if web != nil {
		c.Use(web)
		if remote != nil {
			c.Trust(c.cfg.MaxPayload) // INFO may arrive together with all subscriptions of the hub
		}
	}
	c.HoldsBack(true)
	c.parser = routewire.Parser{MaxControlLine: link.LineFirst, MaxPayload: 0, Own: true, Leaf: true} // no messages before CONNECT
	return c
}

// end removes everything that belongs to the connection once reading has ended.
func (c *Conn) end() {
	if c.teller != nil {
		c.Forget() // Shut can take a second, and other servers see a loop until the peer's interest is gone
	}
	c.Shut()
	c.Unrate()
	for _, t := range []*time.Timer{c.looped, c.until} {
		if t != nil {
			t.Stop()
		}
	}
	name := ""
	if p := c.peer.Load(); p != nil {
		name = p.name
	}
	if c.teller != nil {
		c.teller.Close()
		c.ways.close(c.account)
		c.nodes.left(c)
		c.fold()
		c.nodes.server.LeafLeft(c)
	}
	if c.counted {
		c.account.Leaves.Joined.Add(-1)
	}
	c.Farewell(name)
	c.nodes.ended(c)
}

// pingAgain is the interval between an unanswered PING and the next, unless a few round trips take longer. A dead
// connection is thus noticed within seconds.
const pingAgain = 2 * time.Second

// Pings implements conn.Owner.
func (c *Conn) Pings() conn.Pings {
	p := c.Conn.Pings()
	if !c.nodes.cfg.Load().PatientPings {
		p.Again = max(pingAgain, 4*c.RTT())
	}
	return p
}

// why returns the reason for the end of the connection.
func (c *Conn) why() string {
	if text := c.reason.Load(); text != nil {
		return *text
	}
	return c.ClosedFor().String()
}

// separation describes what happens to JetStream requests if both sides have JetStream.
func separation(own, other string) string {
	if other == "" || other == own {
		return "Both sides have streams, and requests to them stay on their side. To reach the others, give each jetstream block its own domain"
	}
	return fmt.Sprintf("Both sides have streams, and requests to them stay on their side. Clients reach the others as domain %q", other)
}

// fold adds the connection's traffic to that of the account's former connections.
func (c *Conn) fold() {
	out, _ := c.Out()
	in, inBytes := c.In()
	c.account.Leaves.Past.Add(in, inBytes, out.Msgs, out.Bytes)
}

// BelongsTo returns the local account.
func (c *Conn) BelongsTo() *account.Account { return c.account }

// firstPing is soon after the handshake, to measure the round trip.
const firstPing = time.Second

// accepted starts normal operation after the handshake.
func (c *Conn) accepted(p *peer, r *rights) {
	r.separate(c.cfg, c.account.Name, c.Kind, p.streams)
	c.site = cmp.Or(c.nodes.server.Cluster(), c.cfg.Info.ServerName)
	c.peer.Store(p)
	c.rights.Store(r)
	if r.replies != nil {
		c.Lock()
		c.replies = perm.NewReplyTracker(r.replies)
		c.Unlock()
	}
	if r.answers != nil {
		c.Lock()
		c.answers = perm.NewReplyTracker(r.answers)
		c.Unlock()
	}
	if c.Kind == forward.Leaf {
		c.Own, c.Cluster = c.account.Leaves.Join(p.cluster), p.cluster
	}
	c.teller = c.newTeller()
	c.Only(c.account.Name)
	c.in = c.Named(nil)
	c.in.Remap(c.cfg.Info.Cluster)
	if c.Kind == forward.Leaf {
		c.in.FromLeaf([]byte(p.cluster))
	}
	c.known = true
	c.Trust(max(c.payloadMax(), batchMax))
	c.ReadWide(true)
	c.parser.MaxControlLine, c.parser.MaxPayload = c.cfg.MaxLine, c.payloadMax()
	// Requests are also kept apart if a cluster only might have streams, but that is not worth a line in the log.
	if r.streams && c.cfg.Info.JetStream && (c.info == nil || c.info.JetStream) {
		c.Say(slog.LevelInfo, separation(c.cfg.Info.Domain, p.domain))
	}
	c.nodes.joined(c)
	if c.dialer != nil {
		c.dialer.state.Store(&DialState{Up: true, Since: time.Now()})
	}
	c.nodes.server.LeafJoined(c)
	c.WatchAlive(firstPing)
}

// Consume implements conn.Consumer.
func (c *Conn) Consume(buf []byte) (used, need int, ok bool) {
	c.Begin(time.Now().UnixNano())
	if cfg := c.nodes.cfg.Load(); cfg != c.cfg {
		c.cfg, c.places = cfg, 0
	}
	if c.known {
		c.parser.MaxPayload = c.payloadMax()
	}
	if c.cfg.Trace {
		c.Trace("<<-", buf)
	}
	for used < len(buf) && !c.Stopped {
		op, n, err := c.parser.Next(buf[used:])
		if err != nil {
			c.broken(err, buf[used:])
			break
		}
		if n == 0 {
			break
		}
		used += n
		c.do(op)
		if c.switched {
			c.switched = false
			return used, 0, false // the rest is compressed
		}
	}
	c.Settle() // collected messages refer to buf
	if c.turned {
		return len(buf), 0, true // until the other side has been told, or disconnects
	}
	return used, c.parser.Need, !c.Stopped
}

func (c *Conn) broken(err error, at []byte) {
	if c.remote == nil && !c.known && err != error(wire.ErrControlLine) {
		c.Intruder()
		return
	}
	c.Broken(err, at)
}

func (c *Conn) do(op routewire.Op) {
	switch {
	case op == routewire.OpNone || op == routewire.OpOK:
	case op == routewire.OpPing:
		c.Settle()
		c.Reply(pongLine)
		c.ponged = c.Now()
	case op == routewire.OpPong:
		c.Settle()
		c.pong()
	case op == routewire.OpErr:
		c.refused(string(c.parser.Arg))
	case op == routewire.OpInfo && c.remote != nil:
		c.heard(c.parser.Arg)
	case op == routewire.OpInfo && !c.known && c.mode.Load() == nil:
		c.negotiated(c.parser.Arg)
	case op == routewire.OpInfo:
	case op == routewire.OpConnect && c.remote == nil && !c.known:
		c.connected(c.parser.Arg)
	case !c.known:
		c.Intruder()
	case op == routewire.OpMsg:
		c.entrance.message()
	case op == routewire.OpUnfit:
		c.Unfit("an incoming message", c.parser.Msg.Subject)
	case op == routewire.OpInterest, op == routewire.OpNoInterest:
		c.entrance.interest(op == routewire.OpInterest)
	default:
		c.Say(slog.LevelError, "Operation that leaf nodes do not have")
		c.Fail(sysapi.ProtocolViolation, "Unknown Protocol Operation")
	}
}

// Description describes a connection for monitoring.
type Description struct {
	ID, Name, Cluster string // of the other side
	Dialed            bool
	Leaf              bool   // the other side is the leaf node
	Account           string // here
	LastActivity      time.Time
	RTT               time.Duration
	Pending           int64
	In, Out           conn.Counters
	Dropped           int64 // messages that did not fit into the queue
	Compression       string
	WebSocket         bool
	User, Version     string // of a leaf node that has logged in
	Start             time.Time
}

// Describe describes a registered connection.
func (c *Conn) Describe() Description {
	p := c.peer.Load()
	d := Description{
		ID: p.id, Name: p.name, Cluster: p.cluster, Dialed: c.remote != nil, Leaf: c.Kind == forward.Leaf, Account: c.account.Name,
		LastActivity: c.LastActivity(), RTT: c.RTT(), Dropped: c.overflow.Dropped(), Compression: c.ModeOf(c.agreed()), Start: c.Start, Version: p.version, WebSocket: c.web,
	}
	if c.user != nil {
		d.User = c.user.User
	}
	d.Out, d.Pending = c.Conn.Out()
	d.In.Msgs, d.In.Bytes = c.In()
	return d
}
