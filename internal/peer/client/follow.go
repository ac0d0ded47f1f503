package client

import (
	"bytes"
	"log/slog"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

var _ broker.Reader = (*Client)(nil)

// follow publishes m, which has a header, if that header may ask for a trace. It returns false if it does not.
func (c *Client) follow(m *wire.Msg) bool {
	p := c.pub
	if p == nil {
		p = c.publisher()
	}
	if !p.MayTrace(m.Body[:m.Header]) {
		return false
	}
	if c.beginTrace(m) {
		c.publish(m)
	}
	c.alike = false
	p.EndTrace()
	return true
}

// beginTrace reports whether m may be published.
func (c *Client) beginTrace(m *wire.Msg) bool {
	goes, err := c.pub.Trace(m, func(dest string) { c.deniedPub([]byte(dest)) })
	if err != nil {
		c.log(slog.LevelError, "Message is not traced: "+err.Error())
	}
	return goes
}

// traceTooLarge traces a message whose size ends the connection. rest begins with the message, and contains its header
// as far as it has arrived.
func (c *Client) traceTooLarge(rest []byte) {
	said := &c.parser.Msg
	line := bytes.IndexByte(rest, '\n') + 1
	if said.Header == 0 || c.grant.Load() == nil || c.pub == nil && c.publisher() == nil {
		return
	}
	m := wire.Msg{Subject: said.Subject, Header: min(said.Header, len(rest)-line)}
	if m.Body = rest[line : line+m.Header]; c.pub.MayTrace(m.Body) && c.beginTrace(&m) {
		words := bytes.Fields(rest[:line])
		c.pub.TooLarge(wire.Number(words[len(words)-1]))
		c.pub.EndTrace()
	}
}

// Identify implements broker.Witness.
func (c *Client) Identify(*sublist.Sub) broker.Identity {
	who := broker.Identity{ID: c.id}
	if o := c.opts.Load(); o != nil {
		who.Name = o.Name
	}
	if acc := c.account.Load(); acc != nil {
		who.Account = acc.Name
	}
	return who
}

// Refuses implements broker.Reader. It has to match what takes and Deliver do.
func (c *Client) Refuses(m *wire.Msg, s *sublist.Sub, b *sublist.Batch) string {
	if b.NoEcho && b.Origin == sublist.Sink(c) {
		return sysapi.TraceNoEcho
	}
	g, lim := c.grant.Load(), c.conn.Limits()
	c.conn.Lock()
	defer c.conn.Unlock()
	switch {
	case s.Filtered && g.Permissions.DeniesDelivery(m.Subject, queueOf(s)):
		return sysapi.TraceSubDenied
	case s.Gone:
		return sysapi.TraceSubClosed
	case s.Max > 0 && s.Delivered >= uint64(s.Max):
		return sysapi.TraceSubExceeded
	case lim.DropSlow && c.conn.Pending() > lim.Stalled:
		return sysapi.TraceSlow
	case c.conn.Closing():
		return sysapi.TraceClientClosed
	}
	return ""
}
