package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Config is the configuration of all connections to other servers. It is immutable; a reload replaces it as a
// whole.
type Config struct {
	Door        *authn.Link   // who may connect
	AuthTimeout time.Duration // until CONNECT
	// User and Password are sent to servers whose URL contains no credentials; "" = none.
	User, Password string

	TLS         *tls.Config // of the accepting side; nil = no TLS
	ClientTLS   *tls.Config // of the dialing side
	TLSTimeout  time.Duration
	PinnedCerts tlsconf.Pins

	PingInterval time.Duration
	MaxPingsOut  int
	MaxPayload   int
	// MaxLine limits the length of a line from a server after the handshake, in bytes. A longer one ends the
	// connection, and the next connection as well, since the other server announces the same interest again.
	MaxLine int
	// MaxConnectLine lets a leaf node, whose CONNECT may contain a JWT, send more than LineFirst before it has logged in.
	MaxConnectLine int

	conn.Tracing
}

// Totals count events, and the traffic of closed connections.
type Totals struct {
	InMsgs, InBytes, OutMsgs, OutBytes atomic.Int64
	Slow, Stale                        atomic.Int64
}

// Setup is what a connection is created from.
type Setup struct {
	Net    net.Conn
	ID     uint64
	Number string // what the log calls the ID: "rid"
	Name   string // what the log calls the connection: "Router"
	Kind   forward.Kind
	Owner  conn.Owner
	Group  *task.Group
	Queue  *atomic.Pointer[conn.Limits] // limits of its queue
	Log    *slog.Logger
	Totals *Totals
	// Config in force. Announcing interest depends on it, so a reload stores it before interest is announced
	// again.
	Config func() *Config
	// Account returns an account by name, marked as Gone if the configuration does not have it; nil if there
	// are too many of those.
	Account func(name string) *account.Account
	// Own is the interest of the leaf nodes at the other end, which is not announced to them; nil if there is none.
	Own *interest.Source
	// Cluster is the cluster of these leaf nodes.
	Cluster string
	// Asked, unless nil, receives the whole reply subject of a request from a cluster other than that of the other
	// server.
	Asked func(reply []byte)
	// Mapped, unless nil, reports whether a message may be published after the account's mappings have changed its
	// subject.
	Mapped func(from, to []byte) bool
	// Narrow, unless nil, returns the counter for the interest of a leaf node or hub, given that of an account.
	Narrow func(sublist.Counter) sublist.Counter
	// Sink returns the sink for the other server's interest in an account.
	Sink func(acc *account.Account) sublist.PeerSink
}

// Conn is one connection to another server.
type Conn struct {
	conn.Conn
	Setup
	Start time.Time
	Ctx   context.Context
	addr  string // host:port of the other end

	// Stopped means that nothing more is to be read. It belongs to the reader.
	Stopped bool

	accounts map[string]*Account
	last     *Account // of the previous operation
	only     bool     // last is the only one there is: see Only
	active   []*Account
	dirty    []*Account // with interest that has not been applied
	seen     []byte     // subject of a consumer's message
	batch    struct {
		now         int64
		msgs, bytes int64
		self        bool // has bytes of its own to flush
	}
	mu      sync.Mutex // guards the set of accounts and origins, which monitoring reads
	inMsgs  atomic.Int64
	inBytes atomic.Int64

	untraced    atomic.Bool
	unfitLogged atomic.Int64 // when Unfit last logged, in Unix nanoseconds
	pongs       *pongs
}

// Open makes c ready for use.
func (c *Conn) Open(s Setup) {
	c.Setup, c.Start, c.Ctx, c.accounts = s, time.Now(), s.Group.Context(), make(map[string]*Account)
	c.addr, c.pongs = "pipe", new(pongs)
	if a := s.Net.RemoteAddr(); a != nil {
		c.addr = a.String()
	}
	c.Init(s.Net, s.Group, s.Owner, s.Queue)
	c.Tap(c.traceWritten)
}

// Serve reads for r until the connection ends.
func (c *Conn) Serve(r conn.Consumer) {
	if err := c.ReadLoop(reader{r, c}, nil); !conn.Quiet(err) {
		reason := sysapi.ReadError
		if errors.Is(err, conn.ErrCorrupt) {
			reason = sysapi.ProtocolViolation
			c.Say(slog.LevelError, err.Error())
		}
		c.Close(reason)
		c.Say(slog.LevelDebug, "Reading failed", "error", err)
	}
}

// Shut closes the socket after reading has ended.
func (c *Conn) Shut() {
	if err := c.Finish(); !conn.Quiet(err) {
		c.Say(slog.LevelDebug, "Closing the socket failed", "error", err)
	}
	c.StopTimer()
}

