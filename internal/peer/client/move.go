package client

import (
	"bytes"
	"net"
	"time"

	"dunlin/internal/proto/sysapi"
)

const (
	// heardMin is how long ago the client must have received its last message: a client that receives messages all the
	// time would miss one.
	heardMin = 2 * time.Second
	// actedMin is how long ago it must have sent anything other than PING and PONG: its library loses what it has
	// buffered for the old connection.
	actedMin = 5 * time.Second
	// unansweredMin is how long ago it must have sent a request, if it has received nothing since. Most libraries give
	// up sooner.
	unansweredMin = 30 * time.Second
	// heldMin is how long ago it must have requested messages from a consumer, because it may still be waiting for
	// them, or unsubscribed, because that may be the start of a drain.
	heldMin = 30 * time.Second
	// moveMax is how long a client may take to leave.
	moveMax = 2 * time.Second
)

// ReachedAt is the address of this server to which the client has connected.
func (c *Client) ReachedAt() net.Addr { return c.conn.NetConn().LocalAddr() }

// ConnectName is the name that the client has given itself, "" if it has none.
func (c *Client) ConnectName() string {
	if o := c.opts.Load(); o != nil {
		return o.Name
	}
	return ""
}

// Movable reports since when the client has been idle, in ns since 1970, and whether it can move now: its library knows
// how to reconnect elsewhere, it sends nothing, and it neither waits for a reply nor owes one. Any message that it has
// received counts as the reply.
func (c *Client) Movable(now time.Time) (idle int64, ok bool) {
	o, acc := c.opts.Load(), c.account.Load()
	if c.speaks != nil || c.web != nil || c.typ != Standard || o == nil || o.Protocol < 1 || !c.ready.Load() || acc == nil || acc.IsSystem || c.kept.Load() {
		return 0, false
	}
	heard, acted, asked := c.conn.LastActive().UnixNano(), c.acted.Load(), c.asked.Load()
	ago := func(at int64) time.Duration { return time.Duration(now.UnixNano() - at) }
	if ago(heard) < heardMin || ago(acted) < actedMin || heard <= asked && ago(asked) < unansweredMin || ago(c.held.Load()) < heldMin {
		return 0, false
	}
	return max(heard, acted), !c.owesReply(now)
}

// owesReply reports whether the client may still publish replies that only this connection allows.
func (c *Client) owesReply(now time.Time) bool {
	c.conn.Lock()
	defer c.conn.Unlock()
	return c.replies != nil && c.replies.AnyOpen(now.UnixNano())
}

// Keep prevents the client from being moved for as long as it is connected.
func (c *Client) Keep() { c.kept.Store(true) }

// Move sends the client to the server at urls: it learns no other addresses before the connection ends. Everything that
// it sends until then is carried out. It returns false if the client stays.
func (c *Client) Move(urls []string) bool {
	info := c.info(false)
	info.ConnectURLs = urls
	if !c.conn.CloseSending(sysapi.MovedAway, c.line(&info), moveMax) {
		return false
	}
	c.withdraw() // at once, so that a request for the client is refused instead of lost until it has left
	return true
}

// Release ends the connection as Move does, but lets the client choose where to go.
func (c *Client) Release(r sysapi.CloseReason) {
	if c.speaks == nil {
		c.withdraw() // first, so that every message which was delivered is sent
		if c.conn.CloseSendingLater(r, moveMax) {
			return
		}
	}
	c.Close(r)
}

// noteRequests records when the current batch has requested something.
func (c *Client) noteRequests() {
	if !c.batch.requests {
		return
	}
	c.asked.Store(c.batch.now)
	if c.batch.pulls {
		c.held.Store(c.batch.now)
	}
	c.batch.requests, c.batch.pulls = false, false
}

var pull = []byte(".CONSUMER.MSG.NEXT.")

// isPull reports whether a request asks a consumer for messages.
func isPull(subj []byte) bool { return hasPrefix(subj, "$JS.") && bytes.Contains(subj, pull) }
