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
func (s *Stream) run(context.Context) {
	runtime.Gosched() // so that others whose messages have already arrived share the first command, and its sync
	for s.turn() {
	}
}

// work is what the loop has taken out of the inbox.
type work struct {
	batch   *batch // to be proposed, nil if there is none or earlier ones are pending
	number  uint64 // of the batch
	commits []commit
	letters []letter
	text    []byte // of the letters and notes
	notes   []batchNote
	endOf   int64 // see batching.due
	copies  sourcing.Queue
	heard   []*Consumer
	term    *uint64 // in which this server leads the stream from now on, 0 if it does not; nil: unchanged
	failed  error
	rang    bool
}

// take empties the inbox, and waits while the only thing left is messages in the log. It returns false if there is
// nothing to do: then the loop ends.
func (s *Stream) take() bool {
	in := &s.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	for !s.collect() {
		if in.ending || s.batchesInLog() == 0 {
			return false
		}
		// The log will answer soon. A new goroutine would first have to grow its stack.
		for in.awaits = true; in.awaits; {
			s.again.Wait()
		}
		in.mu.Unlock()
		runtime.Gosched() // as at the beginning
		in.mu.Lock()
	}
	return true
}

func (s *Stream) batchesInLog() int {
	if s.leader == nil {
		return 0
	}
	return s.leader.batches
}

// collect is take without waiting.
func (s *Stream) collect() bool {
	in, w := &s.inbox, &s.work
	w.commits, in.commits = in.commits, w.commits[:0]
	w.letters, in.letters = in.letters, w.letters[:0]
	w.text, in.text = in.text, w.text[:0]
	w.notes, in.notes, w.endOf = in.notes, w.notes[:0], in.due
	w.copies.Reset()
	w.copies, in.copies = in.copies, w.copies
	w.heard, in.heard = in.heard, w.heard[:0]
	w.failed, w.rang, w.term, in.failed, in.rang, in.term = in.failed, in.rang, in.term, nil, false, nil
	s.ops = append(s.ops, in.ops...)
	clear(in.ops)
	in.ops = in.ops[:0]
	if w.batch = nil; s.batchesInLog() < batchesMax {
		w.batch, w.number, in.batch = in.batch, in.writers.batch, nil
	}
	in.active = w.batch != nil || len(w.commits)+len(w.letters)+len(w.notes)+w.copies.Len()+len(w.heard) > 0 ||
		w.failed != nil || w.rang || w.term != nil || s.canOperate() || s.leader != nil && (len(s.leader.ready) > 0 || s.ended != nil)
	return in.active
}

// turn takes everything that is waiting, and does it.
func (s *Stream) turn() bool {
	if !s.take() {
		return false
	}
	now := s.now()
	if s.pub == nil { // it was idle
		s.pub = broker.New(s.tenant.account, rand.Uint64())
	}
	s.pub.Now = time.Now().UnixNano()
	s.prepare(now)
	if s.declines() {
		s.decline()
	} else if s.handle(now); !s.declines() {
		s.deliverAll(now)
	}
	if s.ended != nil {
		s.follow(consumer.LeadershipChange, s.ended)
	}
	s.pub.FlushAll()
	s.pub.Slow, s.pub.SlowBy = nil, 0 // consumers have their own flow control
	if s.ended == nil {
		s.tendDamage(now)
		s.save(now)
		s.plan()
	}
	return true
}

// prepare opens the files of a stream that was idle, and makes it lead or follow.
func (s *Stream) prepare(now int64) {
	w := &s.work
	if w.rang {
		s.planned = 0
	}
	if s.ended == nil && s.replica.State() == replica.Idle {
		if err := s.replica.Wake(); err != nil {
			s.replica.Fence(err)
		}
	}
	if w.batch != nil || len(w.commits)+len(w.letters)+w.copies.Len() > 0 || slices.ContainsFunc(s.ops, op.works) {
		s.worked = now
	}
	if w.term != nil && s.applyCommits() { // the log committed them earlier
		w.commits = w.commits[:0]
		s.obey(*w.term)
		if s.leader != nil {
			s.leader.copyFrom(s.settings())
			s.leader.tellOrphans()
		}
	}
}

// handle does the work from the inbox. It first gives the log its next command, so that the log has something to write
// while the last one is being applied.
func (s *Stream) handle(now int64) {
	l, w := s.leader, &s.work
	if len(w.notes) > 0 || w.endOf != 0 {
		s.tendBatches(now)
	}
	if w.batch != nil {
		l.proposeBatch(now, w.batch, w.number)
	}
	if !s.applyCommits() {
		return
	}
	for i := range w.letters {
		l.read(now, &w.letters[i])
	}
	w.copies.Take(now)
	for _, from := range l.sources {
		from.Tend(now)
	}
	for _, c := range w.heard {
		if c.dispatch != nil {
			c.bind(now)
		}
	}
	for s.canOperate() && !s.declines() {
		s.nextOp().run()
	}
}

