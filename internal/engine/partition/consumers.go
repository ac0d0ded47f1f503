package partition

import (
	"slices"
	"strings"

	"dunlin/internal/base/clock"
	"dunlin/internal/core/account"
	"dunlin/internal/core/consumer"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Consumer is the part of a consumer that delivers. It exists while this server leads the stream, and belongs to the
// stream's loop.
type Consumer struct {
	*replica.Consumer
	p      *Partition
	leader *leader

	dispatch *consumer.Dispatch // nil: the consumer was deleted, or another server leads it
	prefix   string             // the start of its acknowledgement subjects
	deadline clock.Deadline
	ready    bool           // listed in leader.ready
	inFlight bool           // listed in leader.inFlight
	changed  bool           // listed in leader.toReport
	watch    *account.Watch // watches the interest in the deliver subject
	bound    bool

	doubtedPulls int  // requests that wait in admitPull
	held         bool // MayDeliver has ended the current run
	awaitsLease  bool // listed in leader.awaitingLease
}

func (c *Consumer) Deadline() *clock.Deadline { return &c.deadline }

// consumer returns a consumer by its name; nil if there is none.
func (l *leader) consumer(name string) *Consumer {
	if of := l.replica.Consumers.ByName[name]; of != nil {
		c, _ := of.Led.(*Consumer)
		return c
	}
	return nil
}

// consumers returns all consumers; none if l is nil.
func (l *leader) consumers() []*Consumer {
	if l == nil {
		return nil
	}
	list := make([]*Consumer, 0, len(l.replica.Consumers.ByName))
	for _, of := range l.replica.Consumers.ByName {
		if c, ok := of.Led.(*Consumer); ok {
			list = append(list, c)
		}
	}
	return list
}

// visible returns the consumers that users can see, by name. It runs in the loop.
func (l *leader) visible() []*Consumer {
	list := slices.DeleteFunc(l.consumers(), func(c *Consumer) bool { return c.Saved.Config.Direct })
	slices.SortFunc(list, func(a, b *Consumer) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// startConsumer begins to deliver messages for a consumer, whose state includes all committed commands.
func (l *leader) startConsumer(now int64, of *replica.Consumer) {
	config := l.replica.Machine.Config()
	c := &Consumer{Consumer: of, p: l.p, leader: l}
	c.dispatch = consumer.NewDispatch(config, of.Saved.Config, &of.State, l.replica.Store, now)
	c.setAckPrefix()
	of.Led = c
	c.watchInterest()
	c.bind(now)
	l.p.inbox.setKnown(c, true)
	l.p.advisories.consumerLeader(of.Name, of.Saved.Config)
}

// setAckPrefix sets the subjects at which clients acknowledge messages.
func (c *Consumer) setAckPrefix() {
	c.prefix = jsapi.Scoped(jsapi.AckPrefix(c.p.Name, c.Name), c.p.Tenant.replyScope())
	consumer.SetAckPrefix(c.dispatch, c.prefix)
}

// end stops delivering. Clients that are waiting for messages receive the reason.
func (c *Consumer) end(reason string) {
	c.p.inbox.setKnown(c, false)
	if c.watch != nil {
		c.watch.Stop()
	}
	c.leader.timers.Set(c, 0)
	c.dispatch.End(reason, (*outlet)(c))
	c.dispatch, c.Led = nil, nil
}

// Configured implements replica.Led.
func (c *Consumer) Configured(now int64) {
	c.dispatch.Update(c.Saved.Config)
	if c.watch != nil {
		c.watch.Stop()
		c.watch = nil
	}
	c.watchInterest()
	c.bind(now)
}

// Paused implements replica.Led.
func (c *Consumer) Paused(until int64) {
	c.dispatch.Update(c.Saved.Config)
	c.dispatch.Pause(until)
	c.wake()
}

// Reset implements replica.Led.
func (c *Consumer) Reset(now int64) {
	c.dispatch.Restart(&c.State, c.leader.replica.Store, now)
	c.wake()
}

// Removed implements replica.Led.
func (c *Consumer) Removed() { c.end(consumer.ConsumerDeleted) }

// watchInterest notifies the consumer when clients subscribe to its deliver subject, or unsubscribe.
func (c *Consumer) watchInterest() {
	if to := c.Saved.Config.DeliverSubject; to != "" {
		c.watch = c.p.Tenant.Account.Watch(to, func() { c.p.inbox.noteInterest(c) })
	}
}

// bind finds out whether a client subscribes to the deliver subject.
func (c *Consumer) bind(now int64) {
	if to := c.Saved.Config.DeliverSubject; to != "" {
		_, api := jsapi.ParseAddress(to) // streams may not send API requests
		c.bound = !api && c.p.Tenant.Account.Subs.HasReceiver(to, c.Saved.Config.DeliverGroup)
		c.dispatch.Bind(now, c.bound)
	}
	c.wake()
}

// wake makes the consumer run in the loop's current step.
func (c *Consumer) wake() {
	if !c.ready {
		c.ready = true
		c.leader.ready = append(c.leader.ready, c)
	}
}

// holdConsumers prevents all consumers from running until wakeConsumers.
func (l *leader) holdConsumers() {
	for _, c := range l.ready {
		c.ready = false
	}
	l.ready = nil
}

func (l *leader) wakeConsumers() {
	for _, c := range l.consumers() {
		c.wake()
	}
}

// wakeForNewMessages wakes the consumers that are waiting for messages after last.
func (l *leader) wakeForNewMessages(last uint64) {
	l.replica.Consumers.Added(last, func(of *replica.Consumer) {
		if c, ok := of.Led.(*Consumer); ok && !c.ready && c.dispatch.Hungry() {
			c.wake()
		}
	})
}

// noteInFlight records that a consumer has messages in flight, which may leave the stream.
func (l *leader) noteInFlight(c *Consumer) {
	if !c.inFlight && c.dispatch.Flying() > 0 {
		c.inFlight = true
		l.inFlight = append(l.inFlight, c)
	}
}

// forgetRemoved makes consumers forget messages that have left the stream, because of a purge or otherwise.
func (l *leader) forgetRemoved(first, removals uint64, purged bool) {
	st := l.replica.Store
	if st.Removals() == removals && st.First() == first {
		return
	}
	l.inFlight = slices.DeleteFunc(l.inFlight, func(c *Consumer) bool {
		if c.dispatch != nil && c.dispatch.Flying() > 0 {
			if c.dispatch.Purge(st) {
				c.wake()
			}
			return false
		}
		c.inFlight = false
		return true
	})
	if !purged {
		return
	}
	for _, c := range l.consumers() {
		c.dispatch.Purged(st)
		c.wake()
	}
}
