package partition

import (
	"cmp"
	"sync/atomic"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/quota"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

const (
	batchesOpen    = 50
	batchesTotal   = 1000
	batchMsgs      = 1000
	batchTimeout   = 10 * time.Second
	batchBytesMax  = commandBytesMax - 4<<10 // leaves room in the log entry for the command's other messages
	batchingFactor = 4                       // all open batches together may take this many times the size of one inbox
)

func batchTimeoutOf(b *quota.Batching) time.Duration { return cmp.Or(max(0, b.Timeout), batchTimeout) }

// openBatches counts the open batches of all streams, and their bytes.
type openBatches struct {
	batches, bytes atomic.Int64
	fast           atomic.Int64 // the number of fast batches
}

// batchLimits returns the current limits for atomic batches.
func (e *Env) batchLimits() stream.BatchLimits {
	b := &e.Quota.Limits().Batching
	limits := stream.BatchLimits{
		Open: cmp.Or(max(0, b.Open), batchesOpen), Msgs: cmp.Or(max(0, b.Msgs), batchMsgs), Bytes: batchBytesMax,
		Room: int(batchingFactor*e.BufferedBytes - e.openBatches.bytes.Load()), Timeout: batchTimeoutOf(b),
	}
	if e.openBatches.batches.Load() >= int64(cmp.Or(max(0, b.Total), batchesTotal)) {
		limits.Open = 0
	}
	return limits
}

// batching keeps a partition's open atomic and fast batches. The inbox's lock guards its fields.
type batching struct {
	p     *Partition
	open  stream.Batches
	fast  stream.FastBatches
	due   int64 // when the next batch may expire; 0 if none is open
	notes []batchNote
}

// batchNote is something that the loop has to publish about a batch: a response to reply, or an advisory that the batch
// id was abandoned. The spans refer to inbox.text.
type batchNote struct {
	reply, id span
	err       *jsapi.Error // nil: the message was accepted
	abandoned string
	body      span              // the response, if any
	done      *stream.FastBatch // a fast batch that has ended
}

// atomicBatch is a complete atomic batch in a command, whose publisher waits for an acknowledgement.
type atomicBatch struct {
	replyRef
	id   string
	msgs int
}

// countBatches runs f, which may begin and end batches, and updates the counts. The caller holds the inbox's lock.
func (e *Env) countBatches(open *stream.Batches, f func()) {
	batches, bytes := open.Len(), open.Bytes()
	f()
	if n := open.Len() - batches; n != 0 {
		e.openBatches.batches.Add(int64(n))
	}
	e.openBatches.bytes.Add(int64(open.Bytes() - bytes))
}

// addAtomic takes a message that belongs to an atomic batch. It returns false for other messages, and for any that the
// state machine will refuse anyway. The caller holds the inbox's lock.
func (bs *batching) addAtomic(w *batch, subject []byte, m *wire.Msg) bool {
	p := bs.p
	config := p.Assignment().Config
	if !config.AllowAtomic || config.Sealed || config.MaxMsgSize >= 0 && len(m.Body) > int(config.MaxMsgSize) || !bs.supportsAtomic() {
		return false
	}
	member, ok := jsapi.ReadBatchMember(m.Body[:m.Header])
	if !ok {
		return false
	}
	in, e, now := &p.inbox, p.env, p.now()
	limits := e.batchLimits()
	var a stream.Addition
	e.countBatches(&bs.open, func() {
		a = bs.open.Add(now, &limits, &member, subject, broker.StoredHeader(m.Body[:m.Header]), m.Body[m.Header:])
	})
	if bs.due == 0 && bs.open.Len() > 0 {
		bs.due = now + int64(limits.Timeout)
	}
	if whole := a.Whole; whole != nil && len(w.command)+len(whole.Messages) > in.commandLimit() {
		a.Refused = jsapi.ErrStreamTooManyRequests // it would fit into a command of its own
		whole.Free()
	} else if whole != nil {
		before := len(w.command)
		w.command = stream.AddTogether(w.command, whole.Messages)
		in.held += int64(len(w.command) - before)
		if len(m.Reply) > 0 {
			w.atomic = append(w.atomic, atomicBatch{w.addReply(w.n, m.Reply), whole.ID, whole.Msgs})
		}
		w.n++
		whole.Free()
		return true
	}
	bs.respond(m.Reply, a.Refused)
	if a.Abandoned != "" && len(in.text) <= inputBytesMax {
		bs.notes = append(bs.notes, batchNote{id: in.put(member.ID), abandoned: a.Abandoned})
	}
	return true
}

// respond makes the loop answer a message that is not part of a command: with an error, or with an empty response if
// err is nil. The caller holds the inbox's lock.
func (bs *batching) respond(reply []byte, err *jsapi.Error) {
	if in := &bs.p.inbox; len(reply) > 0 && len(in.text) <= inputBytesMax {
		bs.notes = append(bs.notes, batchNote{reply: in.put(reply), err: err})
	}
}

// answer publishes the collected notes, and abandons expired batches. It runs in the loop.
func (bs *batching) answer(now int64) {
	p := bs.p
	w := &p.loop.work
	for i := range w.notes {
		n := &w.notes[i]
		switch {
		case n.abandoned != "":
			bs.adviseAbandoned(string(w.text[n.id.from:n.id.to]), n.abandoned)
		case p.replica.Machine.Config().NoAck:
		case n.err != nil:
			p.out.refuse(w.text[n.reply.from:n.reply.to], n.err)
		case n.done != nil:
			bs.endFast(w.text[n.reply.from:n.reply.to], n.done)
		default:
			p.out.send(w.text[n.reply.from:n.reply.to], nil, nil, w.text[n.body.from:n.body.to])
		}
	}
	if w.batchDeadline == 0 || w.batchDeadline > now {
		return
	}
	timeout := batchTimeoutOf(&p.env.Quota.Limits().Batching)
	var ids []string
	in := &p.inbox
	in.mu.Lock()
	p.env.countBatches(&bs.open, func() { ids, bs.due = bs.open.Expire(now, timeout) })
	fast := bs.fast.Len()
	if due := bs.fast.Expire(now, timeout); due > 0 && (bs.due == 0 || due < bs.due) {
		bs.due = due
	}
	p.env.countFast(bs.fast.Len() - fast)
	w.batchDeadline = bs.due
	in.mu.Unlock()
	for _, id := range ids {
		bs.adviseAbandoned(id, jsapi.AbandonTimeout)
	}
}

func (bs *batching) adviseAbandoned(id, reason string) {
	p := bs.p
	p.Tenant.Client.Publish(jsapi.SubjectBatchAbandoned+p.Name, "", nil, jsapi.Encode(&jsapi.BatchAbandoned{
		Event: NewEvent(jsapi.TypeBatchAbandoned), Stream: p.Name, Domain: p.env.Domain, BatchID: id, Reason: reason,
	}))
}

// drop forgets the open batches, because another server leads the stream.
func (bs *batching) drop() { bs.allow(&jsapi.StreamConfig{}) }

// allow forgets the open batches of kinds that the configuration does not allow.
func (bs *batching) allow(config *jsapi.StreamConfig) {
	in := &bs.p.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	if !config.AllowAtomic {
		bs.p.env.countBatches(&bs.open, bs.open.Clear)
	}
	if !config.AllowBatched {
		bs.p.env.countFast(-bs.fast.Len())
		bs.fast.Clear()
	}
}

// acknowledge answers the clients whose batches were in a command.
func (bs *batching) acknowledge(b *batch, out *stream.Outcome) {
	for i := range b.atomic {
		w := &b.atomic[i]
		r := &out.Results[w.n]
		if r.Err != nil {
			bs.p.out.refuse(b.reply(w.replyRef), r.Err)
			continue
		}
		bs.sendAck(b.reply(w.replyRef), w.id, r.Seq, uint64(w.msgs))
	}
}

// supportsAtomic reports whether the stream's log may contain batches. A server of the last release would stop at such
// a command.
func (bs *batching) supportsAtomic() bool {
	return !bs.p.Replicated() || bs.p.env.metadata.Upgraded()
}
