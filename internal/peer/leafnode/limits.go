package leafnode

import (
	"context"
	"fmt"
	"log/slog"
	"math"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/wire"
)

// The server that was dialed applies a client's limits to the other side: its own, and those of the account and the
// user. They also apply if the other side calls itself the hub in CONNECT. The server that dials applies no limits: it
// has chosen its peer.

// batchMax is how much the other side may send at once over WebSocket, even if its messages have to be smaller.
const batchMax = 65 << 20

// payloadMax is the size of the largest message that the other side may send.
func (c *Conn) payloadMax() int {
	if c.remote != nil || c.user == nil {
		return c.cfg.MaxPayload
	}
	most := account.Stricter(int64(c.cfg.Info.MaxPayload), c.account.Limits().MaxPayload)
	return int(account.Stricter(most, c.user.MaxPayload))
}

// subsMax is how many subscriptions the other side may announce.
func (c *Conn) subsMax() int64 {
	if c.remote != nil || c.user == nil {
		return math.MaxInt64
	}
	most := account.Stricter(math.MaxInt64, int64(c.cfg.MaxSubs))
	return account.Stricter(account.Stricter(most, c.account.Limits().MaxSubscriptions), c.user.MaxSubscriptions)
}

// room reserves a place for one more subscription; it returns false if there is none. Subscriptions are only counted
// again when the places that were free at the last count are used up.
func (c *Conn) room() bool {
	if c.places <= 0 {
		c.Settle()
		c.places = c.subsMax() - int64(c.NumSubs())
	}
	c.places--
	return c.places >= 0
}

// crowded refuses a subscription for which there is no room. The connection stays.
func (c *Conn) crowded() {
	if !c.overfull {
		c.overfull = true
		c.Say(slog.LevelError, wire.TextMaxSubs)
	}
	c.Reply(wire.AppendErr(nil, wire.TextMaxSubs))
}

// oversized reports whether the other side would end the connection because of m, which then must not be sent. The
// caller holds the queue's lock.
func (c *Conn) oversized(m *wire.Msg) bool {
	most := c.peer.Load().payloadMax
	if most <= 0 || len(m.Body) <= most {
		return false
	}
	if !c.tooLarge.Swap(true) {
		text := fmt.Sprintf("A message to %q has %d bytes, but the other server takes %d at most; such messages stay here", m.Subject, len(m.Body), most)
		c.Group.Go("log", func(context.Context) { c.Say(slog.LevelWarn, text) })
	}
	return true
}
