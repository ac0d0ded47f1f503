package partition

import (
	"bytes"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// A leader that is cut off or suspended may have been replaced without knowing it. It cannot commit anything, but some
// answers need no command: a delivery, a direct get, or the confirmation of an acknowledgement that changes nothing.
// They wait until the leader is known to have led after the request arrived.

// isCurrent reports whether this server leads, and no later leader has served a client yet. Any goroutine may call it.
func (p *Partition) isCurrent() bool {
	log := p.Log()
	return p.IsLeader() && (log == nil || (*consensus.Lease)(log).Holds(p.Group.ledIn.Load()))
}

// whenCurrent asks the other replicas whether this server still leads. The loop then calls run, or else refuse. size is
// the memory that the two hold; if too much is waiting, refuse is called at once.
func (l *leader) whenCurrent(size int, run, refuse func()) {
	p := l.p
	if p.Log() == nil || l.doubtedBytes > inputBytesMax {
		refuse()
		return
	}
	l.doubtedBytes += size
	asked := time.Now()
	p.Log().Read(func(ok bool) {
		p.Do(func() {
			if l.doubtedBytes -= size; ok && p.leader == l {
				l.tenure.Answered(asked)
				run()
			} else {
				refuse()
			}
		})
	})
}

// leaseRetry is when a consumer tries again if the other replicas do not confirm its leader.
const leaseRetry = int64(250 * time.Millisecond)

// MayDeliver reports whether the leader is known to have led a moment ago. Otherwise the consumer runs again when it is.
func (o *outlet) MayDeliver() bool {
	c, l := (*Consumer)(o), o.leader
	if l.p.Log() == nil {
		return true
	}
	holds, renew := l.tenure.Check()
	if renew && l.p.isCurrent() { // that renews the lease, too
		return true
	}
	if renew && !l.renewing {
		l.renewing = true
		end := func(confirmed bool) {
			for _, c := range l.awaitingLease {
				if c.awaitsLease = false; confirmed {
					c.wake()
				}
			}
			l.renewing, l.awaitingLease = false, nil
		}
		l.whenCurrent(0, func() { end(true) }, func() { end(false) })
	}
	if c.held = !holds; c.held && l.renewing && !c.awaitsLease {
		c.awaitsLease = true
		l.awaitingLease = append(l.awaitingLease, c)
	}
	return holds
}

// pullOverhead is about the memory of a waiting request for messages, without its reply subject.
const pullOverhead = 512

// admitPull passes a request for messages to its consumer, once it cannot get a message whose acknowledgement another
// leader had confirmed. Requests keep their order.
func (l *leader) admitPull(now int64, c *Consumer, reply []byte, request *jsapi.PullRequest) {
	if c.doubtedPulls == 0 && l.p.isCurrent() {
		c.dispatch.Pull(now, string(reply), request, (*outlet)(c))
		return
	}
	to, q := bytes.Clone(reply), *request
	c.doubtedPulls++
	l.whenCurrent(len(to)+len(q.Group)+len(q.ID)+pullOverhead, func() {
		if c.doubtedPulls--; c.dispatch == nil {
			l.p.out.status(to, &consumer.Status{Text: consumer.ConsumerDeleted})
			return
		}
		c.dispatch.Pull(l.p.now(), string(to), &q, (*outlet)(c))
		c.wake()
	}, func() {
		c.doubtedPulls--
		l.p.out.returnPull(to, &q)
	})
}

// confirmUnchanged confirms acknowledgements that need no command. A replaced leader would also find nothing to do for
// a message that it does not know.
func (l *leader) confirmUnchanged(replies []byte) {
	if len(replies) == 0 || l.p.isCurrent() {
		l.confirm(replies)
		return
	}
	l.whenCurrent(len(replies), func() { l.confirm(replies) }, func() {}) // without an answer, the client asks again
}

// Elected reports whether this server has won the partition's election. It leads once it has applied the whole log.
func (g *Group) Elected() bool {
	p := g.p
	return p.Assignment().Locations()[p.Log().Leader()] == p.env.Net.Self
}

// PrecedesTerm reports whether b's current messages were sent before this server last began to lead.
func (p *Partition) PrecedesTerm(b *sublist.Batch) bool {
	p.inbox.mu.Lock()
	defer p.inbox.mu.Unlock()
	return p.inbox.fence.Holds(b)
}
