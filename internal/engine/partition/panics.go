package partition

import (
	"fmt"
	"math/rand/v2"

	"dunlin/internal/base/task"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A panic takes the replica offline, like a failed operation on its files: it writes no checkpoint any more, and the
// repairer opens it again from the last one. See docs/adr/0020.

func (lp *loop) label() string {
	return fmt.Sprintf("Stream %q of account %q", lp.p.Name, lp.p.Tenant.Account.Name)
}

// contain does a part of the loop's work. After a panic, it takes the replica offline and returns false.
func (lp *loop) contain(work func()) bool {
	p := lp.p
	if p.env.Tasks.Contain(task.Stream, lp.label, work) == nil {
		return true
	}
	if p.out.pub != nil {
		p.out.pub.Abandon()
	}
	p.out.pub = broker.New(p.Tenant.Account, rand.Uint64())
	p.replica.Fence(task.ErrPanic)
	p.Wake() // the next step ends the leader
	return false
}

// addContained is addMessages. A panic, on the publisher's goroutine, is left to the loop.
func (in *inbox) addContained(run []wire.Msg, domain string) {
	if err := in.p.env.Tasks.Contain(task.Stream, in.p.loop.label, func() { in.addMessages(run, domain) }); err != nil {
		in.batch, in.failed = nil, err // the command may end with half a message
	}
}

// abandonStep cleans up after a panic. Calls get an error. Publishers whose messages were being handled get no answer,
// because those may be in the log.
func (lp *loop) abandonStep() {
	p, in, refuse, then := lp.p, &lp.p.inbox, lp.refuse, lp.then
	lp.work, lp.refuse, lp.then = work{}, nil, nil
	p.replica.Fence(task.ErrPanic)
	p.stepDown(consumer.LeadershipChange, p.ended)
	task.Locked(&in.mu, func() {
		last := in.writers.Batch
		if in.held = 0; in.batch != nil {
			in.held, last = int64(len(in.batch.command)-commandHead), last-1
		}
		in.drained.Broadcast()
		lp.finishBatch(last)
	})
	if refuse != nil {
		lp.contain(func() { refuse(p.ended) })
	}
	if then != nil {
		lp.refuseCommand(then, p.ended)
	}
	p.Wake() // the next step flushes these answers
}

// The following steps of ending a leader may run into what has caused the panic. The other steps still have to happen.

func (lp *loop) endConsumer(c *Consumer, reason string) { lp.contain(func() { c.end(reason) }) }

func (lp *loop) refuseBatch(b *batch, why *jsapi.Error) {
	lp.contain(func() { lp.p.out.refuseAll(b, why) })
}

func (lp *loop) refuseCommand(then func(stream.Result), why *jsapi.Error) {
	lp.contain(func() { then(stream.Result{Err: why}) })
}
