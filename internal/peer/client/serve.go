package client

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Results of the permission check for a subject, stored with the cached match.
const (
	unknown uint8 = iota
	allowed
	denied   // check the open replies, then refuse
	reserved // not allowed for clients
)

// parsers of parked clients.
var parsers = sync.Pool{New: func() any { return new(wire.Parser) }}

// Consume implements conn.Consumer. It processes received data.
func (c *Client) Consume(buf []byte) (used, need int, ok bool) {
	c.begin()
	if c.speaks != nil {
		return c.consumeOther(buf)
	}
	for used < len(buf) && !c.stopped {
		if !c.connected && !c.mayStart(buf[used]) {
			break
		}
		op, n, err := c.parser.Next(buf[used:])
		if err != nil {
			c.broken(err, buf[used:])
			break
		}
		if n == 0 {
			break
		}
		c.do(op, buf[used:used+n])
		used += n
		if c.parser.Repeated && c.alike {
			used += c.repeats(buf[used:])
		}
	}
	c.settle() // batched messages refer to buf
	return c.consumed(buf, used, c.parser.Need)
}

// begin is called before the data of each read is processed.
func (c *Client) begin() {
	now := time.Now().UnixNano()
	c.batch.now = now
	c.conn.Heard(now)
	cfg := c.host.Config()
	c.cfg = cfg
	if c.pub != nil && len(c.pub.Touched) == 0 {
		c.pub.Now = now
	}
	if c.speaks != nil {
		return
	}
	if c.parser == nil {
		c.parser = parsers.Get().(*wire.Parser)
	}
	c.parser.MaxControlLine, c.parser.MaxConnectLine = cfg.MaxControlLine, cfg.MaxConnectLine
	if c.parser.Need == 0 { // a payload that has already begun is subject to the previous limit
		c.parser.MaxPayload = int(cfg.MaxPayload)
	}
	c.adopt()
}

// EndBatch implements conn.Consumer. It updates the counters and flushes all recipients.
func (c *Client) EndBatch() {
	brought := c.batch.bytes
	if c.batch.msgs > 0 || c.batch.asked {
		c.acted.Store(c.batch.now)
		c.batch.asked = false
	}
	msgs, bytes := c.batch.msgs, c.batch.bytes
	if msgs > 0 {
		c.inMsgs.Add(msgs)
		c.inBytes.Add(bytes)
		c.noteRequests()
		c.batch.msgs, c.batch.bytes = 0, 0
	}
	if c.batch.untold {
		c.tellBatch()
	}
	if c.pub != nil {
		c.conn.ReadWide(c.pub.EndBatch(brought) <= 2)
	}
	if c.batch.self {
		c.batch.self = false
		c.conn.Flush()
	}
	if c.speaks != nil {
		c.speaks.EndBatch()
	}
	if c.pub != nil && c.pub.Slow != nil {
		c.holdBack()
	}
	if msgs > 0 {
		if acc := c.account.Load(); acc != nil {
			if l := acc.Rates(); l != nil {
				c.charge(acc, l, msgs, bytes)
			}
		}
	}
}

// mayStart decides whether the client may send the first byte before CONNECT.
func (c *Client) mayStart(b byte) bool {
	if b|0x20 == 'c' {
		return true
	}
	if c.cfg.Auth.HasDefault() {
		// The login of the default user counts as a CONNECT, so the next one is the second.
		c.sawConnect = true
		return c.implicit()
	}
	c.refuseLogin(errors.New("authentication error: the client did not begin with CONNECT, which this server requires"))
	return false
}

// broken closes the connection because of a protocol error at the start of rest.
func (c *Client) broken(err error, rest []byte) {
	c.settle()
	var we *wire.Error
	if !errors.As(err, &we) {
		c.logError("Client parser ERROR", err)
		c.fail(sysapi.ParseError, "")
		return
	}
	if c.cfg.Trace && we.IsOfLine() {
		c.traceLine(rest)
	}
	if we == wire.ErrMaxPayload {
		c.traceTooLarge(rest)
	}
	// If a client's first message is broken, it has no options yet.
	if o := c.opts.Load(); we == wire.ErrPayloadEnd && (o == nil || o.Pedantic) {
		c.pedantic(c.parser.Msg.Subject)
	}
	c.log(slog.LevelError, c.complaint(we, rest))
	c.fail(reasonOf(we), we.Text)
}

// complaint returns the log line for an error at the start of rest. It begins with the same words as in nats-server,
// because tools look for them.
func (c *Client) complaint(e *wire.Error, rest []byte) string {
	what := "Client parser ERROR: " + e.Error()
	switch e {
	case wire.ErrMaxPayload:
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		words := bytes.Fields(line)
		return fmt.Sprintf("maximum payload exceeded: %s vs %d", words[len(words)-1], c.parser.MaxPayload)
	case wire.ErrControlLine:
		what = e.Text
	case wire.ErrPeer:
		what = "Client Error"
	case wire.ErrSubArgs:
		what = "processSub Parse Error: " + e.Detail
	case wire.ErrUnsubArgs:
		what = "processUnsub Parse Error: " + e.Detail
	case wire.ErrPubArgs:
		what = "processPub Parse Error: " + e.Detail
	case wire.ErrHPubArgs:
		what = "processHeaderPub Parse Error: " + e.Detail
	}
	return what + offending(e, rest)
}

