package partition

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
)

// loop does a partition's work, on a goroutine that exists only while there is some.
type loop struct {
	p            *Partition
	work         work
	ops          []op
	appliedBatch uint64    // the number of the last batch that was applied, as were all before it
	lastBatch    uint64    // the number of the last batch that was applied or refused
	planned      int64     // when the scheduler will wake the partition
	began        time.Time // of the current step

	// These answer the call that is being executed, or whose command is being applied, if that panics.
	refuse func(*jsapi.Error)
	then   func(stream.Result)
}

// run is the loop. It ends when there is nothing left to do.
func (lp *loop) run(context.Context) {
	runtime.Gosched() // lets more publishers share the first command, and its sync
	for lp.step() {
	}
}

// work is what the loop has taken out of the inbox.
type work struct {
	batch           *batch // the next batch to propose; nil if there is none, or the log has enough
	number          uint64 // the batch's number
	commits         []commit
	inputs          []consumerInput
	text            []byte // holds the spans of inputs and notes
	notes           []batchNote
	batchDeadline   int64 // see batching.due
	copies          sourcing.Queue
	interestChanged []*Consumer
	term            *uint64 // the term in which this server leads, or 0; nil: unchanged
	failed          error
	timerFired      bool
}

// awaitWork empties the inbox, and waits while the only thing left is messages in the log. It returns false if there is
// nothing to do: then the loop ends.
func (lp *loop) awaitWork() bool {
	in := &lp.p.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	for !lp.collect() {
		if in.ending || lp.batchesInLog() == 0 {
			return false
		}
		// The log will answer soon. A new goroutine would first have to grow its stack.
		for in.waiting = true; in.waiting; {
			lp.p.inbox.woken.Wait()
		}
		in.mu.Unlock()
		runtime.Gosched() // as in run
		in.mu.Lock()
	}
	return true
}

func (lp *loop) batchesInLog() int {
	if lp.p.leader == nil {
		return 0
	}
	return lp.p.leader.batches
}

// collect moves the contents of the inbox to lp.work, and reports whether there is anything to do.
func (lp *loop) collect() bool {
	p := lp.p
	in, w := &p.inbox, &lp.work
	w.commits, in.commits = in.commits, w.commits[:0]
	in.unapplied.Take()
	w.inputs, in.inputs = in.inputs, w.inputs[:0]
	w.text, in.text = in.text, w.text[:0]
	w.notes, p.batching.notes, w.batchDeadline = p.batching.notes, w.notes[:0], p.batching.due
	w.copies.Reset()
	w.copies, in.copies = in.copies, w.copies
	w.interestChanged, in.interestChanged = in.interestChanged, w.interestChanged[:0]
	w.failed, w.timerFired, w.term, in.failed, in.timerFired, in.term = in.failed, in.timerFired, in.term, nil, false, nil
	lp.ops = append(lp.ops, in.ops...)
	clear(in.ops)
	in.ops = in.ops[:0]
	if w.batch = nil; lp.batchesInLog() < batchesMax {
		w.batch, w.number, in.batch = in.batch, in.writers.Batch, nil
	}
	in.active = w.batch != nil || len(w.commits)+len(w.inputs)+len(w.notes)+w.copies.Len()+len(w.interestChanged) > 0 ||
		w.failed != nil || w.timerFired || w.term != nil || lp.hasReadyOp() || p.leader != nil && (len(p.leader.ready) > 0 || p.ended != nil)
	return in.active
}

// step does all waiting work. It returns false if there was none.
func (lp *loop) step() bool {
	if !lp.awaitWork() {
		return false
	}
	if errors.Is(lp.work.failed, task.ErrPanic) || !lp.contain(lp.doWork) {
		lp.abandonStep()
	}
	return true
}

