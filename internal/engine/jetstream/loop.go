package jetstream

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
)

// run is the loop. It ends when there is nothing left to do.
func (p *Partition) run(context.Context) {
	runtime.Gosched() // so that others whose messages have already arrived share the first command, and its sync
	for p.step() {
	}
}

// work is what the loop has taken out of the inbox.
type work struct {
	batch           *batch // to be proposed, nil if there is none or earlier ones are pending
	number          uint64 // of the batch
	commits         []commit
	inputs          []consumerInput
	text            []byte // of the letters and notes
	notes           []batchNote
	batchDeadline   int64 // see batching.due
	copies          sourcing.Queue
	interestChanged []*Consumer
	term            *uint64 // in which this server leads the stream from now on, 0 if it does not; nil: unchanged
	failed          error
	timerFired      bool
}

// awaitWork empties the inbox, and waits while the only thing left is messages in the log. It returns false if there is
// nothing to do: then the loop ends.
func (p *Partition) awaitWork() bool {
	in := &p.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	for !p.collect() {
		if in.ending || p.batchesInLog() == 0 {
			return false
		}
		// The log will answer soon. A new goroutine would first have to grow its stack.
		for in.waiting = true; in.waiting; {
			p.woken.Wait()
		}
		in.mu.Unlock()
		runtime.Gosched() // as at the beginning
		in.mu.Lock()
	}
	return true
}

func (p *Partition) batchesInLog() int {
	if p.leader == nil {
		return 0
	}
	return p.leader.batches
}

// collect is take without waiting.
func (p *Partition) collect() bool {
	in, w := &p.inbox, &p.work
	w.commits, in.commits = in.commits, w.commits[:0]
	w.inputs, in.inputs = in.inputs, w.inputs[:0]
	w.text, in.text = in.text, w.text[:0]
	w.notes, in.notes, w.batchDeadline = in.notes, w.notes[:0], in.due
	w.copies.Reset()
	w.copies, in.copies = in.copies, w.copies
	w.interestChanged, in.interestChanged = in.interestChanged, w.interestChanged[:0]
	w.failed, w.timerFired, w.term, in.failed, in.timerFired, in.term = in.failed, in.timerFired, in.term, nil, false, nil
	p.ops = append(p.ops, in.ops...)
	clear(in.ops)
	in.ops = in.ops[:0]
	if w.batch = nil; p.batchesInLog() < batchesMax {
		w.batch, w.number, in.batch = in.batch, in.writers.batch, nil
	}
	in.active = w.batch != nil || len(w.commits)+len(w.inputs)+len(w.notes)+w.copies.Len()+len(w.interestChanged) > 0 ||
		w.failed != nil || w.timerFired || w.term != nil || p.canOperate() || p.leader != nil && (len(p.leader.ready) > 0 || p.ended != nil)
	return in.active
}

// step takes everything that is waiting, and does it.
func (p *Partition) step() bool {
	if !p.awaitWork() {
		return false
	}
	now := p.now()
	if p.pub == nil { // it was idle
		p.pub = broker.New(p.tenant.account, rand.Uint64())
	}
	p.pub.Now = time.Now().UnixNano()
	p.prepare(now)
	if p.declines() {
		p.decline()
	} else if p.handle(now); !p.declines() {
		p.deliverAll(now)
	}
	if p.ended != nil {
		p.stepDown(consumer.LeadershipChange, p.ended)
	}
	p.pub.FlushAll()
	p.pub.Slow, p.pub.SlowBy = nil, 0 // consumers have their own flow control
	if p.ended == nil {
		p.handleDamage(now)
		p.save(now)
		p.schedule()
	}
	return true
}

// prepare opens the files of a stream that was idle, and makes it lead or follow.
func (p *Partition) prepare(now int64) {
	w := &p.work
	if w.timerFired {
		p.planned = 0
	}
	if p.ended == nil && p.replica.State() == replica.Idle {
		if err := p.replica.Wake(); err != nil {
			p.replica.Fence(err)
		}
	}
	if w.batch != nil || len(w.commits)+len(w.inputs)+w.copies.Len() > 0 || slices.ContainsFunc(p.ops, op.isWork) {
		p.lastWork = now
	}
	if w.term != nil && p.applyCommits() { // the log committed them earlier
		w.commits = w.commits[:0]
		p.setTerm(*w.term)
		if p.leader != nil {
			p.leader.startSources(p.settings())
			p.leader.notifyOrphans()
		}
	}
}

// handle does the work from the inbox. It first gives the log its next command, so that the log has something to write
// while the last one is being applied.
func (p *Partition) handle(now int64) {
	l, w := p.leader, &p.work
	if len(w.notes) > 0 || w.batchDeadline != 0 {
		p.answerBatches(now)
	}
	if w.batch != nil {
		l.proposeBatch(now, w.batch, w.number)
	}
	if !p.applyCommits() {
		return
	}
	for i := range w.inputs {
		l.handleInput(now, &w.inputs[i])
	}
	w.copies.Take(now)
	for _, from := range l.sources {
		from.Tend(now)
	}
	for _, c := range w.interestChanged {
		if c.dispatch != nil {
			c.bind(now)
		}
	}
	for p.canOperate() && !p.declines() {
		p.nextOp().run()
	}
}

