package link

import (
	"context"
	"log/slog"
	"sync/atomic"

	"dunlin/internal/core/sublist"
)

// Overflow counts the messages that did not fit into the queue of a connection.
type Overflow struct{ dropped atomic.Int64 }

// Dropped is their number.
func (o *Overflow) Dropped() int64 { return o.dropped.Load() }

// Drop records that a message of b does not fit into the queue of c. The first time, it logs that with the name of the
// other side. The caller holds the queue's lock.
func (o *Overflow) Drop(c *Conn, b *sublist.Batch, name func() string) {
	b.Refusal = sublist.QueueFull
	if o.dropped.Add(1) == 1 {
		c.Group.Go("log", func(context.Context) {
			c.Totals.Slow.Add(1)
			c.Say(slog.LevelWarn, name()+" is too slow; dropping messages for it")
		})
	}
}
