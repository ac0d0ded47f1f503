package client

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/loglevel"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/broker"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Client is one client connection.
type Client struct {
	conn   conn.Conn
	id     uint64
	typ    Type
	host   Host
	speaks Protocol // nil: that of NATS
	start  time.Time
	web    *web // nil unless it came by WebSocket
	ctx    context.Context
	group  *task.Group

	parked    atomic.Bool  // nobody reads; the goroutine that makes it false does
	restAfter atomic.Int64 // ns of quiet before it is parked

	// The reader's.
	cfg        *Config
	parser     *wire.Parser      // nil while the client is parked
	pub        *broker.Publisher // nil until the first message
	seen       *grant            // what pub's notes were made with
	nonce      string
	sawPing    bool
	sawConnect bool
	connected  bool // CONNECT was accepted, or is not needed
	stopped    bool
	late       bool  // its login was refused, which it is told later
	refused    bool  // the last message was not published
	left       bool  // during the TLS handshake, without a word why
	alike      bool  // of a message like the last one nothing is to be decided
	warned     int64 // when the log was told last that it is held back, ns since 1970
	batch      struct {
		now         int64
		msgs, bytes int64
		self        bool // has bytes of its own to flush
		untold      bool // other servers do not know yet what it has subscribed to
		asked       bool // has said more than that the client is alive, messages aside
		requests    bool // has a message with a reply subject
		pulls       bool // has a request to a consumer
	}

	grant   atomic.Pointer[grant] // nil until authenticated
	ready   atomic.Bool           // the first PONG is out: INFO may be pushed
	unasked atomic.Bool           // greeted by rules that want no login: no time is set for one
	barred  atomic.Bool           // see RefusedLogin
	opts    atomic.Pointer[wire.Connect]
	account atomic.Pointer[account.Account]
	addr    atomic.Pointer[string] // host:port of the peer
	inMsgs  atomic.Int64
	inBytes atomic.Int64
	subs    atomic.Int64
	acted   atomic.Int64 // when it last said more than PING or PONG, ns since 1970
	asked   atomic.Int64 // when it last sent a request, as well
	kept    atomic.Bool  // it must not be moved
	held    atomic.Int64 // when it last asked a consumer for messages or unsubscribed, as well

	expiry struct { // see expireAt
		sync.Mutex
		timer *time.Timer
	}

	subsMu    sync.Mutex
	own       sublist.Own
	last      []*sublist.Sub // what there was at the end, for monitoring: some of them, and
	lastCount int64          // how many

	// Under the queue's lock.
	foldedIn, foldedOut conn.Counters      // given to accounts already
	replies             *perm.ReplyTracker // allow_responses
	stalls              int64              // of publishers, by this client's queue
}

// grant is who the client is and what it may do.
type grant struct {
	*authn.Identity
	noEcho  bool
	headers bool
}

// New makes a client of nc. Run serves it.
func New(nc net.Conn, id uint64, typ Type, host Host, group *task.Group, limits *atomic.Pointer[conn.Limits]) *Client {
	c := &Client{id: id, typ: typ, host: host, start: time.Now(), group: group, ctx: group.Context()}
	c.restAfter.Store(int64(restFirst))
	addr := "pipe"
	if a := nc.RemoteAddr(); a != nil {
		addr = a.String()
	}
	c.addr.Store(&addr)
	c.conn.Init(nc, group, c, limits)
	return c
}

// Run serves the client until the connection ends. It is the reader.
func (c *Client) Run(context.Context) {
	c.cfg = c.host.Config()
	switch {
	case c.cfg.Auth.NeedsNonce(): // others would keep memory that they do not need
		growStack()
	case c.speaks != nil:
		growOther()
	}
	c.debug("Client connection created")
	if first, ok := c.greet(); ok {
		c.read(first)
		return
	}
	c.finish()
}

// read reads until the client is idle or has ended.
func (c *Client) read(first []byte) {
	for {
		err := c.conn.ReadLoop(c, first)
		if err == conn.ErrResting {
			if c.rest() {
				return
			}
			first = nil
			continue
		}
		if !conn.Quiet(err) {
			c.conn.Close(sysapi.ReadError)
			c.debug("Client read failed", "error", err)
		}
		c.finish()
		return
	}
}

// finish takes everything of the client down; only who reads may call it, and reads no more.
func (c *Client) finish() {
	if err := c.conn.Finish(); !conn.Quiet(err) {
		c.debug("Closing the socket failed", "error", err)
	}
	c.conn.StopTimer()
	c.expireAt(time.Time{})
	c.debug("Client connection closed: " + c.ClosedFor().String())
	if c.speaks != nil && c.pub != nil {
		c.adopt() // a will needs the current permissions
	}
	if c.speaks != nil && !contain(c, func() { c.speaks.Left(c.ClosedFor()); c.settle() }) {
		c.speaks.Left(c.ClosedFor())
	}
	c.rememberSubs()
	c.dropSubs()
	c.foldCounts()
	c.conn.Unrate()
	if acc := c.account.Load(); acc != nil {
		acc.Leave()
	}
	if c.pub != nil {
		c.pub.FlushAll()
	}
	c.host.Ended(c)
}

// Refuse greets the client only to tell it that it may not stay.
func (c *Client) Refuse(reason sysapi.CloseReason, text string) {
	c.cfg = c.host.Config()
	c.debug("Client connection created")
	c.log(slog.LevelError, text)
	answer := c.lastWords(reason, text)
	if c.speaks == nil {
		answer = append(c.infoLine(false), answer...)
	}
	c.conn.CloseWith(reason, answer)
	c.finish()
}

// Close ends the connection; what waits for the client still goes out.
func (c *Client) Close(reason sysapi.CloseReason) {
	var last []byte
	if c.speaks != nil {
		last = c.speaks.LastWords(reason)
	}
	c.conn.CloseWith(reason, last)
}

