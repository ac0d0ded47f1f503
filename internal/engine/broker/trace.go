package broker

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Witness is a client, or a connection to another server, that appears in traces.
type Witness interface {
	// Identify describes it as the receiver for s or, if s is nil, as the publisher.
	Identify(s *sublist.Sub) Identity
}

// Reader is the Witness of a client. Other receivers on this server do not appear in traces, and do not receive
// messages that are only traced.
type Reader interface {
	Witness
	// Refuses returns the reason why m will not be accepted for s, as defined in sysapi; "" if it will.
	Refuses(m *wire.Msg, s *sublist.Sub, b *sublist.Batch) string
}

// Keeper is a sink that stores messages.
type Keeper interface {
	// Keeps returns the name of the stream, and the subject under which it stores the message.
	Keeps(subject string) (stream, as string)
}

// Identity is the description of a Witness in traces.
type Identity struct {
	ID      uint64
	Name    string
	Account string // of a client
	Traces  bool   // for another server: it supports traces
}

func identify(sink sublist.Sink, s *sublist.Sub) (who Identity) {
	if w, ok := sink.(Witness); ok {
		who = w.Identify(s)
	}
	return who
}

// kinds are the numbers of nats-server.
func kindOf(k forward.Kind) int {
	switch k {
	case forward.Route:
		return 1
	case forward.Gateway, forward.Return:
		return 2
	case forward.Leaf, forward.Hub:
		return 4
	}
	return 0
}

// answerTime is how long other servers may take to report about a message that has passed to another account; then the
// way back ends.
const answerTime = 10 * time.Second

var traceAnswers = &account.ServiceImport{Export: &account.ServiceExport{Response: account.Streamed, Threshold: answerTime}}

// trace follows one message on this server. The publisher of the message reports each step to it.
type trace struct {
	sysapi.Trace
	acc     *account.Account // from which the message came, and which receives the trace
	dest    string           // the subject to which it is published
	from    string           // dest, as seen from the account in which the message currently is
	accepts string           // encodings of the trace
	hop     string           // which copy of the message this is; "" = the first
	only    bool             // it must not be delivered to subscribers
}

// MayTrace reports whether a message with this header may request a trace: it has to be published between Trace and
// EndTrace.
func (p *Publisher) MayTrace(header []byte) bool {
	return wire.Traced(header) || p.account.Tracing() != nil
}

// Trace begins to follow m if its header requests that, and reports whether m may be published at all. If the sender may
// not publish to the subject for traces, refuse is called with it, and m is not published. If refuse is nil, m is
// published without a trace instead. The error is the reason why there will be no trace although one was requested.
func (p *Publisher) Trace(m *wire.Msg, refuse func(dest string)) (goes bool, err error) {
	if header := m.Body[:m.Header]; !wire.Traced(header) && !wire.HasTraceParent(header) {
		return true, nil
	}
	t := &trace{acc: p.account}
	sampled := t.read(m)
	t.dest = t.field(wire.TraceDest)
	switch {
	case t.dest == wire.TraceDisabled, t.dest == "" && !sampled:
		return true, nil
	case t.dest != "":
		v := t.field(wire.TraceOnly)
		t.only = v == "1" || strings.EqualFold(v, "true") || strings.EqualFold(v, "on")
	}
	if v := t.field(wire.TraceOriginAccount); v != "" {
		disable(m)
		return !t.only, fmt.Errorf("the header has the old field %s with %q", wire.TraceOriginAccount, v)
	}
	chosen := t.dest != "" // by the sender, and not by the account
	if !chosen {
		rule := p.account.Tracing()
		if rule == nil {
			return true, nil
		}
		if t.dest = rule.Subject; p.Kind.Local() && rand.IntN(100) >= rule.Sampling {
			disable(m) // other servers must not trace it either
			return true, nil
		}
	}
	switch {
	case !subject.ValidLiteral(t.dest):
		return !t.only, fmt.Errorf("a trace cannot be published to the subject %q", t.dest)
	case p.account.Tracer == nil:
		return !t.only, nil
	case p.rightsOfSender().allowsTrace(t.dest, chosen):
	case refuse != nil:
		refuse(t.dest)
		return false, nil
	default:
		disable(m)
		return !t.only, nil
	}
	if t.from = t.dest; !p.Kind.Local() {
		t.hop = t.field(wire.TraceHop)
	}
	who := identify(p.Origin, nil)
	t.Events = []any{&sysapi.TraceIngress{
		TraceEvent: now(sysapi.TraceIn), Kind: kindOf(p.Kind), CID: who.ID, Name: who.Name, Account: p.account.Name, Subject: string(m.Subject),
	}}
	m.Copied = true // it must not be collected with others
	p.trace = t
	return true, nil
}

