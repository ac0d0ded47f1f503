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
func (d *device) offer(m *wire.Msg, plain []byte, sub *subscription) (taken, full, over bool) {
	header := m.Body[:m.Header]
	seq := seqOf(header)
	if seq == 0 {
		return false, false, false
	}
	if d.stored > 1 || sub == nil {
		if sub = d.match(plain, seq); sub == nil {
			d.flow.Passed(seq)
			return false, false, false
		}
	}
	qos := sub.QoS
	if from, ok := mqttwire.PublishedQoS(header); ok {
		qos = min(qos, max(from, 1))
	}
	again := false
	d.flow.Limit(d.window - d.openElsewhere())
	switch d.flow.Offer(seq, qos) {
	case mqttsession.Pass:
		return false, false, false
	case mqttsession.Wait:
		d.behind, d.blocked, d.waits = true, true, true
		return false, false, false
	case mqttsession.Again:
		again = true
	case mqttsession.Send:
	}
	out := mqttwire.Message{QoS: qos, ID: mqttsession.ID(seq), Dup: again}
	if !d.c.MayReceive(plain) { // a reload may have come between
		d.flow.Acknowledge(out.ID)
		return false, false, false
	}
	if taken, full, over = d.write(m, plain, sub, &out); !taken { // nobody can send it to this client
		d.flow.Acknowledge(out.ID)
	}
	return taken, full, over
}

// match is the subscription for a message of the log: the one with the highest QoS.
func (d *device) match(plain []byte, seq uint64) (best *subscription) {
	for _, s := range d.subs {
		if !s.logged() || seq <= s.since || best != nil && best.QoS >= s.QoS || s.anyFirst && plain[0] == '$' {
			continue
		}
		if subject.Matches(plain, s.subj) || s.parent && string(plain) == s.subj[:len(s.subj)-len(".>")] {
			best = s
		}
	}
	return best
}

// read asks for the next messages of the log. Under the queue's lock.
func (d *device) read() {
	room := d.room()
	if d.reading || d.blocked || !d.behind || room == 0 || d.stored == 0 {
		return
	}
	q := nextRequest{Seq: d.flow.Next(), Batch: min(room, readMax), MaxBytes: readBytesMax}
	for _, s := range d.subs {
		if !s.logged() {
			continue
		}
		q.Subjects = append(q.Subjects, storing+s.subj)
		if s.parent {
			q.Subjects = append(q.Subjects, storing+s.subj[:len(s.subj)-len(".>")])
		}
	}
	d.ask(messagesStream, fetched, 0, &q)
	d.reading, d.behind, d.waits, d.meanwhile = true, false, false, 0
}

// goOnReading asks for more where the client has acknowledged something in this batch.
func (d *device) goOnReading() {
	if !d.acked {
		return
	}
	d.acked = false
	q := d.c.Queue()
	q.Lock()
	defer q.Unlock()
	if !q.Closing() {
		d.read()
		d.readPass()
	}
}

// ask reads a stream. The answers come to the device.
func (d *device) ask(stream string, kind byte, n uint64, q *nextRequest) {
	body, err := json.Marshal(q)
	if err == nil {
		d.hub.reader.Request(getFrom(stream), string(d.hub.reply(nil, d.c.ID(), kind, n)), nil, body)
	}
}

// answer handles what the streams tell the device.
func (d *device) answer(kind byte, n uint64, m *wire.Msg, b *sublist.Batch) {
	q := d.c.Queue()
	q.Lock()
	if q.Closing() && kind != saved {
		q.Unlock()
		return
	}
	over := false
	switch kind {
	case published, halfStored, completed, keeping:
		over = d.finished(kind, uint16(n), m)
	case fetched:
		over = d.readOn(m)
	case kept:
		over = d.retained(n, m)
	case passing:
		over = d.passed(n, m)
	case saved:
		over = d.wasSaved(m)
	case finishing:
		over = d.sendOwn(uint16(n), m)
	}
	if q.Promise(b.Now) {
		b.Touched = append(b.Touched, q)
	}
	lost := d.lost
	q.Unlock()
	if over {
		q.Overflow()
	}
	if lost {
		d.c.LogError(fmt.Sprintf("MQTT client %q is disconnected, so that it publishes again: a message could not be stored", d.id))
		d.c.Close(sysapi.InternalClient)
	}
}