// Discard closes a client that nobody serves.
func (c *Client) Discard(reason sysapi.CloseReason) error {
	c.conn.Close(reason)
	return c.conn.Finish()
}

// ClosedFor is the reason the connection ended for, NotClosed while it has not.
func (c *Client) ClosedFor() sysapi.CloseReason { return c.conn.ClosedFor() }

// PassedBy reports whether it has ended as health checks of load balancers do: it came and
// went, and neither said anything nor was sent away. To be called when it has ended.
func (c *Client) PassedBy() bool {
	switch c.ClosedFor() {
	case sysapi.ClientClosed, sysapi.ReadError, sysapi.WriteError:
		return c.opts.Load() == nil
	}
	return c.left
}

// Type tells how the client came in.
func (c *Client) Type() Type { return c.typ }

// ID is the client's number on this server.
func (c *Client) ID() uint64 { return c.id }

// Account the client is bound to, nil before that.
func (c *Client) Account() *account.Account { return c.account.Load() }

// Identity the client has shown, nil before that.
func (c *Client) Identity() *authn.Identity {
	if g := c.grant.Load(); g != nil {
		return g.Identity
	}
	return nil
}

// Label is how the client is named in the log: where it is, and once it has logged in,
// what it says it is and who it is. Before that the line is as nats-server writes it for
// tools that ban addresses.
func (c *Client) Label() string {
	label := fmt.Sprintf("%s - cid:%d", *c.addr.Load(), c.id)
	if c.web != nil {
		label = fmt.Sprintf("%s%s - wid:%d", c.web.through, *c.addr.Load(), c.id)
	}
	o := c.opts.Load()
	if o == nil || c.grant.Load() == nil {
		return label
	}
	return label + program(o) + c.who(o)
}

// program is what a client says of itself, for its label.
func program(o *wire.Connect) string {
	var parts []string
	if o.Version != "" {
		parts = append(parts, "v"+o.Version)
	}
	for _, s := range []string{o.Lang, o.Name} {
		if s != "" {
			parts = append(parts, s)
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf(" - %q", strings.Join(parts, ":"))
}

// who is the account and the user of a client that has logged in, for its label.
func (c *Client) who(o *wire.Connect) string {
	id, acc := c.Identity(), c.account.Load()
	if id == nil || acc == nil {
		return ""
	}
	kind, name := "user", o.User
	switch {
	case o.Nkey != "":
		kind, name = "nkey", o.Nkey
	case id.IsNkey:
		kind, name = "nkey", id.User // the default
	case name == "" && o.Token != "":
		return fmt.Sprintf(" - %q", acc.Name+"/token")
	case name == "":
		name = id.User // of the certificate, or the default
	}
	if name == "" {
		return ""
	}
	return fmt.Sprintf(" - %q", acc.Name+"/"+kind+":"+name)
}

func (c *Client) log(level slog.Level, msg string, args ...any) {
	log := c.host.Log()
	if log.Enabled(c.ctx, level) {
		log.Log(c.ctx, level, c.Label()+" - "+msg, args...)
	}
}

func (c *Client) debug(msg string, args ...any) { c.log(slog.LevelDebug, msg, args...) }

func (c *Client) trace(msg string) { c.log(loglevel.Trace, msg) }

// settle delivers what this client has published so far, before it does
// anything else than publish.
func (c *Client) settle() {
	if c.pub != nil {
		c.pub.Settle()
	}
}

// fail ends the connection with -ERR text, or without a word if it is "".
func (c *Client) fail(reason sysapi.CloseReason, text string) {
	c.stopped = true
	c.settle()
	if text == "" {
		c.Close(reason)
		return
	}
	c.Dismiss(reason, text)
}

// Dismiss ends the connection with -ERR text. Any goroutine may call it.
func (c *Client) Dismiss(reason sysapi.CloseReason, text string) {
	c.conn.CloseWith(reason, c.lastWords(reason, text))
}

// Evict is Dismiss for a client that has done nothing wrong: the log says what it had to go for.
func (c *Client) Evict(reason sysapi.CloseReason, text string) {
	c.log(slog.LevelError, text)
	c.Dismiss(reason, text)
}

// reply appends p to the client's own queue; it goes out when the batch ends.
func (c *Client) reply(p []byte) {
	c.settle()
	if c.conn.Append(p) {
		c.batch.self = true
		if c.cfg.Trace {
			c.traceOut(p)
		}
	}
}

// complain tells the client of a mistake that does not end the connection.
func (c *Client) complain(text string) {
	if c.speaks == nil {
		c.reply(wire.AppendErr(nil, text))
	}
}

var (
	okLine   = []byte("+OK\r\n")
	pingLine = []byte("PING\r\n")
	pongLine = []byte("PONG\r\n")
)

func (c *Client) ok() {
	if c.opts.Load().Verbose {
		if c.batch.untold {
			c.tellBatch()
		}
		c.reply(okLine)
	}
}

// SlowConsumer is told by the queue that the client does not read fast enough.
func (c *Client) SlowConsumer(chunks int, pending int64) {
	lim := c.conn.Limits()
	if chunks > 0 {
		c.log(slog.LevelInfo, fmt.Sprintf("Slow Consumer Detected: WriteDeadline of %v exceeded with %d chunks of %d total bytes.", lim.WriteDeadline, chunks, pending))
	} else {
		c.log(slog.LevelInfo, fmt.Sprintf("Slow Consumer Detected: MaxPending of %d Exceeded", lim.MaxPending))
	}
	if acc := c.account.Load(); acc != nil {
		acc.AddSlow()
	}
	c.host.Slow(c)
}
