package mqtt

import (
	"math"
	"slices"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// retainedBatch is how many retained messages are read at a time.
const retainedBatch = 500

// retainedReader sends retained messages to new subscriptions: by a replay with QoS 1 or 2, and by a scan with QoS 0.
// The lock guards it.
type retainedReader struct {
	conn *conn
	mqttsession.Retained
}

// queueReplays queues a replay for each QoS 1 or 2 subscription among indexes. The reader calls it without the lock.
func (r *retainedReader) queueReplays(indexes []int) {
	c, ctx := r.conn, r.conn.client.Context()
	var list []*mqttsession.Replay
	for _, at := range indexes {
		if s := c.subs.list[at]; s != nil && s.QoS > 0 {
			list = append(list, &mqttsession.Replay{Filter: string(s.Text)})
		}
	}
	if len(list) == 0 {
		return
	}
	stored := make(chan struct{})
	c.acct.retainedStores.AfterStored(func() { close(stored) })
	_ = wait(ctx, stored) // it only fails at shutdown
	last, err := c.acct.store.LastSeq(ctx, mqttstore.RetainedStream)
	if err != nil {
		c.logError("MQTT client %q may get retained messages twice: %v", err)
		last = math.MaxUint64
	} else if last == 0 {
		return
	}
	for _, p := range list {
		p.UpTo = last
	}
	c.queue.Lock()
	defer c.queue.Unlock()
	r.Enqueue(list, c.window, c.writer.writePubrel)
}

// readReplay drops finished replays and requests the next batch. It waits while the session is being stored, because
// the SUBACK, which must come first, may be waiting for that.
func (r *retainedReader) readReplay() {
	c := r.conn
	for p := r.Current(); p != nil && !c.session.Saving; p = r.Current() {
		if s := r.subscriptionOf(p); s != nil && !p.Finished() {
			if free := c.freeWindow(); p.StartRead(free) {
				r.requestBatch(s, kindReplay, p.Number, p.Next(), min(free, retainedBatch))
			}
			return
		}
		if r.Pop() {
			c.session.Changed = true
		}
	}
}

// subscriptionOf returns the subscription that a replay is for, or nil if it has ended.
func (r *retainedReader) subscriptionOf(p *mqttsession.Replay) *subscription {
	return r.conn.subs.find(func(s *subscription) bool { return string(s.Text) == p.Filter })
}

func (r *retainedReader) requestBatch(s *subscription, kind byte, n, from uint64, limit int) {
	q := mqttstore.BatchRequest{Seq: from, Subjects: s.appendSubjects(nil, mqttstore.RetainedPrefix), Batch: limit, MaxBytes: mqttstore.ReadBytesMax}
	r.conn.requestRead(mqttstore.RetainedStream, kind, n, mqttstore.EncodeJSON(&q))
}

// unwrapRetained returns a retained message with its payload, and its QoS. It may have been stored by nats-server.
func unwrapRetained(m *wire.Msg) (_ *wire.Msg, qos byte) {
	header, body := m.Body[:m.Header], m.Body[m.Header:]
	qos, own := mqttwire.PublishedQoS(header)
	if own {
		return m, qos
	}
	qos, payload := mqttsession.ForeignRetained(header, body)
	if len(payload) != len(body) {
		m = &wire.Msg{Header: len(header), Body: slices.Concat(header, payload)}
	}
	return m, qos
}

// deliverable returns the subject that a retained message was published to, and whether s gets the message.
func (r *retainedReader) deliverable(m *wire.Msg, s *subscription) (plain []byte, ok bool) {
	plain = mqttstore.StoredSubject(m.Body[:m.Header], mqttstore.RetainedPrefix)
	return plain, len(plain) > 0 && len(m.Body) > m.Header && !s.hides(plain) && r.conn.client.MayReceive(plain)
}

// handleReplayRead handles a message for the replay with number n, or the end of a batch.
func (r *retainedReader) handleReplayRead(n uint64, m *wire.Msg) (over bool) {
	p, header := r.Current(), m.Body[:m.Header]
	if p == nil || p.Number != n {
		return false
	}
	s, seq := r.subscriptionOf(p), mqttstore.SeqOf(header)
	switch {
	case s != nil && mqttstore.ReadError(header) != nil: // tick asks again
	case s == nil || mqttstore.IsStatus(header):
		p.EndRead(mqttstore.HasMore(header))
		r.readReplay()
	case p.AdmitRead(seq):
		over = r.offerMessage(p, s, m, seq)
	}
	return over
}

// offerMessage sends a message of a replay unless it has to wait.
func (r *retainedReader) offerMessage(p *mqttsession.Replay, s *subscription, m *wire.Msg, seq uint64) (over bool) {
	m, qos := unwrapRetained(m)
	plain, ok := r.deliverable(m, s)
	out := mqttwire.Message{Retain: true, QoS: min(qos, s.QoS)}
	if !ok || out.QoS == 0 {
		p.Skip(seq)
		ok, p.Seen = ok && seq > p.Seen, max(p.Seen, seq)
	} else {
		verdict := p.Offer(seq, r.conn.freeWindow())
		out.ID, out.QoS, out.Dup = p.PacketID(seq), p.KeepQoS(seq, out.QoS), verdict == mqttsession.Resend
		ok = verdict == mqttsession.Send || out.Dup
	}
	if !ok {
		return false
	}
	sent, _, over := r.conn.writer.writeMessage(m, plain, s, &out)
	if !sent && out.QoS > 0 { // it can never be sent to this client
		p.Acknowledge(out.ID, mqttsession.Done)
	}
	return over
}

// handleAck handles the client's acknowledgement of a retained message. It returns false if id is not open.
func (r *retainedReader) handleAck(id uint16, to mqttsession.State) (known bool) {
	if p := r.Current(); p != nil {
		known = p.Acknowledge(id, to)
	}
	if to == mqttsession.Done {
		r.readReplay()
	}
	return known
}

// startScan starts the scan for the subscription s at an index. The reader calls it without the lock.
func (r *retainedReader) startScan(at int, s *subscription) {
	q := r.conn.queue
	q.Lock()
	s.scan = r.NewScan()
	q.Unlock()
	r.conn.acct.retainedStores.AfterStored(func() {
		q.Lock()
		defer q.Unlock()
		r.readScan(at, s)
	})
}

// readScan requests the next batch of a scan, unless the stream is known to have no more.
func (r *retainedReader) readScan(at int, s *subscription) {
	a := r.conn.acct
	if last, ok := a.store.LocalLastSeq(mqttstore.RetainedStream); ok && last < s.scan.Next {
		s.scan.Next = 0
		return
	}
	r.requestBatch(s, kindScan, s.scan.Number<<32|uint64(at), s.scan.Next, retainedBatch)
}

// handleScanRead handles a message for a scan, or the end of a batch. n has the scan's number and index.
func (r *retainedReader) handleScanRead(n uint64, m *wire.Msg) (over bool) {
	at, list := int(n&math.MaxUint32), r.conn.subs.list
	if at >= len(list) || list[at] == nil || list[at].scan.Number != n>>32 {
		return false
	}
	s, header := list[at], m.Body[:m.Header]
	switch {
	case mqttstore.ReadError(header) != nil:
		s.scan.Mark = s.scan.Next // the next tick asks again
	case mqttstore.IsStatus(header):
		if s.scan.EndRead(mqttstore.LeadingNumber(wire.Field(header, jsapi.HdrLastSeq)), mqttstore.HasMore(header)) {
			r.readScan(at, s)
		}
	case s.scan.AdmitRead(mqttstore.SeqOf(header)):
		m, _ := unwrapRetained(m)
		if plain, ok := r.deliverable(m, s); ok {
			_, _, over = r.conn.writer.writeMessage(m, plain, s, &mqttwire.Message{Retain: true})
		}
	}
	return over
}

// tick repeats requests that have stalled because there was no leader or a response was lost. poll repeats them all.
func (r *retainedReader) tick(poll bool) {
	if p := r.Current(); p != nil && p.Tick(poll) {
		r.readReplay()
	}
	for at, s := range r.conn.subs.list {
		if s != nil && s.scan.Next > 0 {
			if poll || s.scan.Next == s.scan.Mark {
				r.readScan(at, s)
			}
			s.scan.Mark = s.scan.Next
		}
	}
}
