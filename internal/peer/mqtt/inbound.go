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
type awaited struct {
	packet mqttwire.Type
	id     uint16
	code   byte
	needs  int // answers of streams
}

// await notes that an acknowledgement is owed. Under the queue's lock.
func (d *device) await(t mqttwire.Type, id uint16, needs int) {
	d.owed = append(d.owed, awaited{packet: t, id: id, needs: needs})
}

// resolve notes one answer for an acknowledgement, and writes all that are ready and in front.
func (d *device) resolve(t mqttwire.Type, id uint16, code byte) (over bool) {
	for i := range d.owed {
		if a := &d.owed[i]; a.id == id && a.packet == t && a.needs > 0 {
			a.needs--
			a.code = max(a.code, code)
			break
		}
	}
	n := 0
	for n < len(d.owed) && d.owed[n].needs == 0 {
		a := &d.owed[n]
		switch {
		case a.packet != mqttwire.Pubcomp:
		case a.code == mqttwire.CodeSuccess:
			d.forgetHalf(a.id)
		default:
			d.dropHalf(a.id)
		}
		var room [8]byte
		over = d.put(mqttwire.AppendAck(room[:0], a.packet, a.id, a.code, d.version)) || over
		n++
	}
	d.answered += uint64(n)
	if d.owed = d.owed[n:]; len(d.owed) == 0 {
		d.owed = nil
	}
	return over
}

// acknowledge is await and resolve at once, by the reader.
func (d *device) acknowledge(t mqttwire.Type, id uint16, code byte) {
	d.c.Settle()
	q := d.c.Queue()
	q.Lock()
	d.await(t, id, 1)
	over := d.resolve(t, id, code)
	q.Unlock()
	d.c.Wrote()
	if over {
		q.Overflow()
	}
}

// held is a message with QoS 2 until the client releases it.
type held struct {
	message mqttwire.Message
	seq     uint64 // in the stream of sessions, 0 until it is stored there; under the queue's lock
	done    string // the digest of a message that has gone out, whose content is not known any more
}

// owedMax is how many acknowledgements a client can wait for: there are no more packet ids.
const owedMax = 0xffff

var errMany = &mqttwire.Error{Code: mqttwire.CodeReceiveMaxExceeded, Text: "more messages wait for their acknowledgement than there are packet ids"}

// heldMax bounds what is held in memory; other messages are read from the stream again.
const heldMax = 1 << 20

// publishLasting handles a PUBLISH with QoS 1 or 2.
func (d *device) publishLasting(m *mqttwire.Message) error {
	if m.QoS == 1 {
		return d.deliver(m, mqttwire.Puback, published, nil)
	}
	if m.Dup {
		if known, err := d.repeated(m); known || err != nil {
			return err
		}
	}
	if err := d.keep(); err != nil {
		return err
	}
	q := d.c.Queue()
	q.Lock()
	d.await(mqttwire.Pubrec, m.ID, 1)
	many := len(d.owed) > owedMax
	h := d.half[m.ID]
	again := h != nil && h.seq > 0
	over := again && d.resolve(mqttwire.Pubrec, m.ID, mqttwire.CodeSuccess)
	q.Unlock()
	if over {
		q.Overflow()
	}
	if many {
		return errMany
	}
	if again {
		d.c.Wrote()
		return nil
	}
	if h == nil {
		d.hold(&held{message: mqttwire.Message{
			Topic: bytes.Clone(m.Topic), Payload: bytes.Clone(m.Payload), Props: bytes.Clone(m.Props), QoS: 2, ID: m.ID, Retain: m.Retain,
		}}, heldMax)
	}
	// Its topic is a property among the others while it is stored.
	props := mqttwire.AppendProperty(bytes.Clone(m.Props), &mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(topicField), Value: m.Topic})
	if m.Retain {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(retainField)})
	}
	d.forward(half, strconv.AppendUint([]byte(d.key+"."), uint64(m.ID), 10), halfStored, uint64(m.ID), mqttwire.AppendHeader(nil, 2, props), m.Payload)
	return nil
}

// hold keeps h in memory unless there are more than most bytes already.
func (d *device) hold(h *held, most int) {
	q := d.c.Queue()
	q.Lock()
	defer q.Unlock()
	if d.heldBytes > most {
		return
	}
	if d.half == nil {
		d.half = make(map[uint16]*held)
	}
	d.dropHalf(h.message.ID)
	d.half[h.message.ID] = h
	d.heldBytes += len(h.message.Payload)
}

// dropHalf forgets what is held with a packet id. Under the queue's lock.
func (d *device) dropHalf(id uint16) {
	if h := d.half[id]; h != nil {
		delete(d.half, id)
		d.heldBytes -= len(h.message.Payload)
	}
}

// Fields of a message with QoS 2 that has not been released.
const (
	topicField  = "Nmqtt-Topic"
	retainField = "Nmqtt-Retain"
	doneField   = "Nmqtt-Done"
)

// release handles PUBREL: the message goes out.
func (d *device) release(id uint16) error {
	q := d.c.Queue()
	q.Lock()
	h := d.half[id]
	ready := h != nil && h.seq > 0
	q.Unlock()
	if !ready {
		var err error
		if h, err = d.earlier(id); err != nil {
			return err
		}
		if h == nil {
			d.acknowledge(mqttwire.Pubcomp, id, mqttwire.CodeIDNotFound)
			return nil
		}
		d.hold(h, math.MaxInt)
	}
	if h.done != "" {
		d.acknowledge(mqttwire.Pubcomp, id, mqttwire.CodeSuccess)
		return nil
	}
	return d.deliver(&h.message, mqttwire.Pubcomp, completed, fmt.Appendf(nil, "q2-%d", h.seq))
}