// allowsTrace reports whether the sender may have a trace published to dest. As in nats-server, a client also needs
// permission for the subject of its account.
func (r *Rights) allowsTrace(dest string, chosen bool) bool {
	switch {
	case r.Sender == nil:
		return true
	case chosen:
		return r.mayTrace([]byte(dest))
	}
	return r.remote || r.Sender.MayPublish([]byte(dest))
}

// Denied records that the message is not published, if it is traced.
func (p *Publisher) Denied(text string) {
	if p.trace != nil {
		p.trace.Events[0].(*sysapi.TraceIngress).Error = text
	}
}

// TooLarge records that m is only the beginning of a message of size bytes, which was refused.
func (p *Publisher) TooLarge(size int) {
	if p.trace != nil {
		p.trace.Request.MsgSize = size
		p.Denied("maximum payload exceeded")
	}
}

// EndTrace publishes the trace, if there is one.
func (p *Publisher) EndTrace() {
	if t := p.trace; t != nil {
		p.trace = nil
		t.acc.Tracer.Traced(t.acc, t.dest, t.accepts, &t.Trace)
	}
}

// read records the description of m, and reports whether its traceparent requests a trace.
func (t *trace) read(m *wire.Msg) (sampled bool) {
	t.Request.Header, t.Request.MsgSize = make(map[string][]string), len(m.Body)
	for name, value := range wire.Fields(m.Body[:m.Header]) {
		t.Request.Header[name] = append(t.Request.Header[name], value)
		sampled = sampled || strings.EqualFold(name, wire.TraceParent) && wire.Sampled(value)
	}
	t.accepts = t.field("Accept-Encoding")
	return sampled
}

func (t *trace) field(name string) string {
	if v := t.Request.Header[name]; len(v) > 0 {
		return v[0]
	}
	return ""
}

func now(what string) sysapi.TraceEvent { return sysapi.TraceEvent{Type: what, Time: time.Now().UTC()} }

// disable prevents everybody from tracing m from here on.
func disable(m *wire.Msg) { setField(m, m, wire.TraceDest, wire.TraceDisabled) }

// setField turns into into a copy of m whose header has a field set to value.
func setField(into, m *wire.Msg, name, value string) {
	header := wire.SetField(nil, m.Body[:m.Header], name, []byte(value))
	into.Compose(nil, m.Subject, m.Reply, header, m.Body[m.Header:])
	into.Copied = true
}

// mapped records that the account's mappings have changed the subject.
func (t *trace) mapped(to []byte) {
	t.Events = append(t.Events, &sysapi.TraceMapping{TraceEvent: now(sysapi.TraceMapped), To: string(to)})
}

// give delivers the message in p.one to s or, with only, finds out whether that would work.
func (t *trace) give(p *Publisher, s *sublist.Sub) int {
	if !s.Kind.Local() {
		if t.send(p, s, func(m *wire.Msg) bool { return s.Sink.Deliver([]wire.Msg{*m}, s, &p.Batch) > 0 }) {
			return 1
		}
		return 0
	}
	m, whose, goesOn := p.one[0], s, true
	if s.Kind == forward.Stream {
		var im *account.StreamImport
		whose, im = account.Importer(s)
		m.Subject, goesOn = im.In(nil, m.Subject), im.Trace.Load()
	}
	if k, ok := s.Sink.(Keeper); ok {
		stream, as := k.Keeps(string(m.Subject))
		t.Events = append(t.Events, &sysapi.TraceKept{TraceEvent: now(sysapi.TraceStored), Stream: stream, Subject: as})
	}
	r, ok := whose.Sink.(Reader)
	if ok && whose != s {
		t.Events = append(t.Events, &sysapi.TraceExport{TraceEvent: now(sysapi.TraceStream), Account: r.Identify(whose).Account, To: string(m.Subject)})
	}
	if !ok || !goesOn {
		if t.only {
			return 1
		}
		return s.Sink.Deliver(p.one[:], s, &p.Batch)
	}
	n, why := 1, r.Refuses(&m, whose, &p.Batch)
	switch {
	case !t.only:
		if n = s.Sink.Deliver(p.one[:], s, &p.Batch); n == 0 && why == "" {
			why = sysapi.TraceClientClosed
		} else if n > 0 {
			why = ""
		}
	case why != "":
		n = 0
	}
	t.out(s, r.Identify(whose), "", why)
	return n
}

