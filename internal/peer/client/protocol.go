package client

import (
	"context"
	"log/slog"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Protocol is what a client speaks instead of the NATS protocol. The reader calls its methods, except
// for Append and LastWords.
type Protocol interface {
	// Consume is given what was read, like that of conn.Consumer. Fail ends the connection.
	Consume(buf []byte) (used, need int)
	// EndBatch comes when all that the batch has brought about is written.
	EndBatch()
	// Append writes m for s into the client's queue, whose lock is held, and counts it there. own says that
	// the client has published m itself. It returns whether the client gets m, and what Commit has returned.
	Append(m *wire.Msg, s *sublist.Sub, own bool) (taken, full, over bool)
	// AppendRun is Append for several messages, if nothing is to be decided for any of them and they leave the
	// queue below every mark; ok is false if it has written none of them.
	AppendRun(run []wire.Msg, s *sublist.Sub, own bool) (taken int, ok bool)
	// Plain is the subject that permissions are for, of a subscription or a message.
	Plain(subj []byte) []byte
	// LastWords are what the client is told when it is sent away, nil for nothing. Any goroutine may ask.
	LastWords(reason sysapi.CloseReason) []byte
	// Rest comes before the client is parked: it gives back what an idle one does not need.
	Rest()
	// Left comes when the connection has ended. The client can still publish. If that panics, Left is called once
	// more, and has to do the rest.
	Left(reason sysapi.CloseReason)
}

// Speak has the client speak p. It comes before Run.
func (c *Client) Speak(p Protocol) { c.speaks = &translator{Protocol: p, client: c} }

// greetOther does what comes before another protocol than that of NATS: TLS, unless that was done for WebSocket.
func (c *Client) greetOther() bool {
	if c.cfg.TLS != nil && c.web == nil && !c.upgrade(c.cfg, nil) {
		return false
	}
	c.conn.SetTimer(c.cfg.AuthTimeout, func() {
		if c.grant.Load() == nil {
			c.log(slog.LevelInfo, "Closed a connection that did not log in in time")
			c.Close(sysapi.AuthenticationTimeout)
		}
	})
	return true
}

// consumeOther is Consume for another protocol than that of NATS.
func (c *Client) consumeOther(buf []byte) (used, need int, ok bool) {
	if c.pub != nil {
		c.adopt()
	}
	used, need = c.speaks.Consume(buf)
	c.settle()
	return c.consumed(buf, used, need)
}

// lastWords are what the client is told when it is sent away.
func (c *Client) lastWords(reason sysapi.CloseReason, text string) []byte {
	if c.speaks != nil {
		return c.speaks.LastWords(reason)
	}
	line := wire.AppendErr(nil, text)
	if c.host.Config().Trace {
		c.traceOut(line)
	}
	return line
}

// Config in force for what is being read.
func (c *Client) Config() *Config { return c.cfg }

// Queue is the connection, for a Protocol to write to.
func (c *Client) Queue() *conn.Conn { return &c.conn }

// Context ends with the server.
func (c *Client) Context() context.Context { return c.ctx }

// Now is when the batch began that is being read, in ns since 1970.
func (c *Client) Now() int64 { return c.batch.now }

// Login checks who the client is; false if it has been sent away. Only the reader may call it, and once.
func (c *Client) Login(opts *wire.Connect) bool {
	c.sawConnect = true
	c.batch.asked = true
	c.opts.Store(opts)
	return c.login(opts, false)
}

// Settle delivers what the client has published so far, and tells other servers what it has subscribed to.
// It comes before an answer that says so. Only the reader may call it.
func (c *Client) Settle() {
	c.settle()
	if c.batch.untold {
		c.tellBatch()
	}
}

// Reply writes p to the client when the batch ends. Only the reader may call it.
func (c *Client) Reply(p []byte) {
	c.settle()
	if c.conn.Append(p) {
		c.batch.self = true
	}
}

// Fail ends the connection for a mistake of the client, which the log names. Only the reader may call it.
func (c *Client) Fail(reason sysapi.CloseReason, what string) {
	if c.stopped {
		return
	}
	c.log(slog.LevelError, what)
	c.fail(reason, what)
}

// MaxPayload is the size of the largest message that the client may publish.
func (c *Client) MaxPayload() int {
	if acc := c.account.Load(); acc != nil {
		return int(c.maxPayload(c.cfg, acc))
	}
	return int(c.cfg.MaxPayload)
}

// Stopped reports whether the client has been sent away, or has said goodbye. Only the reader may ask.
func (c *Client) Stopped() bool { return c.stopped }

// Leave ends the connection because the client has said goodbye. Only the reader may call it.
func (c *Client) Leave() {
	c.stopped = true
	c.Close(sysapi.ClientClosed)
}

// Publish publishes m; false if the client may not. What it did not publish the log says. Only the
// reader may call it.
func (c *Client) Publish(m *wire.Msg) bool {
	c.batch.asked = true
	c.refused = false
	c.publish(m)
	return !c.refused
}

var _ broker.Sender = (*Client)(nil)

// MayPublish reports whether the client may publish to subj.
func (c *Client) MayPublish(subj []byte) bool { return c.judge(c.grant.Load(), subj) == allowed }

// MayReceive reports whether the client may get messages of subj. Any goroutine may ask.
func (c *Client) MayReceive(subj []byte) bool {
	g := c.grant.Load()
	return g != nil && g.Permissions.CanSubscribe(subj, nil)
}

// MayRepeat reports whether a message with the subject of the one before can go the same way, with nothing to decide.
// Only the reader may call it.
func (c *Client) MayRepeat() bool { return c.alike && c.pub != nil && c.pub.MayRepeat() }

// Repeat publishes m, which has the subject of the message before. MayRepeat must be true.
func (c *Client) Repeat(m *wire.Msg) {
	c.pub.Repeat(m)
	c.batch.msgs++
	c.batch.bytes += int64(len(m.Body))
}

// Forward publishes m, which may be kept until the batch ends, on behalf of the server: permissions and mappings do
// not count. hit is from the Publisher's latest Lookup. Only the reader may call it.
func (c *Client) Forward(m *wire.Msg, hit *sublist.Hit) {
	c.alike = false
	if c.batch.untold {
		c.tellBatch()
	}
	c.pub.Publish(m, hit, true)
}

// Publisher is what the client publishes with. Only the reader may use it.
func (c *Client) Publisher() *broker.Publisher {
	if c.pub == nil {
		c.publisher()
	}
	return c.pub
}

// Wrote notes that something is in the client's queue that is to go out when the batch ends. Only the reader may call it.
func (c *Client) Wrote() { c.batch.self = true }

// plain is the subject that permissions are for.
func (c *Client) plain(subj []byte) []byte {
	if c.speaks == nil {
		return subj
	}
	return c.speaks.Plain(subj)
}

// LogTrace writes to the log what the client or the server has sent.
func (c *Client) LogTrace(text string) { c.trace(text) }

// LogError writes a complaint about the client to the log.
func (c *Client) LogError(text string) { c.log(slog.LevelError, text) }

// Watch calls fn when nothing has been read for d, again and again until the connection ends.
func (c *Client) Watch(d time.Duration, fn func()) {
	quiet := time.Duration(time.Now().UnixNano() - c.conn.LastHeard())
	c.conn.SetTimer(max(d-quiet, 0), func() {
		if time.Duration(time.Now().UnixNano()-c.conn.LastHeard()) >= d {
			fn()
			return
		}
		c.Watch(d, fn)
	})
}
