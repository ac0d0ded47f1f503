package partition

import (
	"bytes"
	"cmp"
	"strconv"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// The messages of a fast batch go through the log like any others, but only a few of them are acknowledged.

const (
	fastOpen  = 1000
	fastTotal = 50_000
	fastHeld  = 8 << 20 // bytes of messages per stream that may wait for their predecessor's result
)

// fastMember is a message of a fast batch in a command.
type fastMember struct {
	replyRef
	of     *stream.FastBatch
	number uint64
}

// fastRun caches the time and the limits for the messages of one call of inbox.Deliver.
type fastRun struct {
	now    int64 // 0: not read yet
	limits stream.FastLimits
	risk   bool // the log may refuse any message
}

func (bs *batching) loadFastLimits(r *fastRun) {
	p := bs.p
	e, config := p.env, p.Assignment().Config
	b := &e.Quota.Limits().Batching
	r.now, r.limits = p.now(), stream.FastLimits{Open: cmp.Or(max(0, b.Open), fastOpen), Held: fastHeld}
	if e.openBatches.fast.Load() >= int64(cmp.Or(max(0, b.Total), fastTotal)) {
		r.limits.Open = 0
	}
	_, near := p.allowance()
	r.risk = near || config.Discard == jsapi.DiscardNew || config.AllowMsgCounter
}

// fastMessage handles a message whose reply subject belongs to a fast batch. The caller holds the inbox's lock.
func (bs *batching) fastMessage(r *fastRun, w *batch, subject []byte, m *wire.Msg) {
	config := bs.p.Assignment().Config
	member, ok := jsapi.ReadFastMember(m.Reply)
	var why *jsapi.Error
	switch {
	case config.Sealed:
		why = jsapi.ErrStreamSealed
	case config.MaxMsgSize >= 0 && len(m.Body) > int(config.MaxMsgSize):
		why = jsapi.ErrStreamMessageExceedsMaximum
	case !config.AllowBatched:
		why = jsapi.ErrBatchPublishDisabled
	case !ok:
		why = jsapi.ErrBatchPublishInvalidPattern
	}
	if why != nil {
		bs.answerFast(m.Reply, &stream.FastStep{Refused: why})
		return
	}
	bs.addFast(r, w, stream.FastHeld{Subject: subject, Reply: m.Reply, Header: broker.StoredHeader(m.Body[:m.Header]), Body: m.Body[m.Header:], Member: member})
}

// addFast adds a message to the next command, unless it has to wait. The caller holds the inbox's lock.
func (bs *batching) addFast(r *fastRun, w *batch, h stream.FastHeld) {
	if r.now == 0 {
		bs.loadFastLimits(r)
	}
	in, e := &bs.p.inbox, bs.p.env
	before := bs.fast.Len()
	step := bs.fast.Add(r.now, r.limits, &h.Member, r.risk || len(h.Header) > 0 && mayRefuse(h.Header))
	e.countFast(bs.fast.Len() - before)
	if bs.due == 0 && bs.fast.Len() > 0 {
		bs.due = r.now + int64(batchTimeoutOf(&e.Quota.Limits().Batching))
	}
	bs.answerFast(h.Reply, &step)
	if of := step.Hold; of != nil {
		h.Subject, h.Reply, h.Header, h.Body = bytes.Clone(h.Subject), bytes.Clone(h.Reply), bytes.Clone(h.Header), bytes.Clone(h.Body)
		h.Member.ID, h.Member.Reply = []byte(of.ID), h.Reply
		bs.fast.Hold(of, h)
	}
	if step.Store == nil {
		return
	}
	size := len(w.command)
	w.command = stream.AddMessage(w.command, h.Subject, h.Header, h.Body)
	in.held += int64(len(w.command) - size)
	w.fast = append(w.fast, fastMember{w.addReply(w.n, h.Reply), step.Store, h.Member.Seq})
	w.n++
}

// mayRefuse reports whether the log may refuse a message because of its header, for a reason other than being a
// duplicate.
func mayRefuse(header []byte) bool {
	for rest := header; ; {
		at := bytes.Index(rest, []byte("\nNats-"))
		if at < 0 {
			return false
		}
		if rest = rest[at+1:]; !bytes.HasPrefix(rest, []byte(jsapi.HdrMsgID+":")) {
			return true
		}
	}
}

// countFast records that n fast batches have begun or, if it is negative, ended.
func (e *Env) countFast(n int) {
	if n != 0 {
		e.openBatches.fast.Add(int64(n))
	}
}

// answerFast queues the responses to a message of a fast batch for the loop.
func (bs *batching) answerFast(reply []byte, step *stream.FastStep) {
	in := &bs.p.inbox
	if len(in.text) > inputBytesMax || step.Refused == nil && step.Done == nil && len(step.Answers) == 0 {
		return
	}
	to := in.put(reply)
	for _, a := range step.Answers {
		bs.notes = append(bs.notes, batchNote{reply: to, body: in.put(jsapi.Encode(a))})
	}
	if step.Done != nil && step.Done.Reply != nil {
		to = in.put(step.Done.Reply)
	}
	if step.Refused != nil || step.Done != nil {
		bs.notes = append(bs.notes, batchNote{reply: to, err: step.Refused, done: step.Done})
	}
}

// appliedFast records the results of the messages of fast batches in a command, and releases the messages that were
// held for them. why is nil if the command is in the log.
func (bs *batching) appliedFast(b *batch, out *stream.Outcome, why *jsapi.Error) {
	if len(b.fast) == 0 {
		return
	}
	in := &bs.p.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	run := fastRun{}
	for i := range b.fast {
		m := &b.fast[i]
		seq, refused := uint64(0), why
		if why == nil {
			r := &out.Results[m.n]
			if refused = r.Err; !r.Duplicate {
				seq = r.Seq
			}
		}
		open := bs.fast.Len()
		step := bs.fast.Applied(m.of, m.number, seq, refused)
		bs.p.env.countFast(bs.fast.Len() - open)
		if refused != nil && step.Refused == nil && len(step.Answers) > 0 { // otherwise refuse counts it
			bs.p.out.refused.Add(1)
		}
		bs.answerFast(b.reply(m.replyRef), &step)
		for {
			h, ok := bs.fast.Next(m.of)
			if !ok {
				break
			}
			bs.addFast(&run, in.currentBatch(), h)
		}
	}
}

// endFast sends the last acknowledgement of a batch.
func (bs *batching) endFast(reply []byte, b *stream.FastBatch) {
	seq, count := b.Final()
	bs.sendAck(reply, b.ID, seq, count)
}

// sendAck acknowledges a batch as a whole.
func (bs *batching) sendAck(reply []byte, id string, seq, count uint64) {
	p := bs.p
	t := strconv.AppendUint(append(p.out.scratch[:0], p.out.prefix...), seq, 10)
	t = jsapi.AppendString(append(t, `,"batch":`...), id)
	p.out.scratch = append(strconv.AppendUint(append(t, `,"count":`...), count, 10), '}')
	p.out.send(reply, nil, nil, p.out.scratch)
}
