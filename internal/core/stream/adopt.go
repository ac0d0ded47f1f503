package stream

import (
	"errors"
	"sort"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
)

var errAdoptOrder = errors.New("the messages are not in their order")

// Adopt stores a message that the stream had elsewhere, with the sequence and time that it had there. It is for a
// stream that is being restored: the message comes from no log, no publisher waits for it, and limits only apply from
// the next KindSettings on.
func (m *Machine) Adopt(msg *Message) error {
	if msg.Seq <= m.store.Last() {
		return errAdoptOrder
	}
	m.store.Skip(msg.Time, msg.Seq-1)
	if _, _, err := m.store.Append(msg.Time, msg.Subject, msg.Header, msg.Body); err != nil {
		return err
	}
	m.lastMsgID = m.lastMsgID[:0]
	if len(msg.Header) == 0 {
		return nil
	}
	f := &m.fields
	if f.read(msg.Header); f.is(msgID) && len(f.value[msgID]) > headerMax { // no publisher could repeat it
		f.drop(msgID)
	}
	if f.is(streamSource) {
		m.adoptSource(f.text(streamSource))
	} else if f.is(msgID) {
		m.lastMsgID = append(m.lastMsgID, f.value[msgID]...)
	}
	if f.is(msgID) && msg.Time > m.now-int64(m.config.Duplicates) {
		if _, known := m.ids.find(f.value[msgID]); !known {
			m.ids.add(f.value[msgID], msg.Seq, min(msg.Time, m.now)) // an id from the future would keep all later ones
		}
	}
	if f.is(ttl) && m.config.AllowMsgTTL {
		if seconds, ok := lifetime(f.value[ttl]); ok && seconds != forever {
			m.remind(jsapi.Later(msg.Time, time.Duration(seconds)*time.Second), msg.Seq, timerExpire)
		}
	}
	if f.is(schedule) && m.config.AllowMsgSchedules {
		if plan, refused := m.parseSchedule(f); refused == nil {
			m.adoptSchedule(&plan, msg)
		}
	}
	return nil
}

// recall reads the ids of the last messages when a mirror whose messages a program relayed becomes an independent
// stream: publishers may repeat what they have sent to the original stream.
func (m *Machine) recall() error {
	since, first := m.now-int64(m.config.Duplicates), m.store.First()
	recent := sort.Search(int(m.store.Last()+1-first), func(i int) bool {
		next, ok := m.store.Next(nil, first+uint64(i))
		return !ok || next.Time > since
	})
	for seq := first + uint64(recent); ; seq++ {
		next, ok := m.store.Next(nil, seq)
		if !ok {
			return m.store.Err()
		}
		seq = next.Seq
		msg, ok, err := m.store.Load(seq)
		if err != nil {
			return err
		}
		if m.lastMsgID = m.lastMsgID[:0]; !ok || len(msg.Header) == 0 {
			continue
		}
		f := &m.fields
		if f.read(msg.Header); !f.is(msgID) {
			continue
		}
		m.lastMsgID = append(m.lastMsgID, f.value[msgID]...)
		if _, known := m.ids.find(m.lastMsgID); !known {
			m.ids.add(m.lastMsgID, seq, msg.Time)
		}
	}
}

// adoptSource records how far another stream was copied. The header begins with its name and the sequence there; the
// two words that follow belong to the key of the source. The identity of the other stream is ignored: it has often been
// restored, too, and would otherwise be copied again.
func (m *Machine) adoptSource(header string) {
	words := strings.Split(header, " ")
	if len(words) < 4 {
		return
	}
	m.setCopied(words[0]+" "+words[2]+" "+words[3], Position{Seq: number([]byte(words[1]))})
}

// adoptSchedule sets the timer of a schedule. Whatever became due in the meantime is due now, once.
func (m *Machine) adoptSchedule(s *jsapi.Schedule, msg *Message) {
	now := m.now
	if s.Once() {
		m.now = min(now, msg.Time)
	}
	m.plan(s, msg.Seq)
	m.now = now
}
