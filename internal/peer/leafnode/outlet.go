package leafnode

import (
	"time"

	"dunlin/internal/core/forward"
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
	_ broker.Uplink   = (*outlet)(nil)
)

// Identify implements broker.Witness.
func (o *outlet) Identify(*sublist.Sub) broker.Identity {
	p := o.conn.peer.Load()
	return broker.Identity{ID: o.conn.ID, Name: p.name, Traces: p.traces}
}

// MayPublish implements broker.Sender.
func (o *outlet) MayPublish(subj []byte) bool {
	return o.conn.rights.Load().here.allows(subj, nil)
}

// PeerCluster implements broker.Uplink.
func (o *outlet) PeerCluster() string { return o.conn.peer.Load().cluster }

// Distance implements sublist.FarSink.
func (o *outlet) Distance() time.Duration { return o.conn.RTT() }

// Deliver implements sublist.Sink.
func (o *outlet) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c := o.conn
	if c.sameCluster(b) || o.isolatedFrom(b) {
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
		if !may && !o.isAnswer(m.Subject, b.Now) {
			o.withheld(m)
		} else if o.append(m, nil, b) {
			taken++
		}
	}
	return taken
}

// isAnswer reports whether a message to subj may go out as a reply to a request. The caller holds the queue's lock.
func (o *outlet) isAnswer(subj []byte, now int64) bool {
	c := o.conn
	return c.answers != nil && !c.rights.Load().private(subj) && c.answers.Take(withoutWays(subj), now)
}

// DeliverQueues implements sublist.PeerSink.
func (o *outlet) DeliverQueues(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	c := o.conn
	if c.sameCluster(b) || o.isolatedFrom(b) || !c.rights.Load().lets(m.Subject, queues) {
		return false
	}
	c.Lock()
	defer c.Unlock()
	return o.append(m, queues, b)
}

// sameCluster reports whether the messages of b come from the cluster at the other end, whose servers already have
// them. What comes from a hub does not even return there through a service import: if the hub imports in the other
// direction, a request would circulate for ever.
func (c *Conn) sameCluster(b *sublist.Batch) bool {
	if c.Kind == forward.Hub {
		if from, ok := b.Origin.(*outlet); ok && from.conn.Kind == forward.Hub {
			return from.conn.peer.Load().cluster == c.peer.Load().cluster
		}
	}
	return b.Edge != nil && string(b.Edge) == c.peer.Load().cluster
}

// isolatedFrom reports whether the messages of b come from a leaf node, and the other side is an isolated one. Hiding its
// interest is not enough, because a subscriber on the hub may draw the same messages.
func (o *outlet) isolatedFrom(b *sublist.Batch) bool {
	c := o.conn
	return b.Edge != nil && c.Kind == forward.Leaf && (c.isolated || c.account.Leaves.Down == nil)
}

// append adds m to the queue. It returns false if the queue is closed or full. The caller holds the queue's lock, which
// append releases to flush.
func (o *outlet) append(m *wire.Msg, queues []string, b *sublist.Batch) bool {
	c := o.conn
	switch {
	case c.Closing():
		return false
	case c.Pending() > c.Limits().MaxPending && c.overflow.Refuse(&c.Conn, m, b, c.peerName):
		return false
	}
	r, site := c.rights.Load(), c.site
	copies := r.isCopy(m.Subject)
	if from := o.otherStorage(m, b); from != nil {
		if isMQTTState(m.Subject) {
			return false
		}
		_, copies = cutTopic(m.Subject)
		site = from.site()
	}
	passed := r.out.screen(m)
	if passed == nil {
		o.withheld(m)
		return false
	}
	if m = passed; m.Header > 0 && !c.peer.Load().headers {
		m = routewire.WithoutHeader(m)
	}
	if copies {
		copied := logCopy(m, site)
		m = &copied
	}
	queues, fits := c.Trim(m, 0, queues)
	if !fits {
		return false
	}
	if c.oversized(m) {
		b.Refusal = sublist.TooLarge
		return false
	}
	if len(m.Reply) > 0 {
		c.CountReply(m.Reply)
		if c.replies != nil {
			c.replies.Open(withoutWays(m.Reply), b.Now)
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

// peerName names the other side in the log.
func (c *Conn) peerName() string { return c.Name }
