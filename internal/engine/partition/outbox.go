package partition

import (
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// outbox publishes what a partition sends to clients. It reuses its buffers, so a message costs no allocation.
type outbox struct {
	p       *Partition
	pub     *broker.Publisher // nil while the partition is idle
	refused atomic.Uint64     // how many publishes were answered with an error; any goroutine may read it
	prefix  []byte            // the text with which every acknowledgement begins
	acks    []byte            // acknowledgements that are collected for delivery in runs
	replies jsapi.Replies
	scratch []byte
	tail    []byte
	quiet   int64 // until when warnOfSubject does not log
}

func (out *outbox) status(to []byte, st *consumer.Status) {
	out.scratch = st.AppendTo(out.scratch[:0])
	out.send(to, []byte(st.Reply), out.scratch, nil)
}

// returnPull ends a request for messages that no consumer has seen, so that its client sends it to the next leader.
func (out *outbox) returnPull(reply []byte, q *jsapi.PullRequest) {
	for _, status := range consumer.Returned(q) {
		out.status(reply, &status)
	}
}

// send publishes a message from the server.
func (out *outbox) send(subject, reply, header, payload []byte) {
	var m wire.Msg
	out.tail = m.Compose(out.tail, subject, reply, header, payload)
	m.Copied = true
	out.pub.Publish(&m, out.pub.Lookup(subject), false)
}

// Respond implements lookup.Sender.
func (out *outbox) Respond(reply, header, payload []byte) { out.send(reply, nil, header, payload) }

// refuseAll tells the publishers of a batch that none of it was stored.
func (out *outbox) refuseAll(b *batch, why *jsapi.Error) {
	for i := range b.atomic {
		out.refuse(b.reply(b.atomic[i].replyRef), why)
	}
	out.p.batching.appliedFast(b, nil, why)
	for _, list := range [...][]replyRef{b.acks, b.refused} {
		for _, w := range list {
			out.refuse(b.reply(w), why)
		}
	}
}

// refuse tells a publisher that a message was not stored.
func (out *outbox) refuse(reply []byte, err *jsapi.Error) {
	out.refused.Add(1)
	if !out.p.Assignment().Config.NoAck { // otherwise the reply subject waits for another subscriber's answer
		out.send(reply, nil, nil, jsapi.Encode(&jsapi.PubAckResponse{Error: err, PubAck: &jsapi.PubAck{Stream: out.p.Name}}))
	}
}

// warnOfSubject logs at most once a minute. format takes the stream, the account and seq.
func (out *outbox) warnOfSubject(format string, seq uint64) {
	if p := out.p; p.now() >= out.quiet {
		out.quiet = p.now() + int64(time.Minute)
		p.env.Log.Warn(fmt.Sprintf(format, p.Name, p.Tenant.Account.Name, seq))
	}
}

func (out *outbox) setPrefix() {
	out.prefix = append(out.prefix[:0], `{"stream":"`...)
	out.prefix = append(out.prefix, out.p.Name...)
	if d := out.p.env.Domain; d != "" {
		out.prefix = append(append(out.prefix, `","domain":"`...), d...)
	}
	out.prefix = append(out.prefix, `","seq":`...)
}

func statusHeader(text string) []byte { return []byte("NATS/1.0 " + text + "\r\n\r\n") }
