package mqtt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// How messages with QoS 1 and 2 get to the client: those that have just been stored are offered to its session. As soon as one has to wait,
// because the client has not acknowledged enough, the session is behind. Then messages are read from the log, until there are no more.
const (
	readMax      = 256 // messages at a time
	readBytesMax = 1 << 20
)

// offer gives the client a message of the log, unless it has to wait. plain is its subject. Under the queue's lock.
func (c *conn) offer(m *wire.Msg, plain []byte, sub *subscription) (taken, full, over bool) {
	header := m.Body[:m.Header]
	seq := seqOf(header)
	if seq == 0 {
		return false, false, false
	}
	if c.stored > 1 || sub == nil {
		if sub = c.match(plain, seq); sub == nil {
			c.flow.Skip(seq)
			return false, false, false
		}
	}
	qos := sub.QoS
	if from, ok := mqttwire.PublishedQoS(header); ok {
		qos = min(qos, max(from, 1))
	}
	again := false
	c.flow.Limit(c.window - c.openElsewhere())
	switch c.flow.Offer(seq, qos) {
	case mqttsession.Ignore:
		return false, false, false
	case mqttsession.Wait:
		c.behind, c.blocked, c.waits = true, true, true
		return false, false, false
	case mqttsession.Resend:
		again = true
	case mqttsession.Send:
	}
	out := mqttwire.Message{QoS: qos, ID: mqttsession.ID(seq), Dup: again}
	if !c.client.MayReceive(plain) { // a reload may have come between
		c.flow.Acknowledge(out.ID)
		return false, false, false
	}
	if taken, full, over = c.writeMessage(m, plain, sub, &out); !taken { // nobody can send it to this client
		c.flow.Acknowledge(out.ID)
	}
	return taken, full, over
}

// match is the subscription for a message of the log: the one with the highest QoS.
func (c *conn) match(plain []byte, seq uint64) (best *subscription) {
	for _, s := range c.subs {
		if !s.readsLog() || seq <= s.since || best != nil && best.QoS >= s.QoS || s.leadingWildcard && plain[0] == '$' {
			continue
		}
		if subject.Matches(plain, s.subj) || s.parent && string(plain) == s.subj[:len(s.subj)-len(".>")] {
			best = s
		}
	}
	return best
}

// read asks for the next messages of the log. Under the queue's lock.
func (c *conn) read() {
	room := c.room()
	if c.reading || c.blocked || !c.behind || room == 0 || c.stored == 0 {
		return
	}
	q := batchRequest{Seq: c.flow.Next(), Batch: min(room, readMax), MaxBytes: readBytesMax}
	for _, s := range c.subs {
		if !s.readsLog() {
			continue
		}
		q.Subjects = append(q.Subjects, logPrefix+s.subj)
		if s.parent {
			q.Subjects = append(q.Subjects, logPrefix+s.subj[:len(s.subj)-len(".>")])
		}
	}
	c.ask(messagesStream, kindLog, 0, &q)
	c.reading, c.behind, c.waits, c.meanwhile = true, false, false, 0
}

// goOnReading asks for more where the client has acknowledged something in this batch.
func (c *conn) goOnReading() {
	if !c.acked {
		return
	}
	c.acked = false
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	if !q.Closing() {
		c.read()
		c.readPass()
	}
}

// ask reads a stream. The answers come to the device.
func (c *conn) ask(stream string, kind byte, n uint64, q *batchRequest) {
	body, err := json.Marshal(q)
	if err == nil {
		c.acct.reader.Request(directGetSubject(stream), string(c.acct.appendReply(nil, c.client.ID(), kind, n)), nil, body)
	}
}

// handleResponse handles what the streams tell the device.
func (c *conn) handleResponse(kind byte, n uint64, m *wire.Msg, b *sublist.Batch) {
	q := c.client.Queue()
	q.Lock()
	if q.Closing() && kind != kindSessionSaved {
		q.Unlock()
		return
	}
	over := false
	switch kind {
	case kindQoS1Stored, kindQoS2Held, kindQoS2Stored, kindRetainedStored:
		over = c.finished(kind, uint16(n), m)
	case kindLog:
		over = c.readOn(m)
	case kindScan:
		over = c.retained(n, m)
	case kindReplay:
		over = c.passed(n, m)
	case kindSessionSaved:
		over = c.wasSaved(m)
	case kindRefetch:
		over = c.sendOwn(uint16(n), m)
	}
	if q.Promise(b.Now) {
		b.Touched = append(b.Touched, q)
	}
	lost := c.lost
	q.Unlock()
	if over {
		q.Overflow()
	}
	if lost {
		c.client.LogError(fmt.Sprintf("MQTT client %q is disconnected, so that it publishes again: a message could not be stored", c.id))
		c.client.Close(sysapi.InternalClient)
	}
}

