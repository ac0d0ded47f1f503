package jetstream

import (
	"bytes"
	"cmp"
	"strconv"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Fast batches: their messages go through the log like any others, but the client gets only a few acknowledgements for
// them.

const (
	fastOpen  = 1000
	fastTotal = 50_000
	fastHeld  = 8 << 20 // bytes of messages per stream that wait for the one before
)

// fastMember is a message of a fast batch in a command.
type fastMember struct {
	replyRef
	of     *stream.FastBatch
	number uint64
}

// fastRun is common to all messages that a client passes at once.
type fastRun struct {
	now    int64 // 0: not read yet
	limits stream.FastLimits
	risk   bool // the log may refuse any message
}

func (p *Partition) loadFastLimits(r *fastRun) {
	e, config := p.engine, p.assignment.Load().Config
	b := &e.limits.Load().Batching
	r.now, r.limits = p.now(), stream.FastLimits{Open: cmp.Or(max(0, b.Open), fastOpen), Held: fastHeld}
	if e.openBatches.fast.Load() >= int64(cmp.Or(max(0, b.Total), fastTotal)) {
		r.limits.Open = 0
	}
	_, near := p.allowance()
	r.risk = near || config.Discard == jsapi.DiscardNew || config.AllowMsgCounter
}

// fastMessage handles a message whose reply subject belongs to a fast batch. The caller holds the inbox's lock.
func (p *Partition) fastMessage(r *fastRun, w *batch, subject []byte, m *wire.Msg) {
	config := p.assignment.Load().Config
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
		p.inbox.answerFast(m.Reply, &stream.FastStep{Refused: why})
		return
	}
	p.addFast(r, w, stream.FastHeld{Subject: subject, Reply: m.Reply, Header: stored(m.Body[:m.Header]), Body: m.Body[m.Header:], Member: member})
}

// addFast adds a message to the next command, unless it has to wait. The caller holds the inbox's lock.
func (p *Partition) addFast(r *fastRun, w *batch, h stream.FastHeld) {
	if r.now == 0 {
		p.loadFastLimits(r)
	}
	in, e := &p.inbox, p.engine
	before := in.fast.Len()
	step := in.fast.Add(r.now, r.limits, &h.Member, r.risk || len(h.Header) > 0 && mayRefuse(h.Header))
	e.countFast(in.fast.Len() - before)
	if in.due == 0 && in.fast.Len() > 0 {
		in.due = r.now + int64(e.limits.Load().Batching.timeout())
	}
	in.answerFast(h.Reply, &step)
	if of := step.Hold; of != nil {
		h.Subject, h.Reply, h.Header, h.Body = bytes.Clone(h.Subject), bytes.Clone(h.Reply), bytes.Clone(h.Header), bytes.Clone(h.Body)
		h.Member.ID, h.Member.Reply = []byte(of.ID), h.Reply
		in.fast.Hold(of, h)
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
func (e *Engine) countFast(n int) {
	if n != 0 {
		e.openBatches.fast.Add(int64(n))
	}
}

// answerFast leaves the answers to a message of a fast batch to the loop.
func (in *inbox) answerFast(reply []byte, step *stream.FastStep) {
	if len(in.text) > inputBytesMax || step.Refused == nil && step.Done == nil && len(step.Answers) == 0 {
		return
	}
	to := in.put(reply)
	for _, a := range step.Answers {
		in.notes = append(in.notes, batchNote{reply: to, body: in.put(marshal(a))})
	}
	if step.Done != nil && step.Done.Reply != nil {
		to = in.put(step.Done.Reply)
	}
	if step.Refused != nil || step.Done != nil {
		in.notes = append(in.notes, batchNote{reply: to, err: step.Refused, done: step.Done})
	}
}

// appliedFast records the results of the messages of fast batches in a command, and releases those that were waiting
// for it. why is nil if the command is in the log.
func (p *Partition) appliedFast(b *batch, out *stream.Outcome, why *jsapi.Error) {
	if len(b.fast) == 0 {
		return
	}
	in := &p.inbox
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
		open := in.fast.Len()
		step := in.fast.Applied(m.of, m.number, seq, refused)
		p.engine.countFast(in.fast.Len() - open)
		if refused != nil && step.Refused == nil && len(step.Answers) > 0 { // otherwise refuse counts it
			p.refused.Add(1)
		}
		in.answerFast(b.reply(m.replyRef), &step)
		for {
			h, ok := in.fast.Next(m.of)
			if !ok {
				break
			}
			p.addFast(&run, in.currentBatch(), h)
		}
	}
}

// endFast sends the last acknowledgement of a batch.
func (p *Partition) endFast(reply []byte, b *stream.FastBatch) {
	seq, count := b.Final()
	p.sendBatchAck(reply, b.ID, seq, count)
}

// sendBatchAck acknowledges a batch as a whole.
func (p *Partition) sendBatchAck(reply []byte, id string, seq, count uint64) {
	t := strconv.AppendUint(append(p.scratch[:0], p.prefix...), seq, 10)
	t = jsapi.AppendString(append(t, `,"batch":`...), id)
	p.scratch = append(strconv.AppendUint(append(t, `,"count":`...), count, 10), '}')
	p.send(reply, nil, nil, p.scratch)
}