// send delivers the message in p.one to the server of s by calling give, with a field that identifies the copy. A
// server without support for tracing would deliver a message that is only to be traced.
func (t *trace) send(p *Publisher, s *sublist.Sub, give func(m *wire.Msg) bool) bool {
	if importer, as := account.EdgeImporter(s, p.target()); importer != nil {
		// The other side would publish its report in the importing account, at a subject that was chosen in this one.
		t.Events = append(t.Events, &sysapi.TraceExport{TraceEvent: now(sysapi.TraceStream), Account: importer.Name, To: string(as)})
		m := p.forServers()[0]
		disable(&m)
		return t.only || give(&m)
	}
	who := identify(s.Sink, s)
	if !who.Traces {
		if t.only {
			t.out(s, who, "", sysapi.TraceOnlyUnknown)
			return false
		}
		ok := give(&p.forServers()[0])
		if ok {
			t.out(s, who, "", sysapi.TraceUnknown)
		}
		return ok
	}
	hop := strconv.Itoa(t.Hops + 1)
	if t.hop != "" {
		hop = t.hop + "." + hop
	}
	var m wire.Msg
	if setField(&m, &p.forServers()[0], wire.TraceHop, hop); !give(&m) {
		return false // another cluster may not want any of it
	}
	t.Hops++
	t.out(s, who, hop, "")
	return true
}

// out records the receiver of the message for s, or the reason why there is none.
func (t *trace) out(s *sublist.Sub, who Identity, hop, why string) {
	e := &sysapi.TraceEgress{TraceEvent: now(sysapi.TraceOut), Kind: kindOf(s.Kind), CID: who.ID, Name: who.Name, Hop: hop, Error: why}
	if s.Kind.Local() {
		e.Subject, e.Queue = s.Subject(), s.Queue()
		if who.Account != t.acc.Name {
			e.Account = who.Account
		}
	}
	t.Events = append(t.Events, e)
}

// leave returns the header that the message has in the account of c. If it may be traced there (goesOn), other servers
// publish their reports in that account, as replies to this one.
func (t *trace) leave(p *Publisher, c *crossing, header []byte, goesOn bool) []byte {
	c.traced, c.hops, c.ticket = t.from, t.Hops, ""
	if goesOn {
		w := account.Awaited{To: p.account, Reply: []byte(t.from), Import: traceAnswers, Asked: p.Now}
		ticket, gone := c.pub.account.Answers().Await(nil, w)
		account.GiveUp(gone)
		c.ticket = string(ticket)
	}
	dest := wire.TraceDisabled
	if c.ticket != "" {
		dest = c.ticket
	}
	return wire.SetField(nil, header, wire.TraceDest, []byte(dest))
}

// enter records that the message is m in the account of c, and reports whether it is published there.
func (t *trace) enter(p *Publisher, c *crossing, m *wire.Msg) bool {
	t.Events = append(t.Events, &sysapi.TraceImport{
		TraceEvent: now(sysapi.TraceService), Account: c.pub.account.Name, From: string(p.one[0].Subject), To: string(m.Subject),
	})
	if c.ticket == "" {
		return !t.only
	}
	t.from, c.pub.trace = c.ticket, t
	return true
}

// comeBack undoes enter.
func (t *trace) comeBack(p *Publisher, c *crossing) {
	if t.from, c.pub.trace = c.traced, nil; c.ticket != "" && t.Hops == c.hops { // nobody has anything to report
		c.pub.account.Answers().Take(nil, []byte(c.ticket), account.LastPart, p.Now)
	}
}