// earlier finds what an earlier connection has published with a packet id, nil for nothing.
func (d *device) earlier(id uint16) (*held, error) {
	a, err := d.hub.request(d.c.Context(), getLast(SessionsStream, half+d.key+"."+strconv.Itoa(int(id))), nil, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	if isStatus(a.header) || len(a.header) == 0 {
		return nil, nil
	}
	if done := wire.Field(a.header, doneField); len(done) > 0 {
		return &held{seq: seqOf(a.header), done: string(done), message: mqttwire.Message{ID: id}}, nil
	}
	return restoreHeld(id, &a)
}

// repeated answers a message that was published before a crash, and reports whether it was one. Some clients publish it again although
// they have released it.
func (d *device) repeated(m *mqttwire.Message) (bool, error) {
	q := d.c.Queue()
	q.Lock()
	here := d.half[m.ID] != nil
	q.Unlock()
	if here {
		return false, nil
	}
	h, err := d.earlier(m.ID)
	if err != nil || h == nil || h.done != "" && h.done != digest(m) || h.done == "" && digest(&h.message) != digest(m) {
		return false, err
	}
	d.hold(h, math.MaxInt)
	d.acknowledge(mqttwire.Pubrec, m.ID, mqttwire.CodeSuccess)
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
func restoreHeld(id uint16, a *answer) (*held, error) {
	h := &held{seq: seqOf(a.header), message: mqttwire.Message{Payload: a.body, QoS: 2, ID: id}}
	props, _ := mqttwire.AppendProperties(nil, a.header, 0)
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
func (d *device) deliver(m *mqttwire.Message, t mqttwire.Type, kind byte, id []byte) error {
	subj, allowed, err := d.send(m)
	if err != nil {
		return err
	}
	if !allowed {
		code := byte(mqttwire.CodeNotAuthorized)
		if t == mqttwire.Pubcomp {
			code = mqttwire.CodeSuccess
		}
		d.acknowledge(t, m.ID, code)
		return nil
	}
	needs, wanted := 0, d.wanted(subj)
	if m.Retain {
		needs++
	}
	if wanted {
		needs++
	}
	if needs == 0 {
		d.acknowledge(t, m.ID, mqttwire.CodeSuccess)
		return nil
	}
	q := d.c.Queue()
	q.Lock()
	d.await(t, m.ID, needs)
	many := len(d.owed) > owedMax
	q.Unlock()
	if many {
		return errMany
	}
	if m.Retain {
		d.retain(m, subj)
	}
	if !wanted {
		return nil
	}
	header := headerOf(m)
	if id != nil {
		header = append(slices.Clone(header[:len(header)-2]), jsapi.HdrMsgID+":"...)
		header = append(append(header, id...), "\r\n\r\n"...)
	}
	d.forward(storing, subj, kind, uint64(m.ID), header, m.Payload)
	return nil
}

// finished takes the acknowledgement of a stream. Under the queue's lock.
func (d *device) finished(kind byte, id uint16, m *wire.Msg) (over bool) {
	code := byte(mqttwire.CodeSuccess)
	ack := m.Body[m.Header:]
	if failed(ack) {
		code = mqttwire.CodeQuotaExceeded
	}
	switch kind {
	case keeping:
		if id == 0 {
			return false
		}
		if h := d.half[id]; h != nil {
			return d.settled(mqttwire.Pubcomp, id, code)
		}
		return d.settled(mqttwire.Puback, id, code)
	case published:
		return d.settled(mqttwire.Puback, id, code)
	case halfStored:
		if code != mqttwire.CodeSuccess {
			d.dropHalf(id) // the client may use the packet id for another message
		} else if h := d.half[id]; h != nil {
			h.seq = ackedSeq(ack)
		}
		return d.settled(mqttwire.Pubrec, id, code)
	}
	return d.settled(mqttwire.Pubcomp, id, code)
}

// settled is resolve for what a stream has answered. A 3.1.1 client cannot be told of a failure: it gets no answer, and the
// connection ends, so that it publishes again.
func (d *device) settled(t mqttwire.Type, id uint16, code byte) (over bool) {
	if code != mqttwire.CodeSuccess && d.version != mqttwire.V5 {
		d.lost = true
		return false
	}
	return d.resolve(t, id, code)
}

// forgetHalf replaces a message that was released by its digest. Under the queue's lock.
func (d *device) forgetHalf(id uint16) {
	h := d.half[id]
	if h == nil {
		return
	}
	d.dropHalf(id)
	if h.seq > 0 && h.done == "" {
		header := fmt.Appendf(nil, "NATS/1.0\r\n%s:%d\r\n%s:%ds\r\n%s:%s\r\n\r\n",
			jsapi.HdrExpectedSubjSeq, h.seq, jsapi.HdrTTL, duplicates/time.Second, doneField, digest(&h.message))
		d.hub.client.Publish(half+d.key+"."+strconv.Itoa(int(id)), "", header, nil)
	}
}

// ackedSeq is the sequence in the acknowledgement of a stream.
func ackedSeq(ack []byte) uint64 {
	_, rest, _ := bytes.Cut(ack, []byte(`"seq":`))
	return number(rest)
}

// number reads the digits that b begins with.
func number(b []byte) (n uint64) {
	for _, c := range b {
		if c < '0' || c > '9' {
			break
		}
		n = n*10 + uint64(c-'0')
	}
	return n
}
