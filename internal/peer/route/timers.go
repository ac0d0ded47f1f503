package route

import (
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/link"
)

// firstPing is the delay of the first PING after the handshake, which measures the round trip.
const firstPing = time.Second

// pong measures the round trip, on which the level of compression may depend. On an account's own connection, the first
// PONG also means that all interest of the other server has arrived, so its earlier announcements in the pool can be
// dropped.
func (c *Conn) pong() {
	if c.postpones() {
		c.AllAnswered()
	}
	rtt, expected := c.Ponged(c.Now())
	if c.peer != nil && !c.own {
		c.dropMoved()
	}
	if !expected {
		return
	}
	if r := c.reg.Load(); c.own && r != nil && !c.heardAll.Swap(true) {
		c.peer.unburden(r.Slot.Account)
		if c.dial != nil && c.knowsGroups() {
			c.MeasureAgain() // this PONG was postponed, see putOff
			return
		}
	}
	if m := c.mode.Load(); m != nil && *m == link.ModeAuto {
		c.SetLevel(link.AutoLevel(rtt, c.cfg.Thresholds))
	}
}

// postpones reports whether the other server may still postpone its answer to PINGs, and then send one PONG for all of
// them: see putOff.
func (c *Conn) postpones() bool { return c.own && !c.heardAll.Load() && c.knowsGroups() }

// Fence adds a PING to f if the connection carries the account. That includes one on which the other server may still
// postpone its answer: it can send messages before it has seen the first PING.
func (c *Conn) Fence(f sublist.Fence, account string) sublist.Fence {
	if r := c.reg.Load(); r == nil || !c.peer.tells(account, r.Slot) {
		return f
	}
	return append(f, c.Ping())
}

// Outdated reports whether the compression mode was changed after the handshake began.
func (c *Conn) Outdated() bool { return c.firstMode != c.config.Load().Compression }

// Recompress applies a changed compression mode. It reports whether that requires a new connection, on which the two
// sides negotiate again.
func (c *Conn) Recompress() (anew bool) {
	cfg := c.config.Load()
	next, now := cfg.Compression, c.mode.Load()
	switch {
	case now == nil || *now == link.ModeNotSupported || *now == next:
		return false
	case *now == link.ModeOff || next == link.ModeOff || next == link.ModeAccept || next == link.ModeNotSupported:
		return true
	}
	level := link.LevelOf(next)
	if next == link.ModeAuto {
		level = link.AutoLevel(c.RTT(), cfg.Thresholds)
	}
	c.mode.Store(&next)
	c.SetLevel(level)
	return false
}
