package partition

import (
	"errors"
	"strconv"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// batchesMax is how many batches of one stream may be pending in the log. There are two, so that the log always has the
// next one when it has written one.
const batchesMax = 2

// tickEvery is how often the time is written to the log. Each entry costs a sync, and as many messages may expire per
// second as were published per second.
const tickEvery = int64(100 * time.Millisecond)

// reportRetry is when to try again if the log had no space for a report or the time.
const reportRetry = int64(time.Second)

// proposal is a pending command, with the clients that wait for it.
type proposal struct {
	at       journal.Position
	made     time.Time // before the log got it
	batch    *batch    // nil unless the command contains messages
	number   uint64    // the batch's number
	then     func(stream.Result)
	report   bool
	command  []byte                // only while it waits for space in the log
	confirms []byte                // reply subjects of acknowledgements, each preceded by its length
	copied   func(*stream.Outcome) // for messages of other streams
	after    func()                // see AfterProposed
}

func (l *leader) addProposal(pr proposal) {
	pr.made = l.p.loop.began
	l.proposals = append(l.proposals, pr)
}

// tick writes the current time to the log, if the state machine has something due.
func (l *leader) tick(now int64) {
	if at, ok := l.replica.Machine.Due(); !ok || max(at, l.tickAt) > now || l.ticking {
		return
	}
	l.ticking = l.propose(stream.Begin(nil, stream.KindNow, now), func(stream.Result) { l.ticking = false }) == nil
	if l.tickAt = now + tickEvery; !l.ticking {
		l.tickAt = now + reportRetry
	}
}

// noSpace returns the reason why the server cannot store messages of the stream now, whether they are published or
// copied from another stream; nil if it can.
func (l *leader) noSpace() *jsapi.Error {
	e := l.p.env
	if !l.p.Tenant.Limits().Covers(l.p.Assignment().Config.Replicas) { // its tier was removed from the account
		return jsapi.ErrNoLimits
	}
	if why := e.Quota.CheckRoom(l.replica.Machine.Config().Storage, 0); why != nil {
		return why
	}
	if l.replica.Durable() && !e.Quota.Disk.Accepts() {
		return jsapi.ErrStorageResourcesExceeded
	}
	return nil
}

// proposeBatch proposes messages to the log.
func (l *leader) proposeBatch(now int64, b *batch, number uint64) {
	command, why := b.command, (*jsapi.Error)(nil)
	if b.n > 0 {
		why = l.noSpace()
	}
	if limit, near := l.p.allowance(); near && b.n > 0 && why == nil {
		if l.batches == 0 && l.replica.Machine.Barred(command, limit) {
			why = jsapi.ErrAccountResourcesExceeded
		} else {
			b.within = stream.Within(b.within[:0], command, limit)
			command = b.within
		}
	}
	if why != nil {
		l.p.loop.releaseBatch(b, number)
		l.p.out.refuseAll(b, why)
		b.free()
		return
	}
	for _, w := range b.refused {
		l.p.out.refuse(b.reply(w), jsapi.ErrStreamTooManyRequests)
	}
	b.refused = b.refused[:0]
	if b.n == 0 {
		l.p.loop.finishBatch(number)
		b.free()
		return
	}
	stream.SetTime(command, now)
	at, err := l.replica.Log.Propose(command, journal.Publish)
	if err != nil {
		l.p.env.Reclaim() // the log may be full of commands that a checkpoint already covers
		l.p.loop.releaseBatch(b, number)
		if !errors.Is(err, consensus.ErrNotLeader) { // otherwise the publisher tries again, with the next leader
			l.p.out.refuseAll(b, l.p.env.storeError(err))
		}
		b.free()
		return
	}
	l.batches++
	l.addProposal(proposal{at: at, batch: b, number: number})
}

// propose proposes any other command to the log. It calls then with the result; if it returns an error, the command
// will never be executed.
func (l *leader) propose(command []byte, then func(stream.Result)) error {
	return l.proposeAs(journal.Control, command, then)
}

func (l *leader) proposeAs(kind journal.Kind, command []byte, then func(stream.Result)) error {
	at, err := l.replica.Log.Propose(command, kind)
	if err == nil {
		l.addProposal(proposal{at: at, then: then})
	}
	return err
}

// committed applies a command, and answers the clients that are waiting for it.
func (l *leader) committed(c *commit) {
	var pr proposal
	if len(l.proposals) > 0 && l.proposals[0].at == c.at { // otherwise another server has proposed it
		pr = l.proposals[0]
		l.proposals[0] = proposal{}
		l.proposals = l.proposals[1:]
		l.tenure.Committed(pr.made)
	}
	if pr.batch != nil {
		l.batches--
		l.p.loop.appliedBatch = pr.number
	}
	l.p.loop.then = pr.then
	out, err := l.p.loop.apply(c)
	switch {
	case pr.batch != nil:
		l.p.loop.releaseBatch(pr.batch, pr.number)
		if err == nil {
			l.acknowledge(pr.batch, out)
		} else {
			l.p.out.refuseAll(pr.batch, l.p.ended)
		}
	case pr.then != nil && err == nil:
		pr.then(out.Results[0])
	case pr.then != nil:
		pr.then(stream.Result{Err: l.p.ended})
	case pr.copied != nil && err == nil:
		pr.copied(out)
	}
	l.p.loop.then = nil
	if err == nil {
		l.republish(out)
	}
	if pr.report {
		l.reporting = max(0, l.reporting-1) // a failed command has already reset it
	}
	l.confirm(pr.confirms)
	if pr.after != nil {
		pr.after()
	}
	if pr.batch != nil {
		pr.batch.free()
	}
}

// refuseProposals answers the clients that are waiting for the log. It may or may not still commit their commands.
func (l *leader) refuseProposals(why *jsapi.Error) {
	pending := l.proposals
	l.proposals, l.batches, l.reporting, l.ticking, l.delayed = nil, 0, 0, false, proposal{}
	for _, pr := range pending {
		switch {
		case pr.batch != nil && l.p.Replicated(): // the next leader may commit it, and only this error says so
			l.p.loop.releaseBatch(pr.batch, pr.number)
			l.p.loop.refuseBatch(pr.batch, jsapi.ErrClusterNotAvail)
		case pr.batch != nil:
			l.p.loop.releaseBatch(pr.batch, pr.number)
			l.p.loop.refuseBatch(pr.batch, why)
		case pr.then != nil:
			l.p.loop.refuseCommand(pr.then, why)
		}
	}
}

// acksBytes is how many bytes of acknowledgements are collected before they are delivered.
const acksBytes = 8 << 10

// acknowledge answers the publishers of a batch that is durable and applied: with the sequence of their message, or
// with the reason why it was refused. Acknowledgements for the same client are delivered in runs.
func (l *leader) acknowledge(b *batch, out *stream.Outcome) {
	l.p.batching.appliedFast(b, out, nil)
	if l.replica.Machine.Config().NoAck {
		return
	}
	if len(b.atomic) > 0 {
		l.p.batching.acknowledge(b, out)
	}
	for _, w := range b.acks {
		r := &out.Results[w.n]
		if len(l.p.out.acks) > acksBytes {
			l.p.out.pub.Settle()
			l.p.out.acks = l.p.out.acks[:0]
		}
		if r.Err != nil {
			l.p.out.refuse(b.reply(w), r.Err)
			continue
		}
		t := strconv.AppendUint(append(l.p.out.scratch[:0], l.p.out.prefix...), r.Seq, 10)
		if r.Duplicate {
			t = append(t, `,"duplicate": true`...)
		}
		if r.Value != "" {
			t = append(append(append(t, `,"val":"`...), r.Value...), '"')
		}
		l.p.out.scratch = append(t, '}')
		var m wire.Msg
		l.p.out.acks = m.ComposeBehind(l.p.out.acks, b.reply(w), nil, nil, l.p.out.scratch)
		l.p.out.pub.Publish(&m, l.p.out.pub.Lookup(m.Subject), true)
	}
	l.p.out.pub.Settle() // they refer to subjects in b
}

// republish publishes stored messages again, as configured.
func (l *leader) republish(out *stream.Outcome) {
	for r := range out.Republished {
		if len(r.To) == 0 {
			l.p.out.warnOfSubject("Stream %q of account %q has stored message %d, but not republished it: its subject would be empty or longer than 16 KiB; check the destination of republish", r.Message.Seq)
			continue
		}
		l.p.out.scratch = r.AppendHeader(l.p.out.scratch[:0], l.p.Name)
		l.p.out.send(r.To, nil, l.p.out.scratch, r.Body())
	}
}