// offendingMax limits how much of an invalid operation is logged.
const offendingMax = 64

// offending returns the invalid operation for the log. This is its line if it cannot contain a secret, and only its
// verb if it might be a misspelt CONNECT.
func offending(e *wire.Error, rest []byte) string {
	if i := bytes.IndexByte(rest, '\n'); i >= 0 {
		rest = rest[:i]
	}
	switch e {
	case wire.ErrConnect, wire.ErrInfo:
		return ""
	case wire.ErrUnknownOp, wire.ErrControlLine:
		if i := bytes.IndexAny(rest, " \t{"); i >= 0 {
			rest = rest[:i]
		}
	}
	if len(rest) > offendingMax {
		return fmt.Sprintf(": %q...", rest[:offendingMax])
	}
	return fmt.Sprintf(": %q", bytes.TrimSuffix(rest, []byte("\r")))
}

// do carries out one operation. raw contains its bytes, for tracing.
func (c *Client) do(op wire.Op, raw []byte) {
	if op != wire.OpConnect && c.grant.Load() == nil && !c.implicit() {
		return
	}
	if op != wire.OpPub {
		c.settle()
	}
	if c.cfg.Trace {
		c.traceIn(op, raw)
	}
	p := c.parser
	switch op {
	case wire.OpPub:
		if m := &p.Msg; m.Header == 0 || !c.follow(m) {
			c.publish(m)
		}
	case wire.OpSub:
		c.batch.asked = true
		c.subscribe(p.Subject, p.Queue, p.Sid)
	case wire.OpUnsub:
		c.batch.asked = true
		if p.Max <= 0 {
			c.held.Store(c.batch.now)
		}
		c.unsubscribe(p.Sid, p.Max)
	case wire.OpPing:
		c.ping()
	case wire.OpPong:
		c.conn.Ponged(c.batch.now)
	case wire.OpConnect:
		c.batch.asked = true
		if c.pub != nil {
			c.pub.FlushAll() // checking a password may take a while, and others wait for the flush
		}
		c.connect(p.Arg)
	case wire.OpNone, wire.OpInfo, wire.OpOK: // nothing to do
	}
}

func (c *Client) ping() {
	if c.batch.untold {
		c.tellBatch() // another connection may depend on what this client has been told
	}
	c.reply(pongLine)
	if c.sawPing {
		return
	}
	c.sawPing = true
	c.ready.Store(true) // must come first: from now on, all changes are sent to the client
	if c.opts.Load().Protocol >= 1 {
		c.reply(c.infoLine(true))
	}
}

func (c *Client) publisher() *broker.Publisher {
	// Do not use c.id as the seed: the first random number after each pause would be the same. If a client sends one
	// message per minute, the same member of a queue group would then get all of them.
	c.pub = broker.New(c.account.Load(), rand.Uint64())
	c.pub.Origin, c.pub.Own, c.pub.Cluster = c, &c.conn, c.cfg.Info.Cluster
	c.pub.Now, c.pub.MayControl, c.pub.Waits = c.batch.now, true, true
	c.seen = c.grant.Load()
	c.pub.NoEcho = c.seen.noEcho
	return c.pub
}

// repeats publishes messages at the start of buf that differ from the previous one only in their payload.
func (c *Client) repeats(buf []byte) int {
	used, msgs, carried := c.pub.Repeats(c.parser, buf, c.seen.Permissions.LimitsPublishing())
	c.batch.msgs += int64(msgs)
	c.batch.bytes += int64(carried)
	return used
}

