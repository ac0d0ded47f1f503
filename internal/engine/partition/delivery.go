package partition

import (
	"encoding/binary"
	"strconv"
	"time"
	"unsafe"

	"dunlin/internal/core/account"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// reportAfter is how long acknowledgements may stay out of the log if no client wants them confirmed: after a crash,
// these messages are delivered again.
const reportAfter = int64(100 * time.Millisecond)

// deliver runs the consumers that have something to do.
func (l *leader) deliver(now int64) {
	for {
		c, ok := l.timers.PopDue(now)
		if !ok {
			break
		}
		c.wake()
	}
	ready := l.ready
	l.ready = l.spare[:0]
	for _, c := range ready {
		c.ready = false
		if c.dispatch == nil {
			continue // deleted
		}
		next := c.dispatch.Run(now, l.replica.Store, (*outlet)(c))
		if c.held {
			c.held, next = false, now+leaseRetry
		}
		l.noteInFlight(c)
		if next != 0 && next <= now {
			c.wake()
			next = 0
		}
		l.timers.Set(c, next)
		l.markChanged(c)
	}
	clear(ready)
	l.spare = ready
}

// markChanged includes a consumer in the next report.
func (l *leader) markChanged(c *Consumer) {
	if !c.changed && !c.isTransient() {
		c.changed = true
		l.toReport = append(l.toReport, c)
	}
}

// report records in the log what consumers have delivered and settled: immediately if a client wants an acknowledgement
// confirmed, or if messages leave the stream because of it.
func (l *leader) report(now int64) {
	if l.delayed.command != nil {
		if now >= l.reportAt {
			l.proposeReport(now, l.delayed)
		}
		return
	}
	if l.reporting > 0 || len(l.toReport) == 0 && len(l.confirms) == 0 {
		return
	}
	if len(l.confirms) == 0 && l.replica.Machine.Config().Retention == jsapi.RetainLimits {
		if l.reportAt == 0 {
			l.reportAt = now + reportAfter
		}
		if now < l.reportAt {
			return
		}
	}
	l.reportNow(now)
}

func (l *leader) reportNow(now int64) {
	if l.p.ended != nil || l.replica.Store.Err() != nil { // consumers may have passed messages that could not be read
		return
	}
	if l.delayed.command != nil {
		if l.proposeReport(now, l.delayed); l.delayed.command != nil {
			return
		}
	}
	l.reportAt = 0
	command := replica.ConsumerCommand(now)
	for _, c := range l.toReport {
		c.changed = false
		if c.dispatch == nil {
			continue
		}
		if body, ok := c.dispatch.Report(l.p.out.scratch[:0]); ok {
			command = replica.AppendState(command, c.Name, body)
			l.p.out.scratch = body
		}
	}
	clear(l.toReport)
	l.toReport = l.toReport[:0]
	if len(command) == commandHead && l.reporting > 0 {
		return // acknowledgements are confirmed once the pending report is durable
	}
	confirms := l.confirms
	l.confirms = nil
	if len(command) == commandHead {
		l.confirmUnchanged(confirms)
		return
	}
	l.proposeReport(now, proposal{report: true, command: command, confirms: confirms})
}

// proposeReport proposes a report to the log. If the log has no space, the report is kept, because the consumers do not
// report the same changes again.
func (l *leader) proposeReport(now int64, pr proposal) {
	at, err := l.replica.Log.Propose(pr.command, journal.Control)
	if err != nil {
		l.delayed, l.reportAt = pr, now+reportRetry
		return
	}
	l.delayed, l.reportAt = proposal{}, 0
	l.reporting++
	pr.at, pr.command = at, nil
	l.addProposal(pr)
}

// confirm tells clients that their acknowledgements are durable.
func (l *leader) confirm(replies []byte) {
	for len(replies) > 0 {
		n, size := binary.Uvarint(replies)
		l.p.out.send(replies[size:size+int(n)], nil, nil, nil)
		replies = replies[size+int(n):]
	}
}

// handleInput handles a client's message to a consumer.
func (l *leader) handleInput(now int64, m *consumerInput) {
	text := func(p span) []byte { return l.p.loop.work.text[p.from:p.to] }
	c := m.consumer
	if c.dispatch == nil {
		if m.kind == pullInput {
			l.p.out.status(text(m.reply), &consumer.Status{Text: consumer.ConsumerDeleted})
		}
		return
	}
	out := (*outlet)(c)
	switch m.kind {
	case pullInput:
		if !jsapi.ServesLevel(wire.Field(text(m.header), jsapi.HdrRequiredAPILevel)) {
			l.p.out.status(text(m.reply), &consumer.Status{Text: jsapi.StatusRequiredLevel})
			return
		}
		l.pull(now, c, text(m.reply), text(m.body))
	case ackInput:
		ack := jsapi.ParseAck(text(m.body))
		ignored := (ack.Kind == jsapi.AckDone || ack.Kind == jsapi.AckTerm) && c.dispatch.Undelivered(m.of.StreamSeq)
		c.dispatch.Ack(now, m.of, ack, out)
		if reply := text(m.reply); ack.Kind == jsapi.AckNext {
			if len(reply) > 0 {
				l.pull(now, c, reply, ack.Rest)
			}
		} else if len(reply) > 0 && !ignored && len(l.confirms) < inputBytesMax { // without an answer, the client asks again
			l.confirms = append(binary.AppendUvarint(l.confirms, uint64(len(reply))), reply...)
		}
		l.markChanged(c)
	case flowInput:
		header := text(m.header)
		got := consumer.Mark{Consumer: sequence(wire.Field(header, jsapi.HdrLastConsumer)), Stream: sequence(wire.Field(header, jsapi.HdrLastStream))}
		c.dispatch.Flow(now, jsapi.Unscoped(string(text(m.subject))), got, out)
	}
	c.wake()
}

// pull passes a request for messages to the consumer.
func (l *leader) pull(now int64, c *Consumer, reply, body []byte) {
	request, err := jsapi.ParsePull(body)
	if err != nil {
		refused := consumer.BadRequest(err)
		l.p.out.status(reply, &refused)
		return
	}
	l.admitPull(now, c, reply, &request)
}

func sequence(text []byte) uint64 {
	n, _ := strconv.ParseUint(string(text), 10, 64) // an invalid number acknowledges nothing
	return n
}

// headersOnly is the header of a message that is delivered without its body.
func headersOnly(header []byte, size int) []byte {
	return wire.SetField(nil, header, jsapi.HdrMsgSize, strconv.AppendInt(nil, int64(size), 10))
}

// outlet implements consumer.Outlet: it carries out the decisions of a consumer.
type outlet Consumer

func (o *outlet) Deliver(to string, seq uint64, d jsapi.Delivery, pin string) bool {
	p := o.p
	target := unsafe.Slice(unsafe.StringData(to), len(to))
	hit := p.out.pub.Lookup(target)
	if hit.Empty() {
		return false
	}
	msg, ok, err := p.replica.Store.Load(seq)
	if err != nil {
		p.replica.Fence(err)
		o.dispatch.Halt() // later messages must not overtake this one, which another replica can deliver
	}
	if !ok {
		return true // it has left the stream
	}
	header, body := msg.Header, msg.Body
	if o.Saved.Config.HeadersOnly {
		header, body = headersOnly(header, len(body)), nil
	}
	if pin != "" {
		header = wire.SetField(nil, header, jsapi.HdrPinID, []byte(pin))
	}
	var m wire.Msg
	p.out.tail = m.Compose(p.out.tail, msg.Subject, p.out.replies.Subject(o.prefix, &d), header, body)
	m.Copied = true
	if len(target)+len(m.Subject) > routewire.DeliveryMax && len(hit.Plain) == 0 { // the consumer would never get past it
		m.Subject = subject.Shorten(m.Subject)
		p.out.warnOfSubject("Stream %q of account %q delivers message %d with a shortened subject, because it is too long to pass between servers", seq)
	}
	p.out.pub.Refusal = sublist.NotRefused
	taken := p.out.pub.PublishTo(target, &m, hit) > 0
	if p.out.pub.Refusal == sublist.QueueFull {
		o.dispatch.Postpone()
	}
	// A message that is too large comes again like a lost one, and blocks no others. Other policies would let those settle it.
	return taken || p.out.pub.Refusal == sublist.TooLarge && o.Saved.Config.AckPolicy == jsapi.AckExplicit
}

func (o *outlet) HeaderSize(seq uint64) int {
	msg, _, _ := o.p.replica.Store.Load(seq) // Deliver handles an error
	return len(headersOnly(msg.Header, len(msg.Body)))
}

func (o *outlet) Status(to string, st consumer.Status) {
	scope := o.p.Tenant.replyScope()
	st.Reply, st.Stalled = jsapi.Scoped(st.Reply, scope), jsapi.Scoped(st.Stalled, scope)
	o.p.out.status([]byte(to), &st)
}

func (o *outlet) Listens(to string) bool { return account.Listens(o.p.Tenant.Account, to) }

func (o *outlet) NewID() string { return NewID() }