func (lp *loop) doWork() {
	p := lp.p
	now := p.now()
	if p.out.pub == nil { // it was idle
		p.out.pub = broker.New(p.Tenant.Account, rand.Uint64())
	}
	lp.began = time.Now()
	p.out.pub.Now = lp.began.UnixNano()
	lp.prepare(now)
	if p.declines() {
		lp.decline()
	} else if lp.handle(now); !p.declines() {
		lp.deliverAll(now)
	}
	if p.repairer.checkStore(now); p.ended != nil {
		p.stepDown(consumer.LeadershipChange, p.ended)
	}
	p.out.pub.FlushAll()
	p.out.pub.Slow, p.out.pub.SlowBy = nil, 0 // consumers have their own flow control
	if p.ended == nil {
		p.checkpointer.save(now)
		lp.schedule()
	}
}

// prepare opens the files of a stream that was idle, and makes it lead or follow.
func (lp *loop) prepare(now int64) {
	p := lp.p
	w := &lp.work
	if w.timerFired {
		lp.planned = 0
	}
	if p.ended == nil && p.replica.State() == replica.Idle {
		if err := p.replica.Wake(); err != nil {
			p.replica.Fence(err)
		}
	}
	if w.batch != nil || len(w.commits)+len(w.inputs)+w.copies.Len() > 0 || slices.ContainsFunc(lp.ops, op.isWork) {
		p.checkpointer.lastWork = now
	}
	if w.term != nil && lp.applyCommits() { // the log committed them earlier
		w.commits = w.commits[:0]
		p.setTerm(*w.term)
		if p.leader != nil {
			p.leader.startSources(p.settings.latest())
			p.leader.notifyOrphans()
		}
	}
}

// dropEarlier makes a new leader ignore the messages that were sent before its term, including those that are still on
// their way: another leader may have stored a copy. It precedes the leader's subscriptions, so that it affects no
// message that is sent because of them.
func (lp *loop) dropEarlier() {
	in, fence := &lp.p.inbox, lp.p.Tenant.Account.Fence()
	in.mu.Lock()
	earlier, last := [...]*batch{lp.work.batch, in.batch}, in.writers.Batch
	in.fence, in.batch, lp.work.batch = fence, nil, nil
	in.mu.Unlock()
	for _, b := range earlier {
		if b != nil {
			lp.releaseBatch(b, last)
			b.free()
		}
	}
}

// handle does the work from the inbox. It first gives the log its next command, so that the log has something to write
// while the last one is being applied.
func (lp *loop) handle(now int64) {
	l, w := lp.p.leader, &lp.work
	if len(w.notes) > 0 || w.batchDeadline != 0 {
		lp.p.batching.answer(now)
	}
	if w.batch != nil {
		l.proposeBatch(now, w.batch, w.number)
	}
	if !lp.applyCommits() {
		return
	}
	for i := range w.inputs {
		l.handleInput(now, &w.inputs[i])
	}
	w.copies.Take(now)
	for _, from := range l.sources {
		from.Tend(now)
		if from.Mirror() {
			l.mirrorGets.tend(now, l, from)
		}
	}
	for _, c := range w.interestChanged {
		if c.dispatch != nil {
			c.bind(now)
		}
	}
	for lp.hasReadyOp() && !lp.p.declines() {
		lp.execute(lp.nextOp())
	}
}

// deliverAll makes the leader do everything that is due.
func (lp *loop) deliverAll(now int64) {
	l := lp.p.leader
	l.tick(now)
	if len(lp.work.commits) > 0 {
		lp.p.out.pub.FlushAll() // publishers do not have to wait until every consumer has its messages
	}
	l.deliver(now)
	l.deleteInactive()
	l.report(now)
}

// applyCommits applies what the log has committed. It returns false if the stream has ended.
func (lp *loop) applyCommits() bool {
	p := lp.p
	w := &lp.work
	for i := range w.commits {
		if p.ended == nil {
			lp.committed(&w.commits[i])
		}
	}
	clear(w.commits) // otherwise they would stay in memory until there are others
	if w.failed != nil && p.ended == nil {
		p.freeze(w.failed)
	}
	w.failed = nil
	return p.ended == nil
}

