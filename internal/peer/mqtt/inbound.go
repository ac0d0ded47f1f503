package mqtt

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// An acknowledgement goes out when the stream has the message, and in the order of the messages.
type pendingAck struct {
	packet mqttwire.Type
	id     uint16
	code   byte
	needs  int // answers of streams
}

// await notes that an acknowledgement is owed. Under the queue's lock.
func (c *conn) await(t mqttwire.Type, id uint16, needs int) {
	c.owed = append(c.owed, pendingAck{packet: t, id: id, needs: needs})
}

// resolve notes one answer for an acknowledgement, and writes all that are ready and in front.
func (c *conn) resolve(t mqttwire.Type, id uint16, code byte) (over bool) {
	for i := range c.owed {
		if a := &c.owed[i]; a.id == id && a.packet == t && a.needs > 0 {
			a.needs--
			a.code = max(a.code, code)
			break
		}
	}
	n := 0
	for n < len(c.owed) && c.owed[n].needs == 0 {
		a := &c.owed[n]
		switch {
		case a.packet != mqttwire.Pubcomp:
		case a.code == mqttwire.CodeSuccess:
			c.forgetHalf(a.id)
		default:
			c.dropHalf(a.id)
		}
		var room [8]byte
		over = c.writePacket(mqttwire.AppendAck(room[:0], a.packet, a.id, a.code, c.version)) || over
		n++
	}
	c.answered += uint64(n)
	if c.owed = c.owed[n:]; len(c.owed) == 0 {
		c.owed = nil
	}
	return over
}

// acknowledge is await and resolve at once, by the reader.
func (c *conn) acknowledge(t mqttwire.Type, id uint16, code byte) {
	c.client.Settle()
	q := c.client.Queue()
	q.Lock()
	c.await(t, id, 1)
	over := c.resolve(t, id, code)
	q.Unlock()
	c.client.Wrote()
	if over {
		q.Overflow()
	}
}

// heldMessage is a message with QoS 2 until the client releases it.
type heldMessage struct {
	message mqttwire.Message
	seq     uint64 // in the stream of sessions, 0 until it is stored there; under the queue's lock
	done    string // the digest of a message that has gone out, whose content is not known any more
}

// owedMax is how many acknowledgements a client can wait for: there are no more packet ids.
const owedMax = 0xffff

var errTooManyPending = &mqttwire.Error{Code: mqttwire.CodeReceiveMaxExceeded, Text: "more messages wait for their acknowledgement than there are packet ids"}

// heldMax bounds what is held in memory; other messages are read from the stream again.
const heldMax = 1 << 20

// publishLasting handles a PUBLISH with QoS 1 or 2.
func (c *conn) publishLasting(m *mqttwire.Message) error {
	if m.QoS == 1 {
		return c.deliver(m, mqttwire.Puback, kindQoS1Stored, nil)
	}
	if m.Dup {
		if known, err := c.repeated(m); known || err != nil {
			return err
		}
	}
	if err := c.ensureRecorded(); err != nil {
		return err
	}
	q := c.client.Queue()
	q.Lock()
	c.await(mqttwire.Pubrec, m.ID, 1)
	many := len(c.owed) > owedMax
	h := c.half[m.ID]
	again := h != nil && h.seq > 0
	over := again && c.resolve(mqttwire.Pubrec, m.ID, mqttwire.CodeSuccess)
	q.Unlock()
	if over {
		q.Overflow()
	}
	if many {
		return errTooManyPending
	}
	if again {
		c.client.Wrote()
		return nil
	}
	if h == nil {
		c.hold(&heldMessage{message: mqttwire.Message{
			Topic: bytes.Clone(m.Topic), Payload: bytes.Clone(m.Payload), Props: bytes.Clone(m.Props), QoS: 2, ID: m.ID, Retain: m.Retain,
		}}, heldMax)
	}
	// Its topic is a property among the others while it is stored.
	props := mqttwire.AppendProperty(bytes.Clone(m.Props), &mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(topicField), Value: m.Topic})
	if m.Retain {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(retainField)})
	}
	c.forward(qos2Prefix, strconv.AppendUint([]byte(c.key+"."), uint64(m.ID), 10), kindQoS2Held, uint64(m.ID), mqttwire.AppendHeader(nil, 2, props), m.Payload)
	return nil
}