// Address is host:port of the other end.
func (c *Conn) Address() string { return c.addr }

// Label is how the connection is named in the log.
func (c *Conn) Label() string { return fmt.Sprintf("%s - %s:%d", c.addr, c.Number, c.ID) }

// Say logs a line about the connection.
func (c *Conn) Say(level slog.Level, msg string, args ...any) {
	if log := c.Log; log.Enabled(c.Ctx, level) {
		log.Log(c.Ctx, level, c.Label()+" - "+msg, args...)
	}
}

// Fail ends the connection, after -ERR text unless that is "". Only the reader may call it.
func (c *Conn) Fail(reason sysapi.CloseReason, text string) {
	c.Stopped = true
	c.Settle()
	c.End(reason, text)
}

// Violation logs msg and ends a connection whose other end has broken the protocol. Only the reader may call it.
func (c *Conn) Violation(msg string) {
	c.Say(slog.LevelError, msg)
	c.Fail(sysapi.ProtocolViolation, "")
}

// Broken ends a connection whose input cannot be parsed. Only the reader may call it.
func (c *Conn) Broken(err error, at []byte) {
	c.Settle()
	c.Say(slog.LevelError, fmt.Sprintf("%s parser ERROR: %v, at %.64q", c.Name, err, at))
	var we *wire.Error
	if !errors.As(err, &we) {
		c.Fail(sysapi.ParseError, "")
		return
	}
	reason := sysapi.ProtocolViolation
	switch we {
	case wire.ErrControlLine:
		reason = sysapi.MaxControlLineExceeded
	case wire.ErrMaxPayload:
		reason = sysapi.MaxPayloadExceeded
	}
	c.Fail(reason, we.Text)
}

// End closes the connection, after -ERR text unless that is "".
func (c *Conn) End(reason sysapi.CloseReason, text string) {
	if text == "" {
		c.CloseWith(reason, nil)
		return
	}
	c.CloseWith(reason, wire.AppendErr(nil, text))
}

// Reply appends p to the queue. It is sent when the batch ends. Only the reader may call it.
func (c *Conn) Reply(p []byte) {
	c.Append(p)
	c.batch.self = true
}

// Farewell logs the end of the connection, with the name of the other server if it is known, and adds its
// traffic to the totals.
func (c *Conn) Farewell(remote string) {
	text := c.Name + " connection closed: " + c.ClosedFor().String()
	if remote != "" {
		text += " - Remote: " + remote
	}
	c.Say(slog.LevelInfo, text)
	out, _ := c.Out()
	c.Totals.InMsgs.Add(c.inMsgs.Load())
	c.Totals.InBytes.Add(c.inBytes.Load())
	c.Totals.OutMsgs.Add(out.Msgs)
	c.Totals.OutBytes.Add(out.Bytes)
}

// In is the traffic received so far.
func (c *Conn) In() (msgs, bytes int64) { return c.inMsgs.Load(), c.inBytes.Load() }

// LastActivity is the later of LastActive and the last input, for monitoring.
func (c *Conn) LastActivity() time.Time {
	active, heard := c.LastActive(), time.Unix(0, c.LastHeard())
	if heard.After(active) {
		return heard
	}
	return active
}

// Awake implements conn.Owner: there is always a reader.
func (c *Conn) Awake() {}

// SlowConsumer is called by the queue when the other server does not read fast enough.
func (c *Conn) SlowConsumer(chunks int, pending int64) {
	lim := c.Limits()
	if chunks > 0 {
		c.Say(slog.LevelInfo, fmt.Sprintf("Slow Consumer Detected: WriteDeadline of %v exceeded with %d chunks of %d total bytes.", lim.WriteDeadline, chunks, pending))
	} else {
		c.Say(slog.LevelInfo, fmt.Sprintf("Slow Consumer Detected: MaxPending of %d Exceeded", lim.MaxPending))
	}
	c.Totals.Slow.Add(1)
}

const rttEvery = time.Minute

// Pings implements conn.Owner.
func (c *Conn) Pings() conn.Pings {
	cfg := c.Config()
	return conn.Pings{Interval: cfg.PingInterval, Max: cfg.MaxPingsOut, RTTEvery: rttEvery}
}

// Watched implements conn.Owner.
func (c *Conn) Watched(bool) { c.Say(slog.LevelDebug, c.Name+" Ping Timer") }

// Stale implements conn.Owner.
func (c *Conn) Stale() {
	c.Say(slog.LevelInfo, "Stale Client Connection - Closing")
	c.Totals.Stale.Add(1)
}
