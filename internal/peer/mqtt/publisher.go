package mqtt

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"dunlin/internal/base/bufpool"
	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

var (
	errAlias  = &mqttwire.Error{Code: mqttwire.CodeTopicAliasInvalid, Text: "the topic alias is 0, above the maximum, or has no topic yet"}
	errQoS    = &mqttwire.Error{Code: mqttwire.CodeQoSNotSupported, Text: "the account has no streams, and takes messages with QoS 0 only; enable jetstream"}
	errRetain = &mqttwire.Error{Code: mqttwire.CodeRetainNotSupported, Text: "the account has no streams, and retains no messages; enable jetstream"}
)

const (
	aliasMax       = 64       // topic aliases in each direction
	correlationMax = 256      // bytes of correlation data in a reply subject
	scratchMin     = 16 << 10 // enough for as many small messages as are delivered together
	headRoom       = 80       // for the header and sizes of a message without properties
	forwardRoom    = 160      // for what forwardToStream adds
	propertyRoom   = 16       // header bytes per byte of properties, in the worst case of the shortest property
)

// publisher turns the client's PUBLISH packets into NATS messages. Only the reader uses it.
type publisher struct {
	conn       *conn
	payloadMax int
	aliases    map[uint16][]byte // the client's topic aliases
	scratch    []byte            // holds the batch's messages until they are delivered together
	topic      []byte            // of the previous message
	subj       []byte            // of the previous message; points into scratch
	replies    *sublist.Sub      // for replies to requests with correlation data
	responses  responseGrant
	imports    imports     // of the latest message with QoS 1 or 2
	waiting    atomic.Bool // for the leader of a stream; any goroutine may ask
	received   [3]uint32   // messages in this batch, by QoS
}

func (p *publisher) handlePublish(packet mqttwire.Packet) error {
	if p.publishRepeat(&packet) {
		return nil
	}
	c := p.conn
	var m mqttwire.Message
	if err := m.Parse(packet, c.version); err != nil {
		return err
	}
	p.received[m.QoS]++
	if len(m.Props) > 0 {
		if err := p.resolveAlias(&m); err != nil {
			return err
		}
	}
	if err := checkSize(&m, p.payloadMax); err != nil {
		return err
	}
	switch {
	case m.QoS > 0 && c.acct == nil:
		return errQoS
	case m.Retain && c.acct == nil:
		return errRetain
	case m.QoS == 1:
		return p.publishAndStore(&m, mqttwire.Puback, kindQoS1Stored, nil)
	case m.QoS == 2 && c.settings().RejectQoS2:
		return errQoS2
	case m.QoS == 2:
		return c.qos2.handlePublish(&m)
	}
	subj, _, err := p.publishMessage(&m)
	if len(subj) > 0 && m.Retain {
		p.storeRetained(&m, subj)
	}
	return err
}

// publishRepeat is the fast path for the usual message, which differs from the previous one only in its payload.
func (p *publisher) publishRepeat(packet *mqttwire.Packet) bool {
	if p.subj == nil || !p.conn.client.MayRepeat() {
		return false
	}
	payload, ok := packet.Repeats(p.topic, p.conn.version)
	if !ok || len(mqttwire.PlainHeader(0))+len(payload) > p.payloadMax || cap(p.scratch)-len(p.scratch) < headRoom+len(payload) {
		return false
	}
	var out wire.Msg
	p.scratch = out.ComposeBehind(p.scratch, p.subj, nil, mqttwire.PlainHeader(0), payload)
	p.conn.client.Repeat(&out)
	p.received[0]++
	return true
}

// resolveAlias fills in the topic of m from its alias, or defines the alias if m has both.
func (p *publisher) resolveAlias(m *mqttwire.Message) error {
	alias, ok := m.Props.Get(mqttwire.TopicAlias)
	n := uint16(alias.Num)
	switch {
	case !ok:
	case n > aliasMax, len(m.Topic) == 0 && p.aliases[n] == nil:
		return errAlias
	case len(m.Topic) == 0:
		m.Topic = p.aliases[n]
	case p.aliases == nil:
		p.aliases = map[uint16][]byte{n: bytes.Clone(m.Topic)}
	case !bytes.Equal(p.aliases[n], m.Topic):
		p.aliases[n] = bytes.Clone(m.Topic)
	}
	return nil
}

