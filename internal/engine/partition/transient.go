package partition

import (
	"dunlin/internal/core/account"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// isTransient reports whether a consumer ends with the server that leads it: its state is in memory, and its client
// knows how far it has read, and creates another one. Ordered consumers are of this kind, including those of key-value
// watchers. Their deliveries do not have to be recorded in the log.
func isTransient(c *jsapi.ConsumerConfig) bool {
	return c.MemoryStorage && c.AckPolicy == jsapi.AckNone && c.Durable == ""
}

// isTransient reports whether deliveries of a consumer need not be recorded in the log.
func (c *Consumer) isTransient() bool { return c.leader.kindFor(c.Saved.Config) == journal.Passing }

// kindFor is how to write a change of a consumer to the log: if the consumer ends with the server and no message is
// kept for it, the change need not be synced.
func (l *leader) kindFor(c *jsapi.ConsumerConfig) journal.Kind {
	if isTransient(c) && l.replica.Machine.Config().Retention == jsapi.RetainLimits {
		return journal.Passing
	}
	return journal.Control
}

// endTransient proposes the end of the consumers that ended with the last leader, and returns them. This is the first
// command of the term. Otherwise, the next replay would restore them, and messages that this server never stored would
// be kept for them.
func (l *leader) endTransient() map[*replica.Consumer]bool {
	command, kind := replica.ConsumerCommand(l.p.now()), journal.Passing
	ended := map[*replica.Consumer]bool{}
	for _, c := range l.replica.Consumers.ByName {
		if !isTransient(c.Saved.Config) {
			continue
		}
		ended[c] = true
		command = replica.AppendDelete(command, c.Name)
		kind = min(kind, l.kindFor(c.Saved.Config))
	}
	if len(ended) == 0 || l.proposeAs(kind, command, func(stream.Result) {}) != nil {
		return nil // if the log has no space, they are deleted later because they are unused
	}
	for c := range ended {
		if config := c.Saved.Config; config.Heartbeat > 0 && config.DeliverSubject != "" {
			l.orphanSubjects = append(l.orphanSubjects, config.DeliverSubject)
		}
	}
	return ended
}

// orphans are the deliver subjects to which clients may still be subscribed, although the consumer ended with the last
// leader.
type orphans map[string]*account.Watch

// awaitOrphans watches the orphans. A client that subscribes again is told that it has missed messages: otherwise it
// would wait for several missing heartbeats before it creates another consumer.
func (l *leader) awaitOrphans() {
	if len(l.orphanSubjects) > 0 {
		l.orphans = orphans{}
	}
	for _, to := range l.orphanSubjects {
		l.orphans[to] = l.p.Tenant.Account.Watch(to, func() {
			l.p.enqueue(nil, op{run: func() { l.notifyMissed(to) }, refuse: func(*jsapi.Error) {}})
		})
	}
	l.orphanSubjects = nil
}

// notifyOrphans notifies the clients that are still subscribed. The others are notified when they subscribe again.
func (l *leader) notifyOrphans() {
	subjects := l.orphanSubjects
	l.awaitOrphans()
	for _, to := range subjects {
		l.notifyMissed(to)
	}
}

func (l *leader) notifyMissed(to string) {
	if w := l.orphans[to]; w != nil && l.p.Tenant.Account.Subs.HasReceiver(to, "") {
		missed := consumer.Missed()
		l.p.out.status([]byte(to), &missed)
		w.Stop()
		delete(l.orphans, to)
	}
}

// stop ends all watches.
func (o orphans) stop() {
	for to, w := range o {
		w.Stop()
		delete(o, to)
	}
}
