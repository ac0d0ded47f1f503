package mqtt

import (
	"bytes"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// Plain implements client.Protocol.
func (c *conn) Plain(subj []byte) []byte {
	plain, _ := bytes.CutPrefix(subj, []byte(republishPrefix))
	return plain
}

// Append implements client.Protocol.
func (c *conn) Append(m *wire.Msg, s *sublist.Sub, own bool) (taken, full, over bool) {
	sub, fromLog := c.bySid(s.Sid())
	if sub == nil {
		return false, false, false
	}
	plain := m.Subject
	if fromLog {
		plain = c.Plain(plain)
	}
	if own && sub.NoLocal || sub.leadingWildcard && plain[0] == '$' {
		return false, false, false
	}
	if fromLog && !sub.readsLog() {
		return false, false, false // the group's consumer delivers it, or the client has gone back to QoS 0; this says that it is wanted
	}
	if fromLog {
		if c.reading || c.behind { // it is read in its turn
			c.meanwhile = max(c.meanwhile, seqOf(m.Body[:m.Header]))
			return false, false, false
		}
		return c.offer(m, plain, sub)
	}
	if qos, _ := mqttwire.PublishedQoS(m.Body[:m.Header]); qos > 0 && sub.QoS > 0 {
		return false, false, false // it comes from the log
	}
	return c.writeMessage(m, plain, sub, new(mqttwire.Message))
}

// bySid is the subscription with a sid on the NATS side, nil if it has ended; fromLog if that is for what the log has stored.
func (c *conn) bySid(sid string) (sub *subscription, fromLog bool) {
	at := 0
	for _, char := range []byte(sid) {
		if char > '9' { // a mark
			fromLog = fromLog || char == storedMark
			continue
		}
		at = at*10 + int(char-'0')
	}
	if at >= len(c.subs) {
		return nil, false
	}
	return c.subs[at], fromLog
}

// publishRoom is what a PUBLISH with QoS 0 has beside its topic and payload, at most: flags, its length and that of the topic.
const publishRoom = 1 + 4 + 2

// AppendRun implements client.Protocol. It takes messages without properties.
func (c *conn) AppendRun(run []wire.Msg, s *sublist.Sub, own bool) (taken int, ok bool) {
	sub, fromLog := c.bySid(s.Sid())
	if sub == nil || fromLog || sub.leadingWildcard || own && sub.NoLocal || byte(c.state.Load()) != mqttwire.V311 {
		return 0, false
	}
	limit := 0
	for i := range run {
		m := &run[i]
		if qos, _ := mqttwire.PublishedQoS(m.Body[:m.Header]); qos > 0 && sub.QoS > 0 {
			return 0, false
		}
		limit += publishRoom + len(m.Subject) + len(m.Body) - m.Header
	}
	q := c.client.Queue()
	if !q.Fits(limit) {
		return 0, false
	}
	var out mqttwire.Message
	buf, body, known := q.Reserve(limit), 0, false
	before := len(buf)
	for i := range run {
		m := &run[i]
		if i == 0 || !m.Again {
			if out.Topic, known = mqttwire.AppendTopic(c.topic[:0], m.Subject); cap(out.Topic) <= topicBufferMax {
				c.topic = out.Topic
			}
		}
		if !known {
			continue
		}
		out.Payload = m.Body[m.Header:]
		buf = mqttwire.AppendPublish(buf, &out, mqttwire.V311)
		body += len(out.Payload)
		taken++
	}
	q.Commit(buf, len(buf)-before)
	q.CountOut(int64(taken), int64(body))
	c.counts.Sent[0] += uint64(taken)
	return taken, true
}

// topicBufferMax is the longest buffer for topics that a client keeps.
const topicBufferMax = 256

// writeMessage sends the client m, which has the subject plain, as sub wants it; out has the rest. Under the queue's lock.
func (c *conn) writeMessage(m *wire.Msg, plain []byte, sub *subscription, out *mqttwire.Message) (taken, full, over bool) {
	topic, ok := mqttwire.AppendTopic(c.topic[:0], plain)
	if !ok {
		return false, false, false
	}
	if cap(topic) <= topicBufferMax {
		c.topic = topic
	}
	out.Topic, out.Payload = topic, m.Body[m.Header:]
	version, fresh := byte(c.state.Load()), false
	if version == mqttwire.V5 {
		if out.Props, ok = c.properties(m, sub); !ok {
			return false, false, false
		}
		fresh = c.alias(out)
	}
	size := mqttwire.PublishSize(out, version)
	if version == 0 || size > c.packetMax {
		if fresh { // the client does not learn the number
			delete(c.told, string(topic))
		}
		return false, false, false
	}
	q := c.client.Queue()
	q.CountOut(1, int64(len(out.Payload)))
	c.counts.Sent[out.QoS]++
	full, over = q.Commit(mqttwire.AppendPublish(q.Reserve(size), out, version), size)
	return true, full, over
}

// properties are those that a message has in version 5; false if it has expired.
func (c *conn) properties(m *wire.Msg, sub *subscription) (props []byte, fresh bool) {
	c.props = c.props[:0]
	if m.Header == 0 && len(m.Reply) == 0 && sub.id == 0 && c.correlation == nil {
		return nil, true
	}
	if c.correlation != nil {
		c.props = mqttwire.AppendProperty(c.props, &mqttwire.Property{ID: mqttwire.CorrelationData, Data: c.correlation})
	}
	if sub.id != 0 {
		c.props = mqttwire.AppendProperty(c.props, &mqttwire.Property{ID: mqttwire.SubscriptionID, Num: sub.id})
	}
	if len(m.Reply) > 0 && !bytes.Contains(m.Body[:m.Header], []byte(mqttwire.FieldResponse)) {
		if topic, ok := mqttwire.AppendTopic(nil, first(responseSubject(m.Reply))); ok {
			c.props = mqttwire.AppendProperty(c.props, &mqttwire.Property{ID: mqttwire.ResponseTopic, Data: topic})
		}
	}
	if m.Header == 0 {
		return c.props, true
	}
	c.props, fresh = mqttwire.AppendProperties(c.props, m.Body[:m.Header], age(m.Body[:m.Header]))
	return c.props, fresh
}

func first(subj, _ []byte) []byte { return subj }

// age is for how many seconds a message has been in a stream.
func age(header []byte) uint32 {
	if !bytes.Contains(header, []byte(mqttwire.FieldExpiry)) {
		return 0 // nobody asks
	}
	stamp := wire.Field(header, jsapi.HdrTimeStamp)
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		return 0
	}
	return uint32(max(time.Since(at)/time.Second, 0))
}
