package gateway

import (
	"time"

	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
)

// Description describes a connection for monitoring.
type Description struct {
	Cluster            string
	Dialed, Configured bool
	RemoteID           string
	LastActivity       time.Time
	RTT                time.Duration
	Pending            int64
	In, Out            conn.Counters
	Dropped            int64 // messages dropped because the queue was full
}

// Describe takes a snapshot of a connection that is registered.
func (c *Conn) Describe() Description {
	r, info := c.reg.Load(), c.remote.Load()
	d := Description{
		Cluster: r.Cluster, Dialed: r.Dialed, Configured: r.Configured, RemoteID: info.ServerID,
		LastActivity: c.LastActivity(), RTT: c.RTT(), Dropped: c.overflow.Dropped(),
	}
	d.Out, d.Pending = c.Conn.Out()
	d.In.Msgs, d.In.Bytes = c.In()
	return d
}

// Interest summarises the other cluster's interest in one account.
type Interest struct {
	Mode    string // as /gatewayz names it
	Refused int    // in optimistic mode: subjects that are not sent
}

// Interests lists the interest on a connection that was dialed, by account.
func (c *Conn) Interests() map[string]Interest {
	list := make(map[string]Interest)
	for name, sink := range c.Sinks() {
		in := Interest{Mode: sysapi.ModeInterestOnly}
		if m := sink.(*Outlet).mode.Load(); m != nil {
			m.mu.Lock()
			in.Refused = len(m.refused)
			if in.Mode = sysapi.ModeOptimistic; m.telling {
				in.Mode = sysapi.ModeTransitioning
			}
			m.mu.Unlock()
		}
		list[name] = in
	}
	return list
}
