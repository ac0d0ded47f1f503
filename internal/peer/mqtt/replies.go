package mqtt

import (
	"bytes"
	"encoding/base64"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// A NATS service answers a request with nothing but the reply subject. So that the answer has the correlation data of the request, the
// reply subject has it, too: $MQTT.reply.SERVER.CONNECTION.DATA.SUBJECT. The answer goes to the client with SUBJECT as its topic.
const (
	replyPrefix    = "$MQTT.reply."
	replyTokens    = 3 // between replying and the subject
	correlationMax = 256
)

// replySink takes the answers for one client.
type replySink struct{ d *conn }

// replyTo writes the reply subject for an answer to topic.
func (c *conn) replyTo(dst []byte, m *mqttwire.Message, topic []byte) ([]byte, error) {
	data, ok := m.Props.Get(mqttwire.CorrelationData)
	if !ok || c.acct == nil || len(data.Data) == 0 || len(data.Data) > correlationMax {
		return mqttwire.AppendSubject(dst, topic)
	}
	if c.answers == nil {
		c.answers = sublist.NewSub(&replySink{c}, []byte(replyPrefix+c.acct.service.server+"."+c.cid+".>"), nil, nil)
		c.acct.account.Subscribe(c.answers)
		c.acct.account.Tell(false)
	}
	dst = append(append(append(dst, replyPrefix...), c.acct.service.server...), '.')
	dst = append(append(dst, c.cid...), '.')
	dst = append(base64.RawURLEncoding.AppendEncode(dst, data.Data), '.')
	return mqttwire.AppendSubject(dst, topic)
}

// responseSubject is the subject that an answer to reply is for, and the correlation data in front of it.
func responseSubject(reply []byte) (subj, data []byte) {
	subj, ok := bytes.CutPrefix(reply, []byte(replyPrefix))
	for i := 0; ok && i < replyTokens; i++ {
		data, subj, ok = bytes.Cut(subj, []byte("."))
	}
	if !ok {
		return reply, nil
	}
	return subj, data
}

// Deliver implements sublist.Sink.
func (r *replySink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c, q := r.d, r.d.client.Queue()
	over := false
	q.Lock()
	for i := range run {
		m := &run[i]
		plain, data := responseSubject(m.Subject)
		sub := c.wanting(plain)
		if data == nil || sub == nil || q.Closing() {
			continue
		}
		if value, err := base64.RawURLEncoding.AppendDecode(nil, data); err == nil {
			c.correlation = value
		}
		sent, _, more := c.writeMessage(m, plain, sub, new(mqttwire.Message))
		c.correlation = nil
		over = over || more
		if sent {
			taken++
		}
	}
	if taken > 0 && q.Promise(b.Now) {
		b.Touched = append(b.Touched, q)
	}
	q.Unlock()
	if over {
		q.Overflow()
	}
	return taken
}

// wanting is a subscription that matches a subject, nil if there is none. Under the queue's lock.
func (c *conn) wanting(plain []byte) *subscription {
	for _, s := range c.subs {
		if s != nil && (subject.Matches(plain, s.subj) || s.parent && string(plain) == s.subj[:len(s.subj)-len(".>")]) {
			return s
		}
	}
	return nil
}

// alias replaces the topic of out by a number that the client knows, or tells it one; then fresh is true. Under the queue's lock.
func (c *conn) alias(out *mqttwire.Message) (fresh bool) {
	if c.aliasMax == 0 {
		return false
	}
	n, known := c.told[string(out.Topic)]
	if !known {
		if len(c.told) >= c.aliasMax {
			return false
		}
		if c.told == nil {
			c.told = make(map[string]uint16)
		}
		n = uint16(len(c.told) + 1)
		c.told[string(out.Topic)] = n
	} else {
		out.Topic = nil
	}
	c.props = mqttwire.AppendProperty(c.props, &mqttwire.Property{ID: mqttwire.TopicAlias, Num: uint32(n)})
	out.Props = c.props
	return !known
}
