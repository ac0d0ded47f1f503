package mqtt

import (
	"bytes"
	"slices"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// Plain implements client.Protocol.
func (c *conn) Plain(subj []byte) []byte {
	return bytes.TrimPrefix(subj, []byte(mqttstore.RepublishPrefix))
}

// Append implements client.Protocol.
func (c *conn) Append(m *wire.Msg, s *sublist.Sub, own bool) (taken, full, over bool) {
	sub, fromLog := c.subs.findSid(s.Sid())
	plain := m.Subject
	if fromLog {
		plain = c.Plain(plain)
	}
	switch {
	case sub == nil || own && sub.NoLocal || sub.hides(plain):
	case !fromLog && !sub.awaitsLogCopy(c.acct, m):
		return c.writer.writeMessage(m, plain, sub, new(mqttwire.Message))
	case fromLog && sub.readsLog(): // otherwise a group's consumer delivers it, or the client has lowered the QoS to 0
		if seq := mqttstore.SeqOf(m.Body[:m.Header]); c.log.admitLive(seq) {
			return c.log.offerMessage(m, seq, plain, sub)
		}
	}
	return false, false, false
}

// AppendRun implements client.Protocol. It only handles MQTT 3.1.1, whose messages have no properties.
func (c *conn) AppendRun(run []wire.Msg, s *sublist.Sub, own bool) (taken int, ok bool) {
	sub, fromLog := c.subs.findSid(s.Sid())
	if sub == nil || fromLog || sub.leadingWildcard || own && sub.NoLocal || sub.RetainAsPublished || byte(c.state.Load()) != mqttwire.V311 {
		return 0, false
	}
	return c.writer.writeRun(run, sub)
}

// logReader sends the client its QoS 1 and 2 messages, live or from the log. The lock guards it.
type logReader struct {
	conn *conn
	mqttsession.Backlog
	read  uint64   // the number of the latest read; responses to earlier ones are dropped
	ended []string // former filters, for which the client has unacknowledged messages
	gaps  uint64   // the account's possibleGaps when the reader last checked
}

// admitLive reports whether a live message is the next one for the client.
func (l *logReader) admitLive(seq uint64) bool {
	l.closeGaps()
	return l.AdmitLive(seq)
}

// closeGaps reads the log if live messages may have been lost. The next one would move the cursor past them.
func (l *logReader) closeGaps() {
	c := l.conn
	if gaps := c.acct.possibleGaps(); gaps != l.gaps && c.subs.logged > 0 {
		l.gaps, l.Behind = gaps, true
		l.readBatch()
	}
}

// tick repeats a read that has made no progress, or that went to a former leader.
func (l *logReader) tick(newLeader bool) {
	l.Tick(newLeader)
	l.readBatch()
	l.closeGaps()
}

// offerMessage sends a message of the log unless it has to wait. sub is the subscription it arrived by, if any.
func (l *logReader) offerMessage(m *wire.Msg, seq uint64, plain []byte, sub *subscription) (taken, full, over bool) {
	c := l.conn
	if seq == 0 {
		return false, false, false
	}
	var ids []uint32
	if c.subs.logged > 1 || sub == nil || sub.NoLocal {
		if sub, ids = c.subs.bestMatch(m.Body[:m.Header], plain, seq, nil); sub == nil {
			if l.KeepQoS(seq, 0) == 0 {
				l.Skip(seq)
				return false, false, false
			}
			sub = new(subscription) // the filter has ended, but a delivery that has begun is completed
		}
	}
	verdict := l.Offer(seq, c.freeWindow())
	if verdict == mqttsession.Ignore || verdict == mqttsession.Wait {
		return false, false, false
	}
	out := mqttwire.Message{QoS: l.KeepQoS(seq, sub.logQoS(m)), ID: l.PacketID(seq), Dup: verdict == mqttsession.Resend}
	if c.client.MayReceive(plain) { // a reload may have changed the permissions
		taken, full, over = c.writer.writeWith(extras{ids: ids}, m, plain, sub, &out)
	}
	if !taken { // it can never be sent to this client
		l.Acknowledge(out.ID, mqttsession.Done)
	}
	return taken, full, over
}

// wanted reports whether the client has a reason to read the log.
func (l *logReader) wanted() bool { return l.conn.subs.logged > 0 || l.Resuming() && len(l.ended) > 0 }

// endedMax limits the former filters of a session, which a client could pile up while it withholds an acknowledgement.
const endedMax = 64

// endFilter notes that a filter no longer reads the log.
func (l *logReader) endFilter(text string) {
	if !l.Unreceived() {
		l.ended = nil
	} else if len(l.ended) < endedMax && !slices.Contains(l.ended, text) {
		l.ended = append(l.ended, text)
	}
}

// firstNeeded returns the first sequence that the log must keep for the client's filters, or 0.
func (l *logReader) firstNeeded() uint64 {
	if l.conn.subs.logged == 0 && (len(l.ended) == 0 || !l.Unreceived()) {
		return 0
	}
	return l.FirstNeeded()
}

// readBatch requests the next messages of the log, if the client is behind and has room. With only some of a session's
// filters, it would skip the messages of the others.
func (l *logReader) readBatch() {
	c := l.conn
	room := c.room()
	if room == 0 || !l.wanted() || c.session.resuming || !l.StartRead() {
		return
	}
	q := mqttstore.BatchRequest{Seq: l.Next(), Batch: min(room, readMax), MaxBytes: mqttstore.ReadBytesMax}
	for s := range c.subs.all {
		if s.readsLog() {
			q.Subjects = s.appendSubjects(q.Subjects, mqttstore.LogPrefix)
		}
	}
	for i := 0; l.Resuming() && i < len(l.ended); i++ {
		if s, code := parseFilter([]byte(l.ended[i])); code == mqttwire.CodeSuccess {
			q.Subjects = s.appendSubjects(q.Subjects, mqttstore.LogPrefix)
		}
	}
	l.read++
	c.requestRead(mqttstore.MessagesStream, kindLog, l.read, mqttstore.EncodeJSON(&q))
}

// handleRead handles a message that was read from the log, or the end of a batch.
func (l *logReader) handleRead(read uint64, m *wire.Msg) (over bool) {
	if read != l.read {
		return false
	}
	header := m.Body[:m.Header]
	if !mqttstore.IsStatus(header) {
		if plain := mqttstore.StoredSubject(header, mqttstore.LogPrefix); len(plain) > 0 && l.AdmitRead() {
			_, _, over = l.offerMessage(m, mqttstore.SeqOf(header), plain, nil)
		}
	} else if mqttstore.ReadError(header) == nil { // after an error, tick asks again
		l.EndRead(mqttstore.HasMore(header))
		l.readBatch()
	}
	return over
}

// catchUp reads the log once. By the time the log's leader answers, it knows the subscriptions, so later messages
// arrive live. The reader calls it without the lock.
func (l *logReader) catchUp() {
	l.conn.client.Settle()
	l.conn.queue.Lock()
	defer l.conn.queue.Unlock()
	l.Behind, l.gaps = l.wanted(), l.conn.acct.possibleGaps()
	l.readBatch()
}

// skipExisting returns the newest sequence of the log, after which a new subscription starts. The reader calls it
// without the lock.
func (l *logReader) skipExisting() (last uint64) {
	c := l.conn
	last, err := c.acct.store.LastSeq(c.client.Context(), mqttstore.MessagesStream)
	if err != nil {
		c.logError("MQTT client %q may get older messages: %v", err)
		return 0
	}
	if c.subs.logged == 0 {
		c.queue.Lock()
		l.Skip(last)
		c.queue.Unlock()
	}
	return last
}
