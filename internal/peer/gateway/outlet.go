package gateway

import (
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// Outlet is the receiving end of another cluster's interest in one account.
type Outlet struct {
	conn    *Conn
	account *account.Account
	mode    atomic.Pointer[mode] // nil if only messages with interest are sent
}

var (
	_ sublist.FarSink   = (*Outlet)(nil)
	_ sublist.GroupSink = (*Outlet)(nil)
	_ broker.Witness    = (*Outlet)(nil)
	_ broker.Witness    = (*way)(nil)
)

// Identify implements broker.Witness.
func (o *Outlet) Identify(*sublist.Sub) broker.Identity { return o.conn.identify() }

func (c *Conn) identify() broker.Identity {
	who := broker.Identity{ID: c.ID}
	if info := c.remote.Load(); info != nil {
		who.Name, who.Traces = info.ServerName, info.Traces()
	}
	return who
}

// Distance implements sublist.FarSink.
func (o *Outlet) Distance() time.Duration { return o.conn.RTT() }

// Deliver implements sublist.Sink.
func (o *Outlet) Deliver(run []wire.Msg, s *sublist.Sub, b *sublist.Batch) (taken int) {
	c, mode := o.conn, o.mode.Load()
	c.Lock()
	defer c.Unlock()
	for i := range run {
		m := &run[i]
		if mode != nil && mode.refuses(m.Subject) {
			continue
		}
		if s != nil && s.Kind == forward.Return {
			back := *m
			back.Subject = append([]byte(s.Sid()), m.Subject...)
			m = &back
		}
		if o.append(m, nil, false, b) {
			taken++
		}
	}
	return taken
}

// DeliverQueues implements sublist.PeerSink.
func (o *Outlet) DeliverQueues(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	o.conn.Lock()
	defer o.conn.Unlock()
	return o.append(m, queues, false, b)
}

// DeliverGroups implements sublist.GroupSink. Only Dunlin servers support that.
func (o *Outlet) DeliverGroups(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	if !o.conn.knowsGroups() {
		return false
	}
	o.conn.Lock()
	defer o.conn.Unlock()
	return o.append(m, queues, true, b)
}

// knowsGroups reports whether the other server can read messages for queue groups only, as Dunlin does.
func (c *Conn) knowsGroups() bool {
	info := c.remote.Load()
	return info != nil && info.Dunlin != ""
}

// append adds m to the queue. It returns false if the queue is closed or full, or m does not fit into a line. Queue
// names that do not fit are sent in further lines, if the other server can read them. The caller holds the queue's lock,
// which append releases to flush.
func (o *Outlet) append(m *wire.Msg, queues []string, alone bool, b *sublist.Batch) bool {
	c, name := o.conn, o.account.Name
	switch {
	case c.Closing():
		return false
	case c.Pending() > c.Limits().MaxPending && c.overflow.Refuse(&c.Conn, m, b, c.peerName):
		return false
	}
	via := b.Via
	if len(via) == 0 && len(m.Reply) > 0 && o.account.Clusters.Recent.Has(m.Reply) {
		via = c.host.via
	}
	fit, ok := c.Fits(m, len(name)+len(via), queues)
	if !ok {
		return false
	}
	queues, rest := queues[:fit], queues[fit:]
	if m.Header > 0 && !c.remote.Load().Headers {
		m = routewire.WithoutHeader(m)
	}
	before := c.Reserve(routewire.MsgSize(name, m, via, queues))
	var after []byte
	if alone {
		after = routewire.AppendGroups(before, name, m, via, queues)
	} else {
		after = routewire.AppendMsg(before, name, m, via, queues)
	}
	c.CountOut(1, int64(len(m.Body)))
	full, _ := c.Commit(after, len(after)-len(before))
	c.Pledge(b, c)
	if full {
		c.Unlock()
		c.Flush()
		c.Lock()
	}
	switch {
	case len(rest) == 0:
	case c.knowsGroups():
		o.append(m, rest, true, b)
	default:
		c.Unfit("some queue groups of a message", m.Subject)
	}
	return true
}

// peerName names the other side in the log.
func (c *Conn) peerName() string { return fmt.Sprintf("Cluster %q", c.dial.Cluster) }