// publishMessage publishes m and returns its subject after the account's mappings, or nil if it must not be stored. A
// message that the client may not publish is dropped and logged, because MQTT 3.1.1 has no way to refuse it.
func (p *publisher) publishMessage(m *mqttwire.Message) (mapped []byte, allowed bool, err error) {
	if isReserved(m.Topic) {
		p.conn.logError("MQTT client %q may not publish to %q: topics that begin with %s are the server's own", m.Topic, reservedTopics)
		return nil, false, nil
	}
	room := 2*len(m.Topic) + len(m.Payload) + propertyRoom*len(m.Props) + headRoom
	if (m.QoS > 0 || m.Retain) && room < scratchMin/4 {
		room += 2 * (room + forwardRoom) // for the copies that go to streams
	}
	p.reserveScratch(room)
	if p.subj == nil || !bytes.Equal(m.Topic, p.topic) {
		from := len(p.scratch)
		if p.scratch, err = appendSubject(p.scratch, m.Topic); err != nil {
			return nil, false, err
		}
		p.subj, p.topic = p.scratch[from:], append(p.topic[:0], m.Topic...)
	}
	var reply []byte
	if to, ok := m.Props.Get(mqttwire.ResponseTopic); ok {
		from := len(p.scratch)
		p.scratch = p.appendCorrelation(p.scratch, m)
		plain := len(p.scratch)
		if p.scratch, err = appendSubject(p.scratch, to.Data); err != nil {
			return nil, false, fmt.Errorf("the response topic: %w", err)
		}
		if !p.responses.allows(p.conn, p.scratch[plain:]) {
			p.subj = nil // the next message must not count as a repetition of this one
			return nil, false, nil
		}
		reply = p.scratch[from:]
	}
	header := mqttwire.PlainHeader(m.QoS)
	if len(m.Props) > 0 || m.Retain {
		from := len(p.scratch)
		p.scratch = mqttwire.AppendMessageHeader(p.scratch, m)
		header = p.scratch[from:]
	}
	var out wire.Msg
	p.scratch = out.ComposeBehind(p.scratch, p.subj, reply, header, m.Payload)
	if !p.conn.client.Publish(&out) {
		return nil, false, nil
	}
	if len(out.Subject) > subject.LenMax-len(mqttstore.RetainedPrefix) { // a mapping has made it longer
		return nil, false, errTopicLong
	}
	if mqttwire.SparkplugKindOf(out.Subject) == mqttwire.Birth {
		mapped = bytes.Clone(out.Subject)
		p.certifyBirth(*m, mapped)
		return mapped, true, nil
	}
	return out.Subject, true, nil // it is empty if a mapping has dropped the message
}

// certifyBirth publishes and retains the certificate of a Sparkplug birth message, which the client was allowed to publish.
func (p *publisher) certifyBirth(m mqttwire.Message, subj []byte) {
	c := p.conn
	if subj = append([]byte(mqttwire.CertificatePrefix), subj...); len(subj) > subjectMax {
		return
	}
	if m.ID, m.Retain = 0, true; c.acct != nil {
		p.storeRetained(&m, subj)
	}
	var out wire.Msg
	m.QoS, m.Retain = 0, false
	out.Compose(nil, subj, nil, m.Header(), m.Payload)
	c.client.Forward(&out, c.client.Publisher().Lookup(subj))
}

// appendCorrelation starts the reply subject of a request that has correlation data. See replySink.
func (p *publisher) appendCorrelation(dst []byte, m *mqttwire.Message) []byte {
	c := p.conn
	data, ok := m.Props.Get(mqttwire.CorrelationData)
	if !ok || c.acct == nil || len(data.Data) == 0 || len(data.Data) > correlationMax {
		return dst
	}
	if p.replies == nil {
		p.replies = c.acct.subscribe(&replySink{c}, replyPrefix+c.acct.service.server+"."+c.cid+".>")
	}
	dst = append(dst, strings.TrimSuffix(p.replies.Subject(), ">")...)
	return append(base64.RawURLEncoding.AppendEncode(dst, data.Data), '.')
}

// publishAndStore publishes a QoS 1 or 2 message, stores it where it is needed, and then sends the client ack. If
// msgID is not nil, the log uses it to detect duplicates.
func (p *publisher) publishAndStore(m *mqttwire.Message, ack mqttwire.Type, kind byte, msgID []byte) error {
	c := p.conn
	subj, allowed, err := p.publishObserved(m)
	if err != nil && ack != mqttwire.Pubcomp {
		return err
	}
	if err != nil { // an earlier version has accepted it, and the client would repeat its PUBREL for ever
		c.logError("MQTT client %q: a message that it has released is dropped: %v", err)
	}
	retain, wanted := len(subj) > 0 && m.Retain, len(subj) > 0 && p.needsLog(subj)
	stores, code := len(p.imports.list), byte(mqttwire.CodeSuccess)
	if retain {
		stores++
	}
	if wanted {
		stores++
	}
	if !allowed && ack != mqttwire.Pubcomp {
		code = mqttwire.CodeNotAuthorized
	}
	if stores == 0 {
		c.acker.acknowledgeNow(ack, m.ID, code)
		return nil
	}
	ok := false
	task.Locked(c.queue, func() { ok = c.acker.Expect(ack, m.ID, stores) })
	if !ok {
		return errTooManyPending
	}
	if retain {
		p.storeRetained(m, subj)
	}
	if wanted {
		p.forwardToStream(mqttstore.LogPrefix, subj, kind, uint64(m.ID), p.logHeader(m, msgID), m.Payload)
	}
	if len(p.imports.list) > 0 {
		id := m.ID
		c.client.Publisher().FlushAll() // the other account may have to be prepared first
		c.storeImported(p.imports.list, m, msgID, func() { c.acker.resolveImported(ack, id) })
	}
	return nil
}

