package partition

import (
	"cmp"
	"slices"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// pendingConsumer is a consumer with an uncommitted change. Other requests for it wait: two clients that create the
// same consumer at once must get the same one.
type pendingConsumer struct {
	config  *jsapi.ConsumerConfig
	waiting []op
}

// InTurn calls run once no change of a consumer is pending, or refuse if the leader ends first.
func (h Handle) InTurn(consumer string, run func(), refuse func(*jsapi.Error)) {
	if pending := h.p.leader.pendingConsumers[consumer]; pending != nil {
		pending.waiting = append(pending.waiting, op{run: run, refuse: refuse})
		return
	}
	run()
}

// changeConsumer proposes a change of a consumer, and calls then once it is applied, or else fail. config is the
// configuration after the change.
func (l *leader) changeConsumer(config *jsapi.ConsumerConfig, command []byte, then func(), fail func(*jsapi.Error)) {
	if l.pendingConsumers == nil {
		l.pendingConsumers = map[string]*pendingConsumer{}
	}
	l.pendingConsumers[config.Name] = &pendingConsumer{config: config}
	done := func(result stream.Result) {
		if result.Err != nil {
			fail(result.Err)
		} else {
			then()
		}
		l.runWaiting(config.Name)
	}
	if err := l.proposeAs(l.kindFor(config), command, done); err != nil {
		done(stream.Result{Err: l.p.env.storeError(err)})
	}
}

// PutConsumer creates or changes a consumer whose configuration has been checked. unnamed means that the server chose
// its name. With rewind, an existing consumer continues after its ack floor.
func (h Handle) PutConsumer(c *jsapi.ConsumerConfig, unnamed, rewind bool, then func(*Consumer), fail func(*jsapi.Error)) {
	p, old := h.p, h.Consumer(c.Name)
	saved := replica.SavedConsumer{Created: time.Now().UTC(), Unnamed: unnamed, Config: c}
	if old != nil {
		saved.Created = old.Saved.Created
	}
	command := replica.AppendSet(replica.ConsumerCommand(p.now()), c.Name, &saved)
	if rewind {
		command = replica.AppendState(command, c.Name, consumer.AppendReset(nil, old.State.Floor.Stream+1))
	}
	if old != nil && h.Config().Retention == jsapi.RetainInterest && !slices.Equal(old.Saved.Config.Filters(), c.Filters()) {
		command = replica.AppendRelease(command, old.Saved.Config.Filters())
	}
	p.leader.changeConsumer(c, command, func() {
		current := h.Consumer(c.Name)
		if current == nil {
			fail(jsapi.ErrConsumerNotFound) // the next command deleted it
			return
		}
		if old == nil {
			p.Tenant.adviseConsumer("create", current)
			if until := c.PauseUntil; until != nil && until.After(time.Now()) {
				current.advisePause(true, *until)
			}
		}
		then(current)
		p.out.pub.FlushAll() // so that the client gets ready while its first messages are on their way
	}, fail)
}

// Delete deletes the consumer.
func (c *Consumer) Delete(then func(), fail func(*jsapi.Error)) {
	c.leader.changeConsumer(c.Saved.Config, replica.AppendDelete(replica.ConsumerCommand(c.p.now()), c.Name), func() {
		c.p.Tenant.adviseConsumer("delete", c)
		then()
	}, fail)
}

// deleteInactive deletes consumers that have been unused for too long.
func (l *leader) deleteInactive() {
	inactive := l.inactive
	l.inactive = nil
	for _, c := range inactive {
		command := replica.AppendDelete(replica.ConsumerCommand(l.p.now()), c.Name)
		_ = l.proposeAs(l.kindFor(c.Saved.Config), command, func(stream.Result) { l.p.Tenant.adviseConsumer("delete", c) }) // the consumer will report again that it is unused
	}
}

// Pause pauses the consumer until a time. The zero time, or one in the past, resumes it; remaining is then 0.
func (c *Consumer) Pause(at time.Time, then func(remaining time.Duration), fail func(*jsapi.Error)) {
	now, until, before := c.p.now(), int64(0), c.State.PausedUntil
	if !at.IsZero() {
		until = jsapi.Nanos(at)
	}
	c.leader.changeConsumer(c.Saved.Config, replica.AppendState(replica.ConsumerCommand(now), c.Name, consumer.AppendPause(nil, until)), func() {
		then(time.Duration(max(until, now) - now))
		if until != before {
			c.advisePause(until > now, at.UTC())
		}
	}, fail)
}

// Unpin lets the consumer choose another client.
func (c *Consumer) Unpin() {
	c.dispatch.Unpin("admin", (*outlet)(c))
	c.wake()
}

// Rewind makes the consumer continue at a sequence or, for 0, after its ack floor. then gets the actual sequence.
func (c *Consumer) Rewind(to uint64, then func(seq uint64), fail func(*jsapi.Error)) {
	l := c.leader
	seq, refused := c.State.Resets(c.Saved.Config, l.replica.Store, to)
	if refused != nil {
		fail(refused)
		return
	}
	// The latest acknowledgements go into the log first. Otherwise their messages would stay in a work queue.
	l.reportNow(c.p.now())
	if to == 0 && l.delayed.command == nil {
		seq = max(seq, c.dispatch.AckFloor()+1)
	}
	l.changeConsumer(c.Saved.Config, replica.AppendState(replica.ConsumerCommand(c.p.now()), c.Name, consumer.AppendReset(nil, seq)), func() { then(seq) }, fail)
}

// Resume makes the consumer continue at the positions that it had elsewhere. then gets the sequence after its ack floor.
func (c *Consumer) Resume(at *consumer.Positions, then func(seq uint64), fail func(*jsapi.Error)) {
	state := c.State.GoOn(at)
	c.leader.changeConsumer(c.Saved.Config, replica.AppendWhole(replica.ConsumerCommand(c.p.now()), c.Name, &state), func() { then(state.Floor.Stream + 1) }, fail)
}

// Positions returns the consumer's progress, including what is not in the log yet.
func (c *Consumer) Positions() consumer.Positions { return c.dispatch.Positions() }

// Bound reports whether a client subscribes to the consumer's deliver subject.
func (c *Consumer) Bound() bool { return c.bound }

// runWaiting executes the requests that were waiting for a consumer, or refuses them if the leader has ended: nobody
// would answer what they propose.
func (l *leader) runWaiting(name string) {
	waiting := l.pendingConsumers[name].waiting
	delete(l.pendingConsumers, name)
	for i, o := range waiting {
		if pending := l.pendingConsumers[name]; pending != nil { // an earlier request has proposed another change
			pending.waiting = append(pending.waiting, waiting[i:]...)
			return
		}
		if why := cmp.Or(l.ended, l.p.ended); why != nil {
			o.refuse(why)
		} else {
			o.run()
		}
	}
}