// readOn takes a message that was read from the log, or the end of those asked for.
func (c *conn) readOn(m *wire.Msg) (over bool) {
	header := m.Body[:m.Header]
	if !isStatus(header) {
		plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(logPrefix))
		if ok && len(plain) > 0 && !c.waits {
			_, _, over = c.offer(m, plain, nil)
		}
		return over
	}
	if readError(header) != nil {
		return false // tick asks again
	}
	c.reading = false
	if pending := wire.Field(header, jsapi.HdrNumPending); len(pending) > 0 && string(pending) != "0" {
		c.behind = true
	}
	if c.meanwhile >= c.flow.Next() { // else it was among those that were read
		c.behind = true
	}
	if !c.behind {
		c.flow.DropMissing(math.MaxUint64)
	}
	c.read()
	return over
}

// wasSaved sends what waited for the session to be stored.
func (c *conn) wasSaved(m *wire.Msg) (over bool) {
	c.saving = false
	c.saves++
	if storeFailed(m.Body[m.Header:]) {
		c.savedNow, c.changed = nil, true // the client gets no answer, and asks again; tick stores the session
	} else {
		c.acct.groupAcks.send(c.acct, c.acks)
		c.acks = nil
	}
	over = c.writePacket(c.savedNow)
	c.savedNow = nil
	if len(c.savedLater) > 0 && !c.client.Queue().Closing() { // else end stores the last record, or none
		c.beginSave()
	}
	c.readPass()
	return over
}

// writePacket writes p to the client. Under the queue's lock.
func (c *conn) writePacket(p []byte) (over bool) {
	q := c.client.Queue()
	if len(p) > 0 && !q.Closing() {
		_, over = q.Commit(append(q.Reserve(len(p)), p...), len(p))
	}
	return over
}

// handleAck handles what the client says about messages that it gets with QoS 1 or 2.
func (c *conn) handleAck(p mqttwire.Packet) error {
	id, code, err := mqttwire.ParseAck(p, c.version)
	if err != nil {
		return err
	}
	if p.Type == mqttwire.Pubrel {
		return c.release(id)
	}
	q := c.client.Queue()
	q.Lock()
	known, save := false, false
	switch {
	case id > mqttsession.IDs && id <= sharedIDs:
		known = c.passAcked(p.Type, id, code)
		save = known && p.Type == mqttwire.Pubrec
	case id > sharedIDs:
		known = c.finish(p.Type, id, code)
		save = known && p.Type == mqttwire.Pubrec
	case p.Type == mqttwire.Pubrec && code < mqttwire.CodeUnspecified:
		known = c.flow.Receive(id)
		save = known
	default:
		known = c.flow.Acknowledge(id)
	}
	c.changed, c.blocked, c.acked = true, false, true
	q.Unlock()
	if p.Type == mqttwire.Pubrec && code < mqttwire.CodeUnspecified {
		answer := byte(mqttwire.CodeSuccess)
		if !known {
			answer = mqttwire.CodeIDNotFound
		}
		rel := mqttwire.AppendAck(nil, mqttwire.Pubrel, id, answer, c.version)
		if save {
			c.save(rel) // or the message would be sent once more after a crash
		} else {
			c.client.Reply(rel)
		}
	}
	return nil
}

// firstNeeded is the first message of the log that the client still needs.
func (c *conn) firstNeeded() uint64 {
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	first := uint64(math.MaxUint64)
	for _, g := range c.taken {
		if g.ack == "" && !g.received { // else its consumer needs it
			first = min(first, g.seq)
		}
	}
	if c.stored == 0 || !c.behind && !c.reading && len(c.flow.Flights) == 0 {
		return first
	}
	return min(first, c.flow.Floor+1)
}
