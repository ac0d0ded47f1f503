package gateway

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/core/supercluster"
	"dunlin/internal/peer/announce"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/replication"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Conn is one connection to another cluster.
type Conn struct {
	link.Conn
	host *Gateways
	id   supercluster.ConnID
	dial *supercluster.Dial // nil if the other server has dialed
	hash string             // of the cluster that was dialed

	// Only the reader uses these.
	cfg        *Config
	parser     routewire.Parser
	sawConnect bool
	known      bool // it has sent INFO
	unwanted   map[string]bool
	modes      map[string]*mode    // of accounts, on a connection that was dialed
	due        *supercluster.Greet // for hello
	switched   bool                // what comes next is compressed
	replicates bool                // it only carries replication, no interest or messages

	reg    atomic.Pointer[supercluster.Register]
	remote atomic.Pointer[routewire.GatewayInfo] // the other server's first INFO
	mode   atomic.Pointer[string]                // of compression, if there is any
	// newAccounts: there are new accounts to consider for a server that sends everything until told otherwise.
	newAccounts atomic.Bool

	teller   *announce.Teller // of this cluster's interest; on accepted connections
	overflow link.Overflow

	frames atomic.Pointer[replication.Link] // nil if the connection does not replicate
}

// newConn makes a connection of nc.
func (g *Gateways) newConn(nc net.Conn, d *supercluster.Dial) *Conn {
	c := &Conn{host: g, dial: d, modes: make(map[string]*mode)}
	if d != nil {
		c.hash, c.replicates = routewire.Hash(d.Cluster), d.Replication
	}
	c.Open(link.Setup{
		Net: nc, ID: g.server.NextID(), Number: "gid", Name: "Gateway", Kind: forward.Gateway, Owner: c, Group: g.group, Queue: &g.limits,
		Log: g.log, Totals: &g.totals, Config: func() *link.Config { return &g.cfg.Load().Config }, Account: g.server.HeardOf,
		Sink: func(acc *account.Account) sublist.PeerSink { return &Outlet{conn: c, account: acc} },
	})
	c.HoldsBack(true)
	c.teller = c.newTeller()
	return c
}

// run serves the connection until it ends. It is the reader.
func (c *Conn) run(context.Context) {
	c.cfg = c.host.cfg.Load()
	if c.greet() {
		c.Serve(c)
	}
	c.Shut()
	c.teller.Close()
	c.Forget()
	name := ""
	if info := c.remote.Load(); info != nil {
		name = info.ServerName
	}
	c.Farewell(name)
	c.host.ended(c)
	if l := c.frames.Load(); l != nil {
		l.Close()
	}
}

// greet does everything before the first operation. It returns false if the connection has ended.
func (c *Conn) greet() bool {
	c.parser = routewire.Parser{MaxControlLine: link.LineFirst, MaxPayload: 0} // no messages before CONNECT
	var err error
	if c.dial != nil {
		c.parser.MaxControlLine = link.LineInfo
		if c.replicates {
			c.Say(slog.LevelDebug, "Connecting to a server of the cluster "+quoted(c.dial.Cluster)+" to replicate streams")
		} else {
			c.Say(slog.LevelInfo, "Creating outbound gateway connection to "+quoted(c.dial.Cluster))
		}
		cfg, timeout := c.cfg.towards(c.dial.Cluster)
		err = c.SecureDialed(cfg, timeout, c.dial.Addr, c.cfg.Remotes[c.dial.Cluster].URLs)
	} else {
		c.Say(slog.LevelInfo, "Processing inbound gateway connection")
		err = c.SecureAccepted(&c.cfg.Config)
	}
	if err != nil {
		level := slog.LevelError
		if c.dial == nil && conn.PeerLeft(err) {
			level = slog.LevelDebug // usually a health check
		}
		c.Say(level, "TLS gateway handshake error: "+err.Error())
		c.Close(sysapi.TLSHandshakeError)
	}
	c.host.opened(c, err)
	if err != nil {
		return false
	}
	if c.dial == nil {
		c.SetTimer(c.cfg.AuthTimeout, c.expire)
		c.Send(routewire.AppendGatewayInfo(nil, c.host.info()))
	}
	return true
}

// expire is the timer until CONNECT.
func (c *Conn) expire() {
	if c.reg.Load() == nil {
		c.Say(slog.LevelDebug, "Authentication timeout")
		c.End(sysapi.AuthenticationTimeout, wire.TextAuthTimeout)
	}
}