// hold keeps h in memory unless there are more than most bytes already.
func (c *conn) hold(h *heldMessage, limit int) {
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	if c.heldBytes > limit {
		return
	}
	if c.half == nil {
		c.half = make(map[uint16]*heldMessage)
	}
	c.dropHalf(h.message.ID)
	c.half[h.message.ID] = h
	c.heldBytes += len(h.message.Payload)
}

// dropHalf forgets what is held with a packet id. Under the queue's lock.
func (c *conn) dropHalf(id uint16) {
	if h := c.half[id]; h != nil {
		delete(c.half, id)
		c.heldBytes -= len(h.message.Payload)
	}
}

// Fields of a message with QoS 2 that has not been released.
const (
	topicField  = "Nmqtt-Topic"
	retainField = "Nmqtt-Retain"
	doneField   = "Nmqtt-Done"
)

// release handles PUBREL: the message goes out.
func (c *conn) release(id uint16) error {
	q := c.client.Queue()
	q.Lock()
	h := c.half[id]
	ready := h != nil && h.seq > 0
	q.Unlock()
	if !ready {
		var err error
		if h, err = c.earlier(id); err != nil {
			return err
		}
		if h == nil {
			c.acknowledge(mqttwire.Pubcomp, id, mqttwire.CodeIDNotFound)
			return nil
		}
		c.hold(h, math.MaxInt)
	}
	if h.done != "" {
		c.acknowledge(mqttwire.Pubcomp, id, mqttwire.CodeSuccess)
		return nil
	}
	return c.deliver(&h.message, mqttwire.Pubcomp, kindQoS2Stored, fmt.Appendf(nil, "q2-%d", h.seq))
}

