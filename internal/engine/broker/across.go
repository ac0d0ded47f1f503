package broker

import (
	"bytes"
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Requestor is a publisher that can describe itself to services of other accounts.
type Requestor interface {
	// RequestInfo appends a description of the requester, as JSON. If a service itself sends requests to another one,
	// the description includes that service.
	RequestInfo(dst []byte, much Detail, service string) []byte
}

// ImportObserver learns where service imports take a message.
type ImportObserver interface {
	// Imported is called for each account in which the message is published. subj is valid during the call.
	Imported(acc *account.Account, subj []byte)
}

// Detail is how much a service learns about the requesting client.
type Detail uint8

// The details.
const (
	Brief     Detail = iota // the account
	AndServer               // and the server to which it is connected
	Full                    // and everything else that is known
)

func detail(im *account.ServiceImport) Detail {
	switch {
	case im.Share:
		return Full
	case im.From.IsSystem:
		return AndServer
	}
	return Brief
}

// RequestInfo is the header field that describes the requester to a service.
const RequestInfo = "Nats-Request-Info"

// IsRequesterField reports whether a client might take a line of a header for RequestInfo. Some clients ignore case and
// surrounding spaces.
func IsRequesterField(line []byte) bool {
	const n = len(RequestInfo)
	for len(line) > 0 && line[0] <= ' ' {
		line = line[1:]
	}
	return len(line) > n && bytes.EqualFold(line[:n], []byte(RequestInfo)) && bytes.HasPrefix(bytes.TrimSpace(line[n:]), []byte(":"))
}

// ackPrefix begins the reply subjects for acknowledging messages of consumers, which have the same meaning in every
// account.
const ackPrefix = "$JS.ACK."

// crossingsMax limits how many accounts a message may pass through. The configuration cannot contain circles, but two
// servers may have different configurations for a moment.
const crossingsMax = 8

// tailKept is the most memory for a message that a crossing keeps for the next one, because every connection may have
// several.
const tailKept = 64 << 10

// crossing is what a publisher needs to continue in another account.
type crossing struct {
	pub     *Publisher
	subject []byte
	reply   []byte
	header  []byte
	tail    []byte

	// For a traced message: the trace before the crossing, and the subject at which other servers report to it.
	traced, ticket string
	hops           int
}

// cross passes the message in p.one to the accounts to which subs lead.
func (p *Publisher) cross(subs []*sublist.Sub) (delivered int) {
	for _, s := range subs {
		if !forward.Reaches(p.Kind, s.Kind) || p.crossings >= crossingsMax {
			continue
		}
		switch to := s.Sink.(type) {
		case *account.Service:
			im := to.Import()
			if p.answers || p.asked && im.From == p.account {
				continue // a reply is not a request; and an account that imports from itself would send requests to itself for ever
			}
			delivered += p.ask(im)
		case *account.Answers:
			delivered += p.answer(to)
		}
	}
	return delivered
}

// into returns the publisher in another account that belongs to this one.
func (p *Publisher) into(acc *account.Account) *crossing {
	at := slices.IndexFunc(p.across, func(c *crossing) bool { return c.pub.account == acc })
	if at < 0 {
		at = len(p.across)
		pub := New(acc, p.next())
		pub.crossings, pub.Origin, pub.from = p.crossings+1, p.Origin, p
		p.across = append(p.across, &crossing{pub: pub})
	}
	c := p.across[at]
	c.pub.Now, c.pub.Waits, c.pub.Observer, c.pub.Kind = p.Now, p.Waits, p.Observer, forward.Client
	return c
}

// Uplink is a connection to a hub.
type Uplink interface {
	// PeerCluster returns the cluster on the other side, or the id of a single server.
	PeerCluster() string
}

// bridges reports whether s is the interest of another hub than the one whose message an import has brought here. If the
// message went back to its own hub, imports on both sides could multiply it or pass it around for ever.
func bridges(p *Publisher, s *sublist.Sub) bool {
	if p.from == nil {
		return false
	}
	from, _ := p.Origin.(Uplink)
	to, _ := s.Sink.(Uplink)
	return from != nil && to != nil && from.PeerCluster() != to.PeerCluster()
}

// target is the subject to which the message in p.one is delivered.
func (p *Publisher) target() []byte {
	if p.to != nil {
		return p.to
	}
	return p.one[0].Subject
}

// ask passes a request to the account that answers.
func (p *Publisher) ask(im *account.ServiceImport) int {
	m := &p.one[0]
	c := p.into(im.From)
	if p.Kind == forward.Hub { // each server of this cluster gets the request from the hub, and imports it itself
		c.pub.Kind = forward.Hub
	}
	c.subject = im.Out(c.subject[:0], p.target())
	c.reply = c.reply[:0]
	var answers *account.Answers
	var measured any
	mark := ""
	l, only := im.Export.Latency, p.trace != nil && p.trace.only
	if l != nil && !only {
		measured, mark = l.Meter.Asked(p.Origin, im, m.Body[:m.Header], len(m.Reply) > 0)
	}
	switch {
	case len(m.Reply) == 0:
	case len(m.Reply) > len(ackPrefix) && string(m.Reply[:len(ackPrefix)]) == ackPrefix:
		c.reply = append(c.reply, m.Reply...)
	default:
		answers = im.From.Answers()
		w := account.Awaited{To: p.account, Reply: m.Reply, Import: im, Asked: p.Now, Request: measured, Mark: mark}
		w.Flow = !p.MayControl && perm.IsFlowControl(m.Reply)
		if im.Export.Response == account.Singleton {
			w.Left = jsapi.Messages(c.subject, m.Body[m.Header:])
		}
		var gone []account.Awaited
		c.reply, gone = answers.Await(c.reply, w)
		account.GiveUp(gone)
	}
	header := m.Body[:m.Header]
	much, service := detail(im), ""
	if p.asked {
		// The requester has decided what to share about itself; the service in between can only add where it is
		// connected.
		much, service = max(p.shared, min(much, AndServer)), p.account.Name
	}
	c.pub.asked, c.pub.answers, c.pub.shared = true, false, much
	c.pub.MayControl = p.MayControl
	if r, ok := p.Origin.(Requestor); ok {
		var room [256]byte
		c.header = append(wire.OpenHeader(c.header[:0], header, IsRequesterField), RequestInfo+": "...)
		c.header = append(append(c.header, r.RequestInfo(room[:0], much, service)...), "\r\n\r\n"...)
		header = c.header
	} else if hasLine(header, IsRequesterField) { // a stream passes on what a client has written
		c.header = append(wire.OpenHeader(c.header[:0], header, IsRequesterField), "\r\n"...)
		header = c.header
	}
	n := p.goOn(c, header, m.Body[m.Header:], im.Export.Trace)
	if (n == 0 || only) && answers != nil {
		answers.Take(nil, c.reply, account.LastPart, p.Now)
		if measured != nil {
			l.Meter.Unanswered(measured, false)
		}
	}
	return n
}

// answer passes a reply back to the requesting account.
func (p *Publisher) answer(t *account.Answers) int {
	m := &p.one[0]
	part := p.part()
	w, ok := takeRequest(p, t, part)
	if !ok {
		return 0
	}
	c := p.into(w.To)
	c.pub.asked, c.pub.answers = false, true
	// The requester chose the reply subject, and nobody's permissions were checked for it. Flow control is the only
	// request whose reply has to reach a control subject.
	c.pub.MayControl = w.Flow
	c.subject = append(c.subject[:0], p.back...)
	c.reply = append(c.reply[:0], m.Reply...)
	n := p.goOn(c, m.Body[:m.Header], m.Body[m.Header:], false)
	if part == account.Attempt && (n > 0 || p.Refusal != sublist.QueueFull) {
		takeRequest(p, t, account.OnePart)
	}
	return n
}

// takeRequest finds the request that the message in p.one answers, and puts its reply subject into p.back.
func takeRequest(p *Publisher, t *account.Answers, part account.Part) (w account.Awaited, ok bool) {
	w, p.back, ok = t.Take(p.back[:0], p.target(), part, p.Now)
	if w.Request != nil && part != account.Attempt {
		w.Import.Export.Latency.Meter.Answered(w.Request, p.Origin)
	}
	return w, ok
}

// part is what the message in p.one tells about the rest of an answer.
func (p *Publisher) part() account.Part {
	m := &p.one[0]
	switch status := wire.Status(m.Body[:m.Header]); {
	case p.to != nil && p.Kind.Local(): // a consumer sends its message again if a queue is full
		return account.Attempt
	case p.to != nil: // a message of a stream, which may be empty
		return account.OnePart
	case len(m.Body) == 0:
		return account.LastPart
	case len(m.Body) > m.Header || len(status) == 0:
		return account.OnePart
	case status[0] == '1':
		return account.Progress
	}
	return account.Refusal
}

// goOn publishes in the other account, according to its mappings, and takes over the connections to flush and to wait
// for. If traced is set, a trace continues there.
func (p *Publisher) goOn(c *crossing, header, payload []byte, traced bool) int {
	var m wire.Msg
	t := p.trace
	if t != nil {
		header = t.leave(p, c, header, traced)
		defer t.comeBack(p, c)
	}
	c.tail = m.Compose(c.tail, c.subject, c.reply, header, payload)
	m.Copied = true
	other := c.pub
	if _, wanted := other.Remap(&m, p.Cluster); !wanted || t != nil && !t.enter(p, c, &m) {
		return 0
	}
	if other.asked && !other.Check(&m, m.Subject) {
		return 0
	}
	if other.asked && p.Observer != nil {
		p.Observer.Imported(other.account, m.Subject)
	}
	hit := other.Lookup(m.Subject)
	if p.to != nil {
		other.SetAddress(m.Subject)
		m.Subject = p.one[0].Subject
	}
	n := other.Publish(&m, hit, false)
	other.SetAddress(nil)
	other.one[0] = wire.Msg{}
	if cap(c.tail) > tailKept {
		c.tail, c.header = nil, nil
	}
	p.Touched = append(p.Touched, other.Touched...)
	clear(other.Touched)
	other.Touched = other.Touched[:0]
	p.Behind(other.Slow, other.SlowBy)
	p.Refusal = max(p.Refusal, other.Refusal)
	other.Slow, other.SlowBy, other.Refusal = nil, 0, sublist.NotRefused
	return n
}
