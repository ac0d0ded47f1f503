package mqtt

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// replay sends the retained messages to a new subscription with more than QoS 0, as fast as the client acknowledges them. A client has one at a
// time; the next one waits until the client has acknowledged all of this.
type replay struct {
	Filter  string               `json:"filter"`
	UpTo    uint64               `json:"up_to"`           // the newest retained message when the client subscribed
	Floor   uint64               `json:"floor,omitempty"` // its place in the stream of retained messages
	Flights []mqttsession.Flight `json:"flights,omitempty"`

	n       uint64 // tells its answers from those of others
	flow    mqttsession.Cursor
	reading bool // messages have been asked for
	waits   bool // the client did not take all of them
	read    bool // there are no more
	sent    bool // there was one
	readAt  uint64
}

// newPasses are for the subscriptions at these indexes that may get retained messages with more than QoS 0.
func (c *conn) newPasses(at []int) (list []*replay) {
	for _, i := range at {
		if s := c.subs[i]; s != nil && s.QoS > 0 {
			list = append(list, &replay{Filter: string(s.Text)})
		}
	}
	if len(list) == 0 {
		return nil
	}
	c.acct.retainedStores.wait(c.client.Context())
	last, err := c.acct.lastSeq(c.client.Context(), retainedStream)
	if err != nil {
		c.client.LogError(fmt.Sprintf("MQTT client %q may get retained messages twice: %v", c.id, err))
		last = math.MaxUint64
	}
	if last == 0 {
		return nil
	}
	for _, p := range list {
		p.UpTo = last
	}
	return list
}

// enterPasses has the client get them. One that has not begun serves the next subscription with its filter, too: a client that subscribes again
// and again cannot pile them up. Under the queue's lock.
func (c *conn) enterPasses(list []*replay) {
	for _, p := range list {
		later := c.passes[min(1, len(c.passes)):]
		if i := slices.IndexFunc(later, func(old *replay) bool { return old.Filter == p.Filter }); i >= 0 {
			later[i].UpTo = p.UpTo
			continue
		}
		c.passCount++
		p.n = c.passCount
		p.flow.Floor, p.flow.Flights = p.Floor, p.Flights
		p.flow.ConnectRetained(c.window)
		p.flow.Released(func(id uint16) { c.writePacket(mqttwire.AppendAck(nil, mqttwire.Pubrel, id, 0, c.version)) })
		c.passes = append(c.passes, p)
	}
}

// dropPasses removes those that have not begun and whose subscription has ended: a client that subscribes to ever new filters cannot pile them up,
// either. The first one ends by itself. Under the queue's lock, by the reader.
func (c *conn) dropPasses() {
	if len(c.passes) > 1 {
		later := slices.DeleteFunc(c.passes[1:], func(p *replay) bool { _, there := c.filters[p.Filter]; return !there })
		c.passes = c.passes[:1+len(later)]
	}
}

// savedPasses are the passes as the record of the session has them. Under the queue's lock.
func (c *conn) savedPasses() (list []*replay) {
	for _, p := range c.passes {
		list = append(list, &replay{Filter: p.Filter, UpTo: p.UpTo, Floor: p.flow.Floor, Flights: p.flow.Flights})
	}
	return list
}

// readPass asks for the next retained messages, if the client takes any. While the session is being stored, it may wait for the answer to its
// subscription. Under the queue's lock.
func (c *conn) readPass() {
	for len(c.passes) > 0 && !c.saving {
		p := c.passes[0]
		s := c.byFilter(p.Filter)
		if s != nil && !(p.read && len(p.flow.Flights) == 0) {
			p.flow.Limit(c.window - len(c.taken) - c.flow.Open())
			if room := p.flow.Room(); room > 0 && !p.reading && !p.read {
				p.reading, p.waits = true, false
				c.ask(retainedStream, kindReplay, p.n, s.retainedRequest(p.flow.Next(), min(room, retainedBatch)))
			}
			return
		}
		c.changed = c.changed || p.sent // or they would come again after a crash
		if c.passes = c.passes[1:]; len(c.passes) == 0 {
			c.passes = nil
		}
	}
}