// readOn takes a message that was read from the log, or the end of those asked for.
func (d *device) readOn(m *wire.Msg) (over bool) {
	header := m.Body[:m.Header]
	if !isStatus(header) {
		plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(storing))
		if ok && len(plain) > 0 && !d.waits {
			_, _, over = d.offer(m, plain, nil)
		}
		return over
	}
	if unanswered(header) != nil {
		return false // tick asks again
	}
	d.reading = false
	if pending := wire.Field(header, jsapi.HdrNumPending); len(pending) > 0 && string(pending) != "0" {
		d.behind = true
	}
	if d.meanwhile >= d.flow.Next() { // else it was among those that were read
		d.behind = true
	}
	if !d.behind {
		d.flow.Missing(math.MaxUint64)
	}
	d.read()
	return over
}

// wasSaved sends what waited for the session to be stored.
func (d *device) wasSaved(m *wire.Msg) (over bool) {
	d.saving = false
	d.saves++
	if failed(m.Body[m.Header:]) {
		d.savedNow, d.changed = nil, true // the client gets no answer, and asks again; tick stores the session
	} else {
		d.hub.acks.send(d.hub, d.acks)
		d.acks = nil
	}
	over = d.put(d.savedNow)
	d.savedNow = nil
	if len(d.savedLater) > 0 && !d.c.Queue().Closing() { // else end stores the last record, or none
		d.beginSave()
	}
	d.readPass()
	return over
}

// put writes p to the client. Under the queue's lock.
func (d *device) put(p []byte) (over bool) {
	q := d.c.Queue()
	if len(p) > 0 && !q.Closing() {
		_, over = q.Commit(append(q.Reserve(len(p)), p...), len(p))
	}
	return over
}

// acknowledged handles what the client says about messages that it gets with QoS 1 or 2.
func (d *device) acknowledged(p mqttwire.Packet) error {
	id, code, err := mqttwire.ParseAck(p, d.version)
	if err != nil {
		return err
	}
	if p.Type == mqttwire.Pubrel {
		return d.release(id)
	}
	q := d.c.Queue()
	q.Lock()
	known, save := false, false
	switch {
	case id > mqttsession.IDs && id <= sharedIDs:
		known = d.passAcked(p.Type, id, code)
		save = known && p.Type == mqttwire.Pubrec
	case id > sharedIDs:
		known = d.finish(p.Type, id, code)
		save = known && p.Type == mqttwire.Pubrec
	case p.Type == mqttwire.Pubrec && code < mqttwire.CodeUnspecified:
		known = d.flow.Receive(id)
		save = known
	default:
		known = d.flow.Acknowledge(id)
	}
	d.changed, d.blocked, d.acked = true, false, true
	q.Unlock()
	if p.Type == mqttwire.Pubrec && code < mqttwire.CodeUnspecified {
		answer := byte(mqttwire.CodeSuccess)
		if !known {
			answer = mqttwire.CodeIDNotFound
		}
		rel := mqttwire.AppendAck(nil, mqttwire.Pubrel, id, answer, d.version)
		if save {
			d.save(rel) // or the message would be sent once more after a crash
		} else {
			d.c.Reply(rel)
		}
	}
	return nil
}

// needs is the first message of the log that the client still needs.
func (d *device) needs() uint64 {
	q := d.c.Queue()
	q.Lock()
	defer q.Unlock()
	first := uint64(math.MaxUint64)
	for _, g := range d.taken {
		if g.ack == "" && !g.received { // else its consumer needs it
			first = min(first, g.seq)
		}
	}
	if d.stored == 0 || !d.behind && !d.reading && len(d.flow.Flights) == 0 {
		return first
	}
	return min(first, d.flow.Floor+1)
}
