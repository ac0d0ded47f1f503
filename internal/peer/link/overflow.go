package link

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// Overflow counts the messages that did not fit into the queue of a connection.
type Overflow struct{ dropped atomic.Int64 }

// Dropped is their number.
func (o *Overflow) Dropped() int64 { return o.dropped.Load() }

// Refuse is called when the queue of c is full, and reports whether m is left out. The first time, it logs that with the
// name of the other side. The caller holds the queue's lock, which Refuse releases to close the connection.
func (o *Overflow) Refuse(c *Conn, m *wire.Msg, b *sublist.Batch, name func() string) bool {
	if isForSessions(m.Subject) {
		if c.Pending() <= 2*c.Limits().MaxPending {
			return false
		}
		c.Unlock()
		c.CutOff()
		c.Lock()
		return true
	}
	b.Refusal = sublist.QueueFull
	if o.dropped.Add(1) == 1 {
		c.Group.Go("log", func(context.Context) {
			c.Totals.Slow.Add(1)
			c.Say(slog.LevelWarn, name()+" is too slow; dropping messages for it")
		})
	}
	return true
}

// isForSessions reports whether subj carries stored messages to MQTT sessions, live or in response to a read. A
// connection must not drop those and stay open: the other server only looks for missing ones after a new connection.
// Without the acknowledgement of a shared subscription, a second member would get the message.
func isForSessions(subj []byte) bool {
	return bytes.HasPrefix(subj, []byte("$MQTT.sub.")) || bytes.HasPrefix(subj, []byte("$MQTT.to.")) ||
		bytes.HasPrefix(subj, []byte("$JS.ACK.")) && bytes.Contains(subj, []byte(".$MQTT_msgs."))
}
