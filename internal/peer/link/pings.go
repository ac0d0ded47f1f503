package link

import (
	"context"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
)

// pongs implements sublist.Link. It is separate from its Conn, so that a fence does not keep a closed connection in
// memory.
type pongs struct {
	count   atomic.Uint32
	ended   atomic.Bool
	changed task.Signal
}

func (p *pongs) Answered(ping uint32) bool { return int32(p.count.Load()-ping) >= 0 || p.ended.Load() }

func (p *pongs) Await(ctx context.Context, ping uint32) {
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&p.changed)
		return p.Answered(ping)
	})
}

func (p *pongs) set(count uint32) {
	p.count.Store(count)
	p.changed.Notify()
}

func (p *pongs) end() {
	p.ended.Store(true)
	p.changed.Notify()
}

// Ping sends a PING for a sublist.Fence.
func (c *Conn) Ping() sublist.Ping {
	number := c.Asking()
	c.Send([]byte("PING\r\n"))
	return sublist.Ping{Link: c.pongs, Number: number, RoundTrip: c.RTT()}
}

// Ponged is conn.Conn.Ponged for the fences, too. Only the reader may call it, after Settle.
func (c *Conn) Ponged(now int64) (rtt time.Duration, expected bool) {
	rtt, expected = c.Conn.Ponged(now)
	c.pongs.set(c.Answers())
	return rtt, expected
}