// hello sends CONNECT and INFO, and compresses what follows if both sides agree.
func (c *Conn) hello() {
	m := c.cfg.connect(c.dial)
	m.Name, m.Gateway = c.host.self.ID, c.host.self.Cluster
	info, remote := c.host.info(), c.remote.Load()
	info.PoolSize, info.PoolIdx, info.Compression, info.Replication = 0, 0, "", c.replicates
	if c.due.Pool > 1 {
		info.PoolSize, info.PoolIdx = c.due.Pool, c.due.Index
	}
	mode := link.ModeOff
	if remote.Dunlin != "" {
		mode = link.Agree(c.cfg.Compression, remote.Compression)
	}
	on := mode != link.ModeOff && mode != link.ModeNotSupported
	if on {
		info.Compression = mode
	}
	c.Send(routewire.AppendGatewayInfo(routewire.AppendConnect(nil, m), info))
	if on {
		c.compress(mode)
	}
}

// switchTimeout limits how long writing the data before the compressed stream may take.
const switchTimeout = 5 * time.Second

func (c *Conn) compress(mode string) {
	c.mode.Store(&mode)
	if err := c.Compress(link.LevelOf(mode), switchTimeout); err != nil {
		c.Violation(err.Error())
	}
}

// registered starts what follows a registration.
func (c *Conn) registered() {
	c.WatchAlive(firstPing)
	if c.dial != nil || c.replicates {
		return
	}
	if !c.Group.Go("interest", func(context.Context) { c.introduce() }) {
		c.Close(sysapi.ServerShutdown)
	}
}

// firstPing is the delay of the first PING after the handshake, which measures the round trip.
const firstPing = time.Second

// Consume implements conn.Consumer.
func (c *Conn) Consume(buf []byte) (used, need int, ok bool) {
	c.Begin(time.Now().UnixNano())
	c.cfg = c.host.cfg.Load()
	if c.newAccounts.Swap(false) {
		c.assume()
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
		if c.do(op); c.switched {
			c.switched = false
			return used, 0, false
		}
	}
	c.Settle() // collected messages point into buf
	return used, c.parser.Need, !c.Stopped
}

func (c *Conn) broken(err error, at []byte) {
	if c.dial == nil && !c.sawConnect && err != error(wire.ErrControlLine) {
		c.Intruder()
		return
	}
	c.Broken(err, at)
}

func (c *Conn) do(op routewire.Op) {
	if op == routewire.OpNone {
		return
	}
	if c.dial == nil && !c.sawConnect && op != routewire.OpConnect {
		c.Intruder()
		return
	}
	switch op {
	case routewire.OpPing:
		c.Settle()
		c.Reply([]byte("PONG\r\n"))
	case routewire.OpPong:
		c.Settle()
		rtt, expected := c.Ponged(c.Now())
		if m := c.mode.Load(); expected && m != nil && *m == link.ModeAuto {
			c.SetLevel(link.AutoLevel(rtt, c.cfg.Thresholds))
		}
	case routewire.OpInfo:
		c.Settle()
		c.info(c.parser.Arg)
	case routewire.OpConnect:
		c.connected(c.parser.Arg)
	case routewire.OpErr:
		c.Say(slog.LevelError, "Gateway Error '"+string(c.parser.Arg)+"'")
		c.Fail(sysapi.ParseError, "")
	case routewire.OpMsg, routewire.OpInterest, routewire.OpNoInterest, routewire.OpAccount, routewire.OpNoAccount:
		c.inAccount(op)
	case routewire.OpUnfit:
		c.Unfit("an incoming message", c.parser.Msg.Subject)
	default: // nothing to do
	}
}

// inAccount handles the operations that name an account.
func (c *Conn) inAccount(op routewire.Op) {
	if !c.known {
		c.Violation("Messages or interest before INFO")
		return
	}
	if c.replicates {
		if op == routewire.OpMsg {
			c.frame()
		}
		return
	}
	in := c.Named(c.parser.Account)
	switch {
	case op == routewire.OpMsg:
		c.message(in)
	case c.dial == nil:
		c.Violation("Interest on a connection for messages")
	case in == nil:
	case op == routewire.OpInterest, op == routewire.OpNoInterest:
		c.interest(in, op == routewire.OpInterest)
	default:
		c.assumed(in, op == routewire.OpAccount)
	}
}

