package mqtt

import (
	"bytes"
	"encoding/base64"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

const (
	publishRoom    = 1 + 4 + 2 // the most that a QoS 0 PUBLISH needs for its flags, its length and the topic's length
	topicBufferMax = 256       // larger topic buffers are not kept
)

// writer encodes packets into the connection's queue. The lock guards it.
type writer struct {
	conn         *conn
	packetMax    int               // the client's maximum packet size
	aliasMax     int               // how many topic aliases the client accepts
	aliases      map[string]uint16 // the aliases that the client has been sent
	topic, props []byte            // buffers for the current message
	counts       Counts
}

// extras is what a message's header and subscription do not tell about it.
type extras struct {
	ids         []uint32 // of further subscriptions that match
	correlation []byte   // if it is a reply
	storedAt    int64    // if it comes from a consumer, in nanoseconds since 1970
}

func (w *writer) writePacket(p []byte) (over bool) {
	if q := w.conn.queue; len(p) > 0 && !q.Closing() {
		_, over = q.Commit(append(q.Reserve(len(p)), p...), len(p))
	}
	return over
}

func (w *writer) writePubrel(id uint16) {
	w.writePacket(mqttwire.AppendAck(nil, mqttwire.Pubrel, id, 0, w.conn.version))
	w.conn.resender.start()
}

// writeRun writes QoS 0 messages in MQTT 3.1.1. ok is false if they have to be written one by one instead.
func (w *writer) writeRun(run []wire.Msg, sub *subscription) (taken int, ok bool) {
	q, limit := w.conn.queue, 0
	for i := range run {
		m := &run[i]
		if sub.awaitsLogCopy(w.conn.acct, m) || (i == 0 || !m.Again) && mqttwire.SparkplugKindOf(m.Subject) != mqttwire.NotSparkplug {
			return 0, false
		}
		limit += publishRoom + len(m.Subject) + len(m.Body) - m.Header
	}
	if !q.Fits(limit) {
		return 0, false
	}
	var out mqttwire.Message
	buf, body, valid := q.Reserve(limit), 0, false
	before := len(buf)
	for i := range run {
		m := &run[i]
		if i == 0 || !m.Again {
			out.Topic, valid = w.topicOf(m.Subject)
		}
		if valid {
			out.Payload = m.Body[m.Header:]
			buf = mqttwire.AppendPublish(buf, &out, mqttwire.V311)
			body += len(out.Payload)
			taken++
		}
	}
	q.Commit(buf, len(buf)-before)
	q.CountOut(int64(taken), int64(body))
	w.counts.Sent[0] += uint64(taken)
	return taken, true
}

// topicOf returns the topic for a subject, or false if it has none. The result is valid until the next call.
func (w *writer) topicOf(subj []byte) ([]byte, bool) {
	topic, ok := mqttwire.AppendTopic(w.topic[:0], subj)
	if cap(topic) <= topicBufferMax {
		w.topic = topic
	}
	return topic, ok
}

// writeMessage writes m for sub. plain is the subject that m was published to; out has the QoS, packet ID and flags.
func (w *writer) writeMessage(m *wire.Msg, plain []byte, sub *subscription, out *mqttwire.Message) (taken, full, over bool) {
	return w.writeWith(extras{}, m, plain, sub, out)
}

// writeWith is writeMessage with extras. A message whose delivery has begun does not expire: the client may be waiting
// for its PUBREL.
func (w *writer) writeWith(x extras, m *wire.Msg, plain []byte, sub *subscription, out *mqttwire.Message) (taken, full, over bool) {
	topic, ok := w.topicOf(plain)
	if !ok {
		return false, false, false
	}
	header := m.Body[:m.Header]
	out.Topic, out.Payload = topic, m.Body[m.Header:]
	switch mqttwire.SparkplugKindOf(plain) {
	case mqttwire.Certificate:
		out.Retain = true
	case mqttwire.Death:
		if !out.Retain {
			out.Payload = mqttwire.WithTimestamp(out.Payload, time.Now().UnixMilli())
		}
	}
	out.Retain = out.Retain || sub.RetainAsPublished && mqttwire.PublishedRetain(header)
	q, version, newAlias := w.conn.queue, byte(w.conn.state.Load()), false
	age := ageSeconds(header, x.storedAt)
	if (version == mqttwire.V5 || age > 0) && !w.encodeProperties(&x, m, sub, age) && !out.Dup {
		return false, false, false
	}
	if version == mqttwire.V5 {
		newAlias = w.applyAlias(out)
		out.Props = w.props
	}
	size := mqttwire.PublishSize(out, version)
	if version == 0 || size > w.packetMax {
		if newAlias { // the client will not learn it
			delete(w.aliases, string(topic))
		}
		return false, false, false
	}
	q.CountOut(1, int64(len(out.Payload)))
	w.counts.Sent[out.QoS]++
	if out.QoS > 0 {
		w.conn.resender.start()
	}
	full, over = q.Commit(mqttwire.AppendPublish(q.Reserve(size), out, version), size)
	return true, full, over
}

// encodeProperties puts the MQTT 5 properties of m into props. It returns false if m has expired.
func (w *writer) encodeProperties(x *extras, m *wire.Msg, sub *subscription, age uint32) (fresh bool) {
	header := m.Body[:m.Header]
	w.props = w.props[:0]
	if x.correlation != nil {
		w.props = mqttwire.AppendProperty(w.props, &mqttwire.Property{ID: mqttwire.CorrelationData, Data: x.correlation})
	}
	if sub.id != 0 {
		w.props = mqttwire.AppendProperty(w.props, &mqttwire.Property{ID: mqttwire.SubscriptionID, Num: sub.id})
	}
	for _, id := range x.ids {
		w.props = mqttwire.AppendProperty(w.props, &mqttwire.Property{ID: mqttwire.SubscriptionID, Num: id})
	}
	if len(m.Reply) > 0 && !bytes.Contains(header, []byte(mqttwire.FieldResponse)) {
		subj, _ := splitReply(m.Reply)
		if topic, ok := mqttwire.AppendTopic(nil, subj); ok {
			w.props = mqttwire.AppendProperty(w.props, &mqttwire.Property{ID: mqttwire.ResponseTopic, Data: topic})
		}
	}
	if len(header) == 0 {
		return true
	}
	own := len(w.props)
	w.props, fresh = mqttwire.AppendProperties(w.props, header, age)
	w.props = w.props[:own+len(dropReservedResponse(w.props[own:]))]
	return fresh
}

// applyAlias replaces the topic of out by its alias. If there is none yet, it tries to define one and reports that.
func (w *writer) applyAlias(out *mqttwire.Message) (defined bool) {
	n, known := w.aliases[string(out.Topic)]
	switch {
	case known:
		out.Topic = nil
	case len(w.aliases) >= w.aliasMax:
		return false
	default:
		if w.aliases == nil {
			w.aliases = make(map[string]uint16)
		}
		n = uint16(len(w.aliases) + 1)
		w.aliases[string(out.Topic)] = n
	}
	w.props = mqttwire.AppendProperty(w.props, &mqttwire.Property{ID: mqttwire.TopicAlias, Num: uint32(n)})
	return !known
}

// ageSeconds returns how long a message has been in a stream. That only matters, and is only computed, if it expires.
func ageSeconds(header []byte, storedAt int64) uint32 {
	if len(header) <= len(mqttwire.PlainHeader(0)) || !bytes.Contains(header, []byte(mqttwire.FieldExpiry)) {
		return 0
	}
	at := time.Unix(0, storedAt)
	if storedAt == 0 {
		at = mqttstore.StoredAt(header)
	}
	return uint32(max(time.Since(at)/time.Second, 0))
}

// replySink receives the replies to a client's requests. A NATS service returns nothing of a request but its reply
// subject, so that carries the correlation data: $MQTT.reply.SERVER.CONNECTION.DATA.SUBJECT. SUBJECT becomes the topic.
type replySink struct{ conn *conn }

// splitReply returns the SUBJECT and DATA of such a reply subject. Any other subject is returned unchanged.
func splitReply(reply []byte) (subj, data []byte) {
	subj, ok := bytes.CutPrefix(reply, []byte(replyPrefix))
	for i := 0; ok && i < 3; i++ { // SERVER, CONNECTION, DATA
		data, subj, ok = bytes.Cut(subj, []byte("."))
	}
	if !ok {
		return reply, nil
	}
	return subj, data
}

// Deliver implements sublist.Sink.
func (r *replySink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c, over := r.conn, false
	c.queue.Lock()
	for i := range run {
		plain, data := splitReply(run[i].Subject)
		sub := c.subs.find(func(s *subscription) bool { return s.matches(plain) })
		if data == nil || sub == nil || c.queue.Closing() || !c.client.MayReceive(plain) {
			continue
		}
		var x extras
		if value, err := base64.RawURLEncoding.AppendDecode(nil, data); err == nil {
			x.correlation = value
		}
		sent, _, more := c.writer.writeWith(x, &run[i], plain, sub, new(mqttwire.Message))
		over = over || more
		if sent {
			taken++
		}
	}
	if taken > 0 {
		c.flushAfter(b)
	}
	c.unlock(over)
	return taken
}
