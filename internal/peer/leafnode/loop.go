package leafnode

import (
	"fmt"
	"log/slog"
	"time"

	"dunlin/internal/proto/sysapi"
)

// In a loop, every server sees its own subject come back. Only the connection that completed the loop should be closed,
// but no server knows which one that is. So each server waits before it closes a connection, and waits less for a newer
// one. The newest is closed first, which breaks the loop and cancels the other timers.
const (
	loopWait  = 2 * time.Second // the longest wait
	loopShare = 8               // a server's latest connection waits for its age divided by this
)

// loopText is the error that both sides get about a loop.
func (c *Conn) loopText() string {
	return fmt.Sprintf("Loop detected for leafnode account=%q. Delaying attempt to reconnect for %v", c.account.Name, barredWait)
}

// circular refuses a connection after the handshake, because together with another one it would deliver every message
// twice.
func (c *Conn) circular(p *peer, other *Conn) {
	c.Say(slog.LevelError, fmt.Sprintf("%s. There is a connection to the cluster %q already, with server %q", c.loopText(), p.cluster, other.peer.Load().name))
	c.barred.Store(true)
	c.Fail(sysapi.ProtocolViolation, c.loopText())
}

// loop is called when this server starts or stops reaching itself through the connection.
func (c *Conn) loop(reached bool) {
	if c.looped != nil {
		c.looped.Stop()
		c.looped = nil
	}
	if !reached {
		return
	}
	wait := loopWait
	if c.account.Leaves.Latest.Load() == c.ID {
		wait = min(time.Since(c.Start)/loopShare, loopWait)
	}
	c.looped = time.AfterFunc(wait, func() { c.Group.Run(c.breakLoop) })
}

// breakLoop closes a connection that is part of a loop.
func (c *Conn) breakLoop() {
	if c.ClosedFor() != sysapi.NotClosed {
		return
	}
	text := c.loopText()
	c.Say(slog.LevelError, text)
	c.reason.Store(&text)
	c.barred.Store(true)
	c.End(sysapi.ProtocolViolation, text)
}
