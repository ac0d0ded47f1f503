package route

import (
	"time"

	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
)

// Description describes a route for monitoring.
type Description struct {
	Start, LastActivity time.Time
	RTT                 time.Duration
	Subs, Pending       int64
	In, Out             conn.Counters
	Compression         string
}

// Describe takes a snapshot.
func (c *Conn) Describe() Description {
	agreed := link.ModeOff
	if m := c.mode.Load(); m != nil {
		agreed = *m
	}
	d := Description{
		Start: c.Start, LastActivity: c.LastActivity(), RTT: c.RTT(), Subs: int64(c.NumSubs()),
		Compression: c.ModeOf(agreed),
	}
	d.Out, d.Pending = c.Conn.Out()
	d.In.Msgs, d.In.Bytes = c.In()
	return d
}