// frame passes on what the other server has sent for replication.
func (c *Conn) frame() {
	l, m := c.frames.Load(), &c.parser.Msg
	if l == nil {
		return // this server has stopped replicating
	}
	if err := l.Receive(string(m.Subject), m.Body); err != nil {
		c.Violation("Replication: " + err.Error())
	}
}

// message delivers one message in this cluster.
func (c *Conn) message(in *link.Account) {
	m := &c.parser.Msg
	c.Received(m)
	if in == nil || in.Unknown() { // while an account loads, its messages are forwarded to the servers that want them
		c.unknownAccount(string(c.parser.Account))
		return
	}
	if c.dial != nil {
		return // the connection is for interest
	}
	c.Publish(in, m, c.parser.Queues, c.parser.Alone)
}

// unwantedMax limits how many unknown accounts are remembered.
const unwantedMax = 100

// unknownAccount tells the other server once that nothing of an account is wanted here.
func (c *Conn) unknownAccount(name string) {
	if c.unwanted[name] || len(c.unwanted) >= unwantedMax {
		return
	}
	if c.unwanted == nil {
		c.unwanted = make(map[string]bool)
	}
	c.unwanted[name] = true
	c.Reply(routewire.AppendNoAccount(nil, name))
}

// connected handles CONNECT.
func (c *Conn) connected(arg []byte) {
	m, err := routewire.ParseConnect(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	if c.dial != nil || c.sawConnect {
		return // has no meaning here
	}
	if m.Gateway != "" && !c.Trusted(m.User, m.Pass) {
		c.Stopped = true
		return
	}
	c.sawConnect = true
	c.parser.MaxControlLine = link.LineInfo
	c.host.event(c, func(s *supercluster.Machine, now time.Time) []supercluster.Effect {
		return s.Connect(now, c.id, m.Gateway)
	})
	c.Stopped = c.Stopped || c.ClosedFor() != sysapi.NotClosed
}

// info handles INFO.
func (c *Conn) info(arg []byte) {
	info, err := routewire.ParseGatewayInfo(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	switch {
	case c.known && c.dial != nil && info.Command != 0:
		c.command(info)
		return
	case !c.known:
		c.known = true
		c.ReadWide(true)
		c.parser.MaxControlLine, c.parser.MaxPayload = c.cfg.MaxLine, c.cfg.MaxPayload
		c.remote.Store(info)
		if c.replicates = c.replicates || c.dial == nil && info.Replication; c.replicates {
			c.parser.Own = true
			c.Untraced()
		}
		if c.dial == nil && info.Compression != "" {
			c.Decompress()
			c.switched = true
			c.Send(routewire.AppendGatewayInfo(nil, &routewire.GatewayInfo{Gateway: c.host.self.Cluster, Command: routewire.CmdCompress}))
			c.compress(info.Compression)
		}
	}
	c.host.event(c, func(s *supercluster.Machine, now time.Time) []supercluster.Effect {
		return s.Info(now, c.id, supercluster.Info{
			ID: info.ServerID, Name: info.ServerName, Gateway: info.Gateway, URLs: info.URLs, Pool: info.PoolSize,
			Dunlin: info.Dunlin != "", Replicates: info.Replicates, Replication: info.Replication,
		})
	})
	if c.due != nil && c.reg.Load() == nil {
		c.hello()
		c.host.event(c, func(s *supercluster.Machine, now time.Time) []supercluster.Effect { return s.Greeted(now, c.id) })
	}
	c.Stopped = c.Stopped || c.ClosedFor() != sysapi.NotClosed
	if c.dial != nil && !c.replicates && !c.Stopped && !info.InterestOnly {
		c.assume()
	}
}

// interest adds or removes interest of the other cluster.
func (c *Conn) interest(in *link.Account, wants bool) {
	p := &c.parser
	if !subject.Wellformed(p.Subject) {
		if wants {
			c.Reply(wire.AppendErr(nil, "Invalid Subscription"))
		}
		return
	}
	if mode := c.modes[in.Name]; mode != nil && len(p.Queue) == 0 && !mode.heed(p.Subject, wants) {
		return
	}
	if wants {
		in.Demand()
	}
	c.Wants(in, nil, p.Subject, p.Queue, 1, wants)
}