// hasReadyOp reports whether the next API call can be executed.
func (lp *loop) hasReadyOp() bool {
	return len(lp.ops) > 0 && (lp.ops[0].after <= lp.appliedBatch || lp.p.ended != nil)
}

func (lp *loop) nextOp() op {
	o := lp.ops[0]
	lp.ops[0] = op{}
	lp.ops = lp.ops[1:]
	return o
}

func (lp *loop) execute(o op) {
	lp.refuse = o.refuse
	o.run()
	lp.refuse = nil
}

// decline answers for a stream that accepts nothing new. Pending work still gets its answer.
func (lp *loop) decline() {
	p := lp.p
	lp.applyCommits() // some calls are waiting for that
	why := p.ended
	switch {
	case why != nil:
	case p.leader == nil || p.handingOver.Load():
		why = jsapi.ErrClusterNotAvail
	default:
		why = jsapi.ErrNotEnabledForAccount
	}
	if b := lp.work.batch; b != nil {
		lp.releaseBatch(b, lp.work.number)
		if p.leader != nil || p.ended != nil { // otherwise the new leader may have the messages, too
			p.out.refuseAll(b, why)
		}
		b.free()
	}
	lp.returnInputs()
	for lp.hasReadyOp() {
		if o := lp.nextOp(); o.refuse == nil || o.anywhere && p.ended == nil {
			lp.execute(o)
		} else {
			o.refuse(why)
		}
	}
	if l := p.leader; l != nil {
		if p.declines() { // otherwise it has just started to deliver again
			l.holdConsumers()
		}
		if len(l.confirms) > 0 && l.reporting == 0 && p.ended == nil { // they were waiting for the last report
			l.reportNow(p.now())
		}
		l.stopIfSettled()
	}
}

// committed applies a command of the log. The leader answers the clients that are waiting for it.
func (lp *loop) committed(c *commit) {
	p := lp.p
	if c.members != nil {
		p.replica.SetMembers(*c.members)
	}
	if p.leader != nil {
		p.leader.committed(c)
	} else {
		_, _ = lp.apply(c) // in case of an error, the stream has ended
		p.auditor.answer()
	}
}

// apply applies a committed command, and wakes the consumers that want the messages that it has stored.
func (lp *loop) apply(c *commit) (*stream.Outcome, error) {
	p := lp.p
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
func (lp *loop) releaseBatch(b *batch, number uint64) {
	p := lp.p
	lp.finishBatch(number)
	p.inbox.mu.Lock()
	p.inbox.held -= int64(len(b.command) - commandHead)
	p.inbox.mu.Unlock()
	p.inbox.drained.Broadcast()
}

// finishBatch records that a batch is done. Earlier ones may still be pending.
func (lp *loop) finishBatch(number uint64) {
	lp.lastBatch = max(lp.lastBatch, number)
	if lp.batchesInLog() == 0 {
		lp.appliedBatch = lp.lastBatch
	}
}

// schedule arranges for the stream to be woken when something is due next.
func (lp *loop) schedule() {
	p := lp.p
	next := int64(0)
	sooner := func(at int64) {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	sooner(p.checkpointer.idleAt())
	if l := p.leader; l != nil && !p.declines() { // only an active leader has these timers
		sooner(lp.work.batchDeadline)
		sooner(l.timers.Next())
		sooner(l.reportAt)
		for _, from := range l.sources {
			sooner(from.Due())
			if from.Mirror() {
				sooner(l.mirrorGets.checkAt)
			}
		}
		if p.replica.State() == replica.Idle {
			sooner(p.checkpointer.idleUntil)
		} else if at, ok := p.replica.Machine.Due(); ok && !l.ticking {
			sooner(max(at, l.tickAt))
		}
	}
	if next != lp.planned {
		lp.planned = next
		p.env.scheduler.Set(p, next)
	}
}
