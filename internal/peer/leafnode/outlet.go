package leafnode

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// outlet receives the messages that the other side is interested in.
type outlet struct{ conn *Conn }

var (
	_ sublist.FarSink = (*outlet)(nil)
	_ broker.Witness  = (*outlet)(nil)
	_ broker.Sender   = (*outlet)(nil)
)

// Identify implements broker.Witness.
func (o *outlet) Identify(*sublist.Sub) broker.Identity {
	p := o.conn.peer.Load()
	return broker.Identity{ID: o.conn.ID, Name: p.name, Traces: p.traces}
}

// MayPublish implements broker.Sender.
func (o *outlet) MayPublish(subj []byte) bool {
	return o.conn.rights.Load().in.CanSubscribe(subj, nil)
}

// Distance implements sublist.FarSink.
func (o *outlet) Distance() time.Duration { return o.conn.RTT() }

// Deliver implements sublist.Sink.
func (o *outlet) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c := o.conn
	if c.sameCluster(b) {
		return 0
	}
	rights, may := c.rights.Load(), true
	c.Lock()
	defer c.Unlock()
	for i := range run {
		m := &run[i]
		if i == 0 || !m.Again {
			may = rights.lets(m.Subject, nil)
		}
		if (may || c.answers != nil && !rights.private(m.Subject) && c.answers.Take(m.Subject, b.Now)) && o.append(m, nil, b) {
			taken++
		}
	}
	return taken
}

// DeliverQueues implements sublist.PeerSink.
func (o *outlet) DeliverQueues(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	c := o.conn
	if c.sameCluster(b) || !c.rights.Load().lets(m.Subject, queues) {
		return false
	}
	c.Lock()
	defer c.Unlock()
	return o.append(m, queues, b)
}

// sameCluster reports whether the messages of b come from the cluster at the other end, whose servers already have
// them.
func (c *Conn) sameCluster(b *sublist.Batch) bool {
	return b.Edge != nil && string(b.Edge) == c.peer.Load().cluster
}

// append adds m to the queue. It returns false if the queue is closed or full. The caller holds the queue's lock, which
// append releases to flush.
func (o *outlet) append(m *wire.Msg, queues []string, b *sublist.Batch) bool {
	c := o.conn
	switch {
	case c.Closing():
		return false
	case c.Pending() > c.Limits().MaxPending:
		c.drop()
		return false
	}
	if m.Header > 0 && !c.peer.Load().headers {
		m = routewire.WithoutHeader(m)
	}
	if _, ok := c.rights.Load().copiedTopic(m.Subject); ok {
		copied := logCopy(m, c.site)
		m = &copied
	}
	if c.oversized(m) {
		return false
	}
	if len(m.Reply) > 0 {
		c.CountReply(m.Reply)
		if c.replies != nil {
			c.replies.Open(m.Reply, b.Now)
		}
	}
	before := c.Reserve(routewire.MsgSize("", m, nil, queues))
	after := routewire.AppendLeafMsg(before, m, queues)
	c.CountOut(1, int64(len(m.Body)))
	full, _ := c.Commit(after, len(after)-len(before))
	c.Pledge(b, c)
	if full {
		c.Unlock()
		c.Flush()
		c.Lock()
	}
	return true
}

// drop counts a message dropped because the queue was full. The caller holds the queue's lock.
func (c *Conn) drop() {
	if c.dropped.Add(1); !c.full.Swap(true) {
		c.Group.Go("log", func(context.Context) {
			c.Totals.Slow.Add(1)
			c.Say(slog.LevelWarn, fmt.Sprintf("%s is too slow; dropping messages for it", c.Name))
		})
	}
}