// earlier finds what an earlier connection has published with a packet id, nil for nothing.
func (c *conn) earlier(id uint16) (*heldMessage, error) {
	resp, err := c.acct.request(c.client.Context(), lastGetSubject(SessionsStream, qos2Prefix+c.key+"."+strconv.Itoa(int(id))), nil, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	if isStatus(resp.header) || len(resp.header) == 0 {
		return nil, nil
	}
	if done := wire.Field(resp.header, doneField); len(done) > 0 {
		return &heldMessage{seq: seqOf(resp.header), done: string(done), message: mqttwire.Message{ID: id}}, nil
	}
	return restoreHeld(id, &resp)
}

// repeated answers a message that was published before a crash, and reports whether it was one. Some clients publish it again although
// they have released it.
func (c *conn) repeated(m *mqttwire.Message) (bool, error) {
	q := c.client.Queue()
	q.Lock()
	here := c.half[m.ID] != nil
	q.Unlock()
	if here {
		return false, nil
	}
	h, err := c.earlier(m.ID)
	if err != nil || h == nil || h.done != "" && h.done != digest(m) || h.done == "" && digest(&h.message) != digest(m) {
		return false, err
	}
	c.hold(h, math.MaxInt)
	c.acknowledge(mqttwire.Pubrec, m.ID, mqttwire.CodeSuccess)
	return true, nil
}

// digest tells messages apart that have the same packet id one after the other.
func digest(m *mqttwire.Message) string {
	h := sha256.New()
	h.Write(m.Topic)
	h.Write([]byte{0})
	h.Write(m.Payload)
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// restoreHeld reads the first half of a message that an earlier connection has stored.
func restoreHeld(id uint16, resp *response) (*heldMessage, error) {
	h := &heldMessage{seq: seqOf(resp.header), message: mqttwire.Message{Payload: resp.body, QoS: 2, ID: id}}
	props, _ := mqttwire.AppendProperties(nil, resp.header, 0)
	var keep []byte
	list := mqttwire.Properties(props)
	for p := (mqttwire.Property{}); list.Next(&p); {
		switch {
		case p.ID != mqttwire.UserProperty:
			keep = mqttwire.AppendProperty(keep, &p)
		case string(p.Data) == topicField:
			h.message.Topic = bytes.Clone(p.Value)
		case string(p.Data) == retainField:
			h.message.Retain = true
		default:
			keep = mqttwire.AppendProperty(keep, &p)
		}
	}
	h.message.Props = keep
	if len(h.message.Topic) == 0 {
		return nil, fmt.Errorf("the message with packet id %d is stored without its topic", id)
	}
	return h, nil
}

// deliver publishes m, and stores it if some session wants it with more than QoS 0. The client gets t when that is done.
func (c *conn) deliver(m *mqttwire.Message, t mqttwire.Type, kind byte, id []byte) error {
	subj, allowed, err := c.send(m)
	if err != nil {
		return err
	}
	if !allowed {
		code := byte(mqttwire.CodeNotAuthorized)
		if t == mqttwire.Pubcomp {
			code = mqttwire.CodeSuccess
		}
		c.acknowledge(t, m.ID, code)
		return nil
	}
	needs, wanted := 0, c.wanted(subj)
	if m.Retain {
		needs++
	}
	if wanted {
		needs++
	}
	if needs == 0 {
		c.acknowledge(t, m.ID, mqttwire.CodeSuccess)
		return nil
	}
	q := c.client.Queue()
	q.Lock()
	c.await(t, m.ID, needs)
	many := len(c.owed) > owedMax
	q.Unlock()
	if many {
		return errTooManyPending
	}
	if m.Retain {
		c.retain(m, subj)
	}
	if !wanted {
		return nil
	}
	header := headerOf(m)
	if id != nil {
		header = append(slices.Clone(header[:len(header)-2]), jsapi.HdrMsgID+":"...)
		header = append(append(header, id...), "\r\n\r\n"...)
	}
	c.forward(logPrefix, subj, kind, uint64(m.ID), header, m.Payload)
	return nil
}

// finished takes the acknowledgement of a stream. Under the queue's lock.
func (c *conn) finished(kind byte, id uint16, m *wire.Msg) (over bool) {
	code := byte(mqttwire.CodeSuccess)
	ack := m.Body[m.Header:]
	if storeFailed(ack) {
		code = mqttwire.CodeQuotaExceeded
	}
	switch kind {
	case kindRetainedStored:
		if id == 0 {
			return false
		}
		if h := c.half[id]; h != nil {
			return c.resolveStored(mqttwire.Pubcomp, id, code)
		}
		return c.resolveStored(mqttwire.Puback, id, code)
	case kindQoS1Stored:
		return c.resolveStored(mqttwire.Puback, id, code)
	case kindQoS2Held:
		if code != mqttwire.CodeSuccess {
			c.dropHalf(id) // the client may use the packet id for another message
		} else if h := c.half[id]; h != nil {
			h.seq = ackedSeq(ack)
		}
		return c.resolveStored(mqttwire.Pubrec, id, code)
	}
	return c.resolveStored(mqttwire.Pubcomp, id, code)
}

// resolveStored is resolve for what a stream has answered. A 3.1.1 client cannot be told of a failure: it gets no answer, and the
// connection ends, so that it publishes again.
func (c *conn) resolveStored(t mqttwire.Type, id uint16, code byte) (over bool) {
	if code != mqttwire.CodeSuccess && c.version != mqttwire.V5 {
		c.lost = true
		return false
	}
	return c.resolve(t, id, code)
}

// forgetHalf replaces a message that was released by its digest. Under the queue's lock.
func (c *conn) forgetHalf(id uint16) {
	h := c.half[id]
	if h == nil {
		return
	}
	c.dropHalf(id)
	if h.seq > 0 && h.done == "" {
		header := fmt.Appendf(nil, "NATS/1.0\r\n%s:%d\r\n%s:%ds\r\n%s:%s\r\n\r\n",
			jsapi.HdrExpectedSubjSeq, h.seq, jsapi.HdrTTL, duplicateWindow/time.Second, doneField, digest(&h.message))
		c.acct.client.Publish(qos2Prefix+c.key+"."+strconv.Itoa(int(id)), "", header, nil)
	}
}

// ackedSeq is the sequence in the acknowledgement of a stream.
func ackedSeq(ack []byte) uint64 {
	_, rest, _ := bytes.Cut(ack, []byte(`"seq":`))
	return leadingNumber(rest)
}

// leadingNumber reads the digits that b begins with.
func leadingNumber(b []byte) (n uint64) {
	for _, c := range b {
		if c < '0' || c > '9' {
			break
		}
		n = n*10 + uint64(c-'0')
	}
	return n
}
