package partition

import (
	"context"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
)

// A hand-over needs two round trips to drain the links. It waits drainSlack longer for a server that is slow to answer, and
// at most DrainMax in all. Publishers get no responders meanwhile.
const (
	drainSlack = 200 * time.Millisecond
	DrainMax   = 1500 * time.Millisecond
)

// transferPoll is how often a leader checks whether its hand-over has failed.
const transferPoll = 100 * time.Millisecond

// DrainTime is how long to wait for the links of a fence.
func DrainTime(f sublist.Fence) time.Duration { return min(2*f.RoundTrip()+drainSlack, DrainMax) }

// handOver calls transfer, which makes another server lead, once the log has decided about everything that clients have
// sent here. If no server takes over, this one continues.
func (l *leader) handOver(transfer func()) { l.handOverThen(transfer, func() {}) }

// handOverThen is handOver. It calls closed once this leader accepts nothing new.
//
// Messages that are on their way here cannot be passed to the next leader, which may have a copy. So the leader first
// makes the other servers stop sending, and stores what they have sent until then.
func (l *leader) handOverThen(transfer, closed func()) {
	p := l.p
	switch {
	case l.drained != nil:
		l.drained = append(l.drained, closed)
		return
	case l.stopping != nil || p.handingOver.Load():
		closed()
		return
	}
	l.drained = []func(){closed}
	p.subs.retract()
	fence := p.Tenant.Account.Fence()
	if len(fence) == 0 {
		l.transfer(transfer)
		return
	}
	p.env.Tasks.Go("drain", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, DrainTime(fence))
		defer cancel()
		fence.Await(ctx)
		p.Tenant.Account.Fence().Await(ctx) // a publisher may have chosen this server just before the first PONG
		p.Do(func() { l.transferAfterInbox(transfer) })
	})
}

// transferAfterInbox ends the subscriptions, and calls transfer once the messages in the inbox are applied.
func (l *leader) transferAfterInbox(transfer func()) {
	p := l.p
	if p.leader != l {
		return
	}
	p.subs.subscribe(nil)
	next := func() { l.transfer(transfer) }
	p.inbox.mu.Lock()
	p.inbox.ops = append(p.inbox.ops, op{after: p.inbox.writers.Batch, run: next, refuse: func(*jsapi.Error) { next() }})
	p.inbox.wake()
}

// transfer is the last step of a hand-over. From here on, the clients' servers hold pulls and acknowledgements for the
// next leader.
func (l *leader) transfer(transfer func()) {
	p := l.p
	if p.leader != l {
		return
	}
	if l.stopping != nil { // the stream is being closed instead
		l.endDrain()
		return
	}
	p.handingOver.Store(true)
	l.unsubscribeAPI()
	l.endDrain()
	l.stop(func() {
		transfer()
		log := p.Log()
		p.env.Tasks.Go("hand over", func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, HandOverMax)
			defer cancel()
			for (log == nil || !log.Status().Stays) && task.Sleep(ctx, transferPoll) { // it stays if no replica takes over
			}
			p.Do(l.continueLeading)
		})
	})
}

// endDrain ends the retracted subscriptions of a hand-over, if there is one.
func (l *leader) endDrain() {
	waiting := l.drained
	if l.drained = nil; waiting != nil {
		l.p.subs.subscribe(nil)
	}
	for _, closed := range waiting {
		closed()
	}
}

// continueLeading undoes a hand-over after which no other server has taken over.
func (l *leader) continueLeading() {
	if p := l.p; p.leader == l && p.ended == nil {
		p.handingOver.Store(false)
		l.subscribeAPI()
		p.settings.apply()
		l.wakeConsumers()
	}
}

// returnInputs deals with the messages to consumers that have arrived too late for this leader. Acknowledgements are
// sent on to the next one, since repeating them does no harm. A request for messages may have reached it already, so its
// client decides whether to ask again.
func (lp *loop) returnInputs() {
	p, w := lp.p, &lp.work
	if p.ended != nil || p.Log() == nil || p.leader != nil && p.leader.subs != nil {
		return // there is no next leader, or they would come back here
	}
	text := func(s span) []byte { return w.text[s.from:s.to] }
	for i := range w.inputs {
		switch m := &w.inputs[i]; m.kind {
		case ackInput:
			p.Tenant.Client.Request(string(text(m.subject)), string(text(m.reply)), text(m.header), text(m.body))
		case pullInput:
			if q, err := jsapi.ParsePull(text(m.body)); err == nil && len(text(m.reply)) > 0 {
				p.out.returnPull(text(m.reply), &q)
			}
		case flowInput: // the next leader starts its own flow control
		}
	}
}