// deliverAll makes the leader do everything that is due.
func (p *Partition) deliverAll(now int64) {
	l := p.leader
	l.tick(now)
	if len(p.work.commits) > 0 {
		p.pub.FlushAll() // publishers do not have to wait until every consumer has its messages
	}
	l.deliver(now)
	l.deleteInactive()
	l.report(now)
}

// applyCommits applies what the log has committed. It returns false if the stream has ended.
func (p *Partition) applyCommits() bool {
	w := &p.work
	for i := range w.commits {
		if p.ended == nil {
			p.committed(&w.commits[i])
		}
	}
	clear(w.commits) // otherwise they would stay in memory until there are others
	if w.failed != nil && p.ended == nil {
		p.freeze(w.failed)
	}
	w.failed = nil
	return p.ended == nil
}

// canOperate reports whether the next API call can be executed.
func (p *Partition) canOperate() bool {
	return len(p.ops) > 0 && (p.ops[0].after <= p.appliedBatch || p.ended != nil)
}

func (p *Partition) nextOp() op {
	o := p.ops[0]
	p.ops[0] = op{}
	p.ops = p.ops[1:]
	return o
}

// declines reports whether the stream accepts nothing new, because it has ended, is about to, or is led by another
// server.
func (p *Partition) declines() bool {
	return p.ended != nil || p.leader == nil || p.leader.stopping != nil || p.leader.leaving
}

// decline answers for a stream that accepts nothing new. Pending work still gets its answer.
func (p *Partition) decline() {
	p.applyCommits() // some calls are waiting for that
	why := p.ended
	switch {
	case why != nil:
	case p.leader == nil || p.leader.leaving:
		why = jsapi.ErrClusterNotAvail
	default:
		why = jsapi.ErrNotEnabledForAccount
	}
	if b := p.work.batch; b != nil {
		p.releaseBatch(b, p.work.number)
		if p.leader != nil || p.ended != nil { // otherwise the new leader may have the messages, too
			p.refuseAll(b, why)
		}
		b.free()
	}
	for p.canOperate() {
		if o := p.nextOp(); o.anywhere && p.ended == nil {
			o.run()
		} else {
			o.refuse(why)
		}
	}
	if l := p.leader; l != nil {
		if p.declines() { // otherwise it has just started to deliver again
			l.holdConsumers()
		}
		l.stopIfSettled()
	}
}

// refuseAll tells the publishers of a batch that none of it was stored.
func (p *Partition) refuseAll(b *batch, why *jsapi.Error) {
	for i := range b.whole {
		p.refuse(b.reply(b.whole[i].replyRef), why)
	}
	p.appliedFast(b, nil, why)
	for _, list := range [...][]replyRef{b.acks, b.refused} {
		for _, w := range list {
			p.refuse(b.reply(w), why)
		}
	}
}

// committed applies a command of the log. The leader answers the clients that are waiting for it.
func (p *Partition) committed(c *commit) {
	if c.members != nil {
		p.replica.SetMembers(*c.members)
	}
	if p.leader != nil {
		p.leader.committed(c)
	} else {
		_, _ = p.apply(c) // in case of an error, the stream has ended
		p.answerAudit()
	}
}

// apply applies a committed command, and wakes the consumers that want the messages that it has stored.
func (p *Partition) apply(c *commit) (*stream.Outcome, error) {
	st := p.replica.Store
	last, first, removals := st.Last(), st.First(), st.Removals()
	out, err := p.replica.Apply(c.at, c.body)
	if err != nil {
		return nil, err
	}
	p.updateUsage()
	if l := p.leader; l != nil && len(c.body) > 0 {
		l.wakeForNewMessages(last)
		if kind := stream.Kind(c.body[1]); kind != stream.KindConsumer || out.Expired {
			l.forgetRemoved(first, removals, kind == stream.KindPurge)
		}
	}
	return out, nil
}

// releaseBatch returns the space of a batch to publishers.
func (p *Partition) releaseBatch(b *batch, number uint64) {
	p.finishBatch(number)
	p.inbox.mu.Lock()
	p.inbox.held -= int64(len(b.command) - commandHead)
	p.inbox.mu.Unlock()
	p.drained.Broadcast()
}

// finishBatch records that a batch is done. Earlier ones may still be pending.
func (p *Partition) finishBatch(number uint64) {
	p.lastBatch = max(p.lastBatch, number)
	if p.batchesInLog() == 0 {
		p.appliedBatch = p.lastBatch
	}
}

// schedule arranges for the stream to be woken when something is due next.
func (p *Partition) schedule() {
	next := int64(0)
	sooner := func(at int64) {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	sooner(p.idleAt())
	if l := p.leader; l != nil && !p.declines() { // otherwise it does none of that
		sooner(p.work.batchDeadline)
		sooner(l.timers.Next())
		sooner(l.reportAt)
		for _, from := range l.sources {
			sooner(from.Due())
		}
		if p.replica.State() == replica.Idle {
			sooner(p.idleUntil)
		} else if at, ok := p.replica.Machine.Due(); ok && !l.ticking {
			sooner(max(at, l.tickAt))
		}
	}
	if next != p.planned {
		p.planned = next
		p.engine.scheduler.Set(p, next)
	}
}
