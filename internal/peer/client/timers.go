package client

import (
	"time"

	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

const (
	// firstPing is the delay of the first PING after CONNECT, which measures the round trip.
	firstPing = 2 * time.Second
	rttEvery  = time.Hour
)

// startAuthTimer closes a client that does not log in in time. A client that does not have to log in gets its first
// PING after a whole interval, unless it sends CONNECT: an earlier one would break the handshake of a slow client. It is
// marked, because a reload may still require a login (Reauthorize); each of the two notices the other's change.
func (c *Client) startAuthTimer() {
	cfg := c.host.Config()
	if !cfg.Auth.Required() {
		c.unasked.Store(true)
		if cfg = c.host.Config(); !cfg.Auth.Required() { // otherwise there was a reload in between
			c.conn.WatchAlive(cfg.PingInterval)
			return
		}
	}
	c.unasked.Store(false) // greet may have set it under the previous rules
	c.conn.SetTimer(cfg.AuthTimeout, func() {
		if c.grant.Load() == nil {
			c.debug("Authentication Timeout")
			c.Dismiss(sysapi.AuthenticationTimeout, wire.TextAuthTimeout)
		}
	})
}

// Pings implements conn.Owner.
func (c *Client) Pings() conn.Pings {
	cfg := c.host.Config()
	return conn.Pings{Interval: cfg.PingInterval, Max: cfg.MaxPingsOut, RTTEvery: rttEvery}
}

// Watched implements conn.Owner.
func (c *Client) Watched(pings bool) {
	c.debug("Client Ping Timer")
	if pings && c.host.Config().Trace {
		c.traceOut(pingLine)
	}
}

// Stale implements conn.Owner.
func (c *Client) Stale() {
	c.debug("Stale Client Connection - Closing")
	c.host.Stale(c)
}