// tickPass asks again where an answer was lost, or with poll may have been. Under the queue's lock.
func (c *conn) tickPass(poll bool) {
	if len(c.passes) == 0 {
		return
	}
	p := c.passes[0]
	if next := p.flow.Next(); p.reading && (poll || p.readAt == next) {
		p.reading = false
		c.readPass()
	} else {
		p.readAt = next
	}
}

// byFilter is the subscription with that filter, nil if it has ended. Under the queue's lock.
func (c *conn) byFilter(filter string) *subscription {
	for _, s := range c.subs {
		if s != nil && string(s.Text) == filter {
			return s
		}
	}
	return nil
}

// passed takes a retained message, or the end of those asked for. Under the queue's lock.
func (c *conn) passed(n uint64, m *wire.Msg) (over bool) {
	if len(c.passes) == 0 || c.passes[0].n != n {
		return false
	}
	p, header := c.passes[0], m.Body[:m.Header]
	s := c.byFilter(p.Filter)
	if s != nil && readError(header) != nil {
		return false // tick asks again
	}
	if isStatus(header) || s == nil {
		p.reading = false
		if p.read = p.read || !p.waits && leadingNumber(wire.Field(header, jsapi.HdrNumPending)) == 0; p.read {
			p.flow.DropMissing(math.MaxUint64)
		}
		c.readPass()
		return false
	}
	seq := seqOf(header)
	if seq < p.flow.Next() {
		return false // it was asked for twice
	}
	p.read = p.read || !p.waits && seq > p.UpTo
	if p.waits || p.read {
		return false
	}
	plain, ok := s.retainedSubject(m)
	if !ok || !c.client.MayReceive(plain) {
		p.flow.Skip(seq)
		return false
	}
	out := mqttwire.Message{Retain: true}
	if from, ok := mqttwire.PublishedQoS(header); ok {
		out.QoS = min(from, s.QoS)
	}
	if out.QoS == 0 {
		p.flow.Skip(seq)
		_, _, over = c.writeMessage(m, plain, s, &out)
		return over
	}
	out.ID = p.flow.PacketID(seq)
	switch p.flow.Offer(seq, out.QoS) {
	case mqttsession.Wait:
		p.waits = true
		return false
	case mqttsession.Ignore:
		return false
	case mqttsession.Resend:
		out.Dup = true
	case mqttsession.Send:
	}
	p.sent = true
	sent, _, over := c.writeMessage(m, plain, s, &out)
	if !sent { // nobody can send it to this client
		p.flow.Acknowledge(out.ID)
	}
	return over
}

// passAcked notes what the client says about a retained message; false if none is open with that packet id. Under the queue's lock.
func (c *conn) passAcked(t mqttwire.Type, id uint16, code byte) (known bool) {
	if len(c.passes) == 0 {
		return false
	}
	p := c.passes[0]
	if t == mqttwire.Pubrec && code < mqttwire.CodeUnspecified {
		return p.flow.Receive(id)
	}
	known = p.flow.Acknowledge(id)
	c.readPass()
	return known
}

// retainedSubject is the subject that a retained message was published to; ok is false if it is not for s.
func (s *subscription) retainedSubject(m *wire.Msg) (plain []byte, ok bool) {
	plain, ok = bytes.CutPrefix(wire.Field(m.Body[:m.Header], jsapi.HdrSubject), []byte(retainedPrefix))
	return plain, ok && len(plain) > 0 && len(m.Body) > m.Header && !(s.leadingWildcard && plain[0] == '$')
}

// retainedRequest asks for the retained messages of s from seq on.
func (s *subscription) retainedRequest(seq uint64, limit int) *batchRequest {
	q := &batchRequest{Seq: seq, Subjects: []string{retainedPrefix + s.subj}, Batch: limit, MaxBytes: readBytesMax}
	if s.parent {
		q.Subjects = append(q.Subjects, retainedPrefix+s.subj[:len(s.subj)-len(".>")])
	}
	return q
}