// deliverAll makes the leader do everything that is due.
func (s *Stream) deliverAll(now int64) {
	l := s.leader
	l.tick(now)
	if len(s.work.commits) > 0 {
		s.pub.FlushAll() // publishers do not have to wait until every consumer has its messages
	}
	l.deliver(now)
	l.dismiss()
	l.report(now)
}

// applyCommits applies what the log has committed. It returns false if the stream has ended.
func (s *Stream) applyCommits() bool {
	w := &s.work
	for i := range w.commits {
		if s.ended == nil {
			s.committed(&w.commits[i])
		}
	}
	clear(w.commits) // otherwise they would stay in memory until there are others
	if w.failed != nil && s.ended == nil {
		s.freeze(w.failed)
	}
	w.failed = nil
	return s.ended == nil
}

// canOperate reports whether the next API call can be executed.
func (s *Stream) canOperate() bool {
	return len(s.ops) > 0 && (s.ops[0].after <= s.batches || s.ended != nil)
}

func (s *Stream) nextOp() op {
	o := s.ops[0]
	s.ops[0] = op{}
	s.ops = s.ops[1:]
	return o
}

// declines reports whether the stream accepts nothing new, because it has ended, is about to, or is led by another
// server.
func (s *Stream) declines() bool {
	return s.ended != nil || s.leader == nil || s.leader.stopping != nil || s.leader.leaving
}

// decline answers for a stream that accepts nothing new. Pending work still gets its answer.
func (s *Stream) decline() {
	s.applyCommits() // some calls are waiting for that
	why := s.ended
	switch {
	case why != nil:
	case s.leader == nil || s.leader.leaving:
		why = jsapi.ErrClusterNotAvail
	default:
		why = jsapi.ErrNotEnabledForAccount
	}
	if b := s.work.batch; b != nil {
		s.settle(b, s.work.number)
		if s.leader != nil || s.ended != nil { // otherwise the new leader may have the messages, too
			s.refuseAll(b, why)
		}
		b.free()
	}
	for s.canOperate() {
		if o := s.nextOp(); o.anywhere && s.ended == nil {
			o.run()
		} else {
			o.refuse(why)
		}
	}
	if l := s.leader; l != nil {
		if s.declines() { // otherwise it has just started to deliver again
			l.holdConsumers()
		}
		l.stopIfSettled()
	}
}

// refuseAll tells the publishers of a batch that none of it was stored.
func (s *Stream) refuseAll(b *batch, why *jsapi.Error) {
	for i := range b.whole {
		s.refuse(b.reply(b.whole[i].wanted), why)
	}
	s.appliedFast(b, nil, why)
	for _, list := range [...][]wanted{b.wanted, b.refused} {
		for _, w := range list {
			s.refuse(b.reply(w), why)
		}
	}
}

// committed applies a command of the log. The leader answers the clients that are waiting for it.
func (s *Stream) committed(c *commit) {
	if c.members != nil {
		s.replica.SetMembers(*c.members)
	}
	if s.leader != nil {
		s.leader.committed(c)
	} else {
		_, _ = s.apply(c) // in case of an error, the stream has ended
		s.answerAudit()
	}
}

// apply applies a committed command, and wakes the consumers that want the messages that it has stored.
func (s *Stream) apply(c *commit) (*stream.Outcome, error) {
	st := s.replica.Store
	last, first, removals := st.Last(), st.First(), st.Removals()
	out, err := s.replica.Apply(c.at, c.body)
	if err != nil {
		return nil, err
	}
	s.measure()
	if l := s.leader; l != nil && len(c.body) > 0 {
		l.stored(last)
		if kind := stream.Kind(c.body[1]); kind != stream.KindConsumer || out.Expired {
			l.removed(first, removals, kind == stream.KindPurge)
		}
	}
	return out, nil
}

// settle returns the space of a batch to publishers.
func (s *Stream) settle(b *batch, number uint64) {
	s.passed(number)
	s.inbox.mu.Lock()
	s.inbox.held -= int64(len(b.command) - commandHead)
	s.inbox.mu.Unlock()
	s.drained.Broadcast()
}

// passed records that a batch is done. Earlier ones may still be pending.
func (s *Stream) passed(number uint64) {
	s.lastPassed = max(s.lastPassed, number)
	if s.batchesInLog() == 0 {
		s.batches = s.lastPassed
	}
}

// plan arranges for the stream to be woken when something is due next.
func (s *Stream) plan() {
	next := int64(0)
	sooner := func(at int64) {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	sooner(s.restAt())
	if l := s.leader; l != nil && !s.declines() { // otherwise it does none of that
		sooner(s.work.endOf)
		sooner(l.agenda.first())
		sooner(l.reportAt)
		for _, from := range l.sources {
			sooner(from.Due())
		}
		if s.replica.State() == replica.Idle {
			sooner(s.restUntil)
		} else if at, ok := s.replica.Machine.Due(); ok && !l.ticking {
			sooner(max(at, l.tickAt))
		}
	}
	if next != s.planned {
		s.planned = next
		s.engine.wheel.wake(s, next)
	}
}