// needsLog reports whether a session wants QoS 1 and 2 messages on subj. In a cluster it assumes so, because a server
// that has just failed takes the interest of its sessions with it.
func (p *publisher) needsLog(subj []byte) bool {
	if p.conn.acct.clustered() {
		return true
	}
	return !p.conn.client.Publisher().Lookup(append(append(p.scratch[len(p.scratch):], mqttstore.RepublishPrefix...), subj...)).Empty()
}

// storeRetained stores m as the retained message of its subject. An empty message replaces that and then expires.
func (p *publisher) storeRetained(m *mqttwire.Message, subj []byte) {
	n := p.conn.acct.retainedStores.Add()<<16 | uint64(m.ID)
	p.forwardToStream(mqttstore.RetainedPrefix, subj, kindRetainedStored, n, retainedHeader(m), m.Payload)
}

// forwardToStream publishes to a stream, using scratch if it has room. The response goes to conn.handleResponse.
func (p *publisher) forwardToStream(prefix string, subj []byte, kind byte, n uint64, header, payload []byte) {
	limit := len(prefix) + len(subj) + len(header) + len(payload) + forwardRoom
	buf := p.scratch[len(p.scratch):]
	fits := cap(buf) >= limit
	if !fits {
		buf = make([]byte, 0, limit)
	}
	to := append(append(buf, prefix...), subj...)
	buf = p.conn.acct.appendReply(to, p.conn.client.ID(), kind, n)
	var out wire.Msg
	buf = out.ComposeBehind(buf, to, buf[len(to):], header, payload)
	if fits {
		p.scratch = p.scratch[:min(len(p.scratch)+len(buf), cap(p.scratch))]
	}
	p.conn.client.Forward(&out, p.findStream(to))
}

// findStream returns the subscribers of a subject of the streams. If the leader is changing, it waits for the new one,
// and the client waits with it.
func (p *publisher) findStream(subj []byte) *sublist.Hit {
	c := p.conn
	pub, inlet := c.client.Publisher(), c.acct.store.InletOf(subj)
	if !inlet.MustWait() {
		if hit := pub.Lookup(subj); !inlet.MustWait() { // the leader may have left just before the lookup
			return hit
		}
	}
	pub.FlushAll()
	p.waiting.Store(true)
	inlet.Wait(c.client.Context())
	p.waiting.Store(false)
	return pub.Lookup(subj)
}

// reserveScratch makes room for n bytes, if necessary by delivering the messages in scratch.
func (p *publisher) reserveScratch(n int) {
	if cap(p.scratch)-len(p.scratch) >= n {
		return
	}
	p.conn.client.Settle()
	p.scratch, p.subj = p.scratch[:0], nil
	if cap(p.scratch) < n {
		p.releaseBuffers()
		p.scratch = bufpool.Get(max(n, scratchMin))
	}
}

func (p *publisher) releaseBuffers() {
	bufpool.Put(p.scratch)
	p.scratch, p.subj = nil, nil
	if cap(p.topic) > topicBufferMax {
		p.topic = nil
	}
	if cap(p.responses.subj) > topicBufferMax {
		p.responses = responseGrant{}
	}
}

// flushCounts adds the messages of this batch to the connection's counts.
func (p *publisher) flushCounts() {
	if p.received == ([3]uint32{}) {
		return
	}
	p.conn.queue.Lock()
	for qos, n := range p.received {
		p.conn.writer.counts.Received[qos] += uint64(n)
	}
	p.conn.queue.Unlock()
	p.received = [3]uint32{}
}

// logHeader returns the header with which m is stored in the log. msgID may be nil.
func (p *publisher) logHeader(m *mqttwire.Message, msgID []byte) []byte {
	c, header := p.conn, m.Header()
	if msgID != nil {
		header = appendField(slices.Clone(header), jsapi.HdrMsgID, msgID)
	}
	if c.subs.noLocal > 0 {
		header = appendField(slices.Clone(header), mqttwire.FieldOrigin, []byte(c.session.key))
	}
	return header
}

// retainedHeader returns the NATS header of m as a retained message, with a TTL if it expires.
func retainedHeader(m *mqttwire.Message) []byte {
	expiry, expires := m.Props.Get(mqttwire.MessageExpiry)
	if len(m.Payload) == 0 {
		expiry.Num = 1
	} else if !expires {
		return m.Header()
	}
	var room [16]byte
	ttl := append(strconv.AppendUint(room[:0], uint64(max(expiry.Num, 1)), 10), 's')
	return appendField(mqttwire.AppendMessageHeader(nil, m), jsapi.HdrTTL, ttl)
}

// appendField adds a field to a complete header, in place.
func appendField(header []byte, name string, value []byte) []byte {
	header = append(append(header[:len(header)-len("\r\n")], name...), ':')
	return append(append(header, value...), "\r\n\r\n"...)
}