// publish handles PUB and HPUB.
func (c *Client) publish(m *wire.Msg) {
	c.alike = false
	if c.conn.Rated() != nil {
		c.payOff(m)
	}
	c.batch.msgs++
	c.batch.bytes += int64(len(m.Body))
	if c.batch.untold {
		c.tellBatch()
	}
	g := c.seen
	p := c.pub
	if p == nil {
		p = c.publisher()
		g = c.seen
	}
	opts := c.opts.Load()
	if opts.Pedantic {
		c.pedantic(m.Subject)
	}
	came := m.Subject
	mapped, wanted := p.Remap(m, c.cfg.Info.Cluster)
	if c.cfg.Trace {
		c.traceMessage(m, came, mapped)
	}
	if !wanted {
		return
	}
	hit := p.Lookup(m.Subject)
	if hit.Verdict != allowed {
		if hit.Verdict == unknown {
			hit.Verdict = c.judge(g, m.Subject)
		}
		if hit.Verdict != allowed && (hit.Verdict == reserved || !c.isOpenReply(m.Subject)) {
			c.deniedPub(m.Subject)
			return
		}
		if account.Marked(m.Subject) { // each of these is new, so its verdict is never cached
			c.answered(m.Subject)
		}
	}
	checked := g.Permissions.LimitsPublishing() && broker.NeedsCheck(m)
	if len(m.Reply) > 0 && isReservedReply(m) || checked && !p.Check(m, came) {
		c.refuse(fmt.Sprintf("Permissions Violation for Publish with Reply of %q", m.Reply))
		c.log(slog.LevelError, fmt.Sprintf("Publish Violation - Reply %q", m.Reply))
		return
	}
	if len(m.Reply) > 0 {
		c.batch.requests, c.batch.pulls = true, c.batch.pulls || isPull(m.Subject)
	}
	if opts.Verbose {
		c.reply(okLine)
	}
	// The next message of the same kind needs no checks and no response. The publisher knows whether it can be batched
	// with this one.
	c.alike = hit.Verdict == allowed && !opts.Verbose && !opts.Pedantic && !checked && !p.Remaps(came)
	// From here on, the number of recipients only matters if there is a reply subject.
	asks := opts.NoResponders && len(m.Reply) > 0
	// The requester chose the subject of a response that only allow_responses permits. An import must not turn it into a call.
	p.MayControl = hit.Verdict == allowed || perm.IsControl(m.Subject)
	delivered := p.Publish(m, hit, !asks && !c.cfg.Trace)
	p.MayControl = true
	if delivered == 0 && asks {
		c.noResponders(m.Reply, m.Subject)
	}
}

// answered tells another server that the client responds to a request that is measured there.
func (c *Client) answered(subj []byte) {
	if acc := c.account.Load(); acc.Distant != nil {
		acc.Distant.Answered(acc, subj, c)
	}
}

// pedantic reports a subject that is not valid for publishing.
func (c *Client) pedantic(subj []byte) {
	if subject.HasEmptyToken(subj) || !subject.IsLiteral(subj) {
		c.complain(wire.TextInvalidPubSubject)
	}
}

func (c *Client) judge(g *grant, subj []byte) uint8 {
	switch {
	case isReserved(subj):
		return reserved
	case g.Permissions.LimitsPublishing() && mayHaveDomain(subj):
		if !g.Permissions.CanPublishIn(c.host.Config().Info.Domain, subj) {
			return denied
		}
	case !g.Permissions.CanPublish(subj):
		return denied
	}
	return allowed
}

// mayHaveDomain reports whether subj may begin with the API prefix of a domain.
func mayHaveDomain(subj []byte) bool {
	return len(subj) > 8 && string(subj[:4]) == "$JS." && string(subj[4:8]) != "API." && string(subj[4:8]) != "ACK."
}

func (c *Client) isOpenReply(subj []byte) bool {
	c.settle()
	c.conn.Lock()
	defer c.conn.Unlock()
	return c.replies != nil && c.replies.Take(subj, c.batch.now)
}

// refuse tells the client why a message is not published, and adds the reason to its trace if there is one.
func (c *Client) refuse(text string) {
	c.refused = true
	c.pub.Denied(text)
	c.complain(text)
}

func (c *Client) deniedPub(subj []byte) {
	c.refuse(fmt.Sprintf("Permissions Violation for Publish to %q", subj))
	c.log(slog.LevelError, fmt.Sprintf("Publish Violation - Subject %q", subj))
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// isReserved reports whether only servers may publish to a subject.
func isReserved(subj []byte) bool {
	return len(subj) > 4 && (subj[0] == '$' || subj[0] == '_') &&
		(hasPrefix(subj, "_GR_.") || hasPrefix(subj, "$GR.") || hasPrefix(subj, "$NRG."))
}

// isReservedReply reports whether only servers may use the reply subject of m, which has one. A migration forwards the
// flow control requests of another server.
func isReservedReply(m *wire.Msg) bool {
	switch reply := m.Reply; {
	case reply[0] == '_':
		return hasPrefix(reply, "_R_.") || hasPrefix(reply, "_GR_.")
	case reply[0] != '$':
		return false
	case hasPrefix(reply, "$JS."):
		return !perm.IsFlowControl(reply) || !hasPrefix(m.Subject, jsapi.RelayMsgs+".")
	}
	return !jsapi.IsInbox(m.Reply) && jsapi.IsReserved(string(m.Reply))
}

// noResponders tells the publisher that there are no subscribers, through its own plain subscription to the reply
// subject. This does not count as a message.
func (c *Client) noResponders(reply, subj []byte) {
	c.settle()
	hit := c.pub.Lookup(reply)
	for _, s := range hit.Plain {
		if s.Sink != sublist.Sink(c) {
			continue
		}
		sid := s.Sid()
		c.conn.Lock()
		if c.conn.Closing() || s.Gone {
			c.conn.Unlock()
			continue
		}
		before := c.conn.Reserve(len(reply) + len(sid) + len(subj) + 96)
		after := wire.AppendNoResponders(before, reply, sid, subj)
		_, over := c.conn.Commit(after, len(after)-len(before))
		c.conn.Unlock()
		c.batch.self = true
		if over {
			c.conn.Overflow()
		}
		return
	}
}
