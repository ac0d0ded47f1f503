package stream

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// timer is something to do about a message at a certain time. The message may have left the stream by then.
type timer struct {
	at  int64
	seq uint64 // the top bit distinguishes schedules from expiring messages
}

const (
	timerExpire   = 0
	timerSchedule = 1 << 63
)

// timers is a heap, earliest first, and by sequence at the same time.
type timers struct {
	heap  []timer
	added []timer // since the last checkpoint
	many  int     // in a stream without checkpoints: the size at which timers of removed messages are next dropped
}

const manyTimers = 1024

// remind sets a timer for a message. It fires with the next command at the earliest.
func (m *Machine) remind(at int64, seq, kind uint64) {
	t := &m.timers
	t.add(at, seq, kind)
	if m.config.Storage != jsapi.MemoryStorage {
		return // a checkpoint takes care of the rest
	}
	t.added = t.added[:0]
	if len(t.heap) > max(t.many, manyTimers) {
		t.tidy(m.store)
		t.many = 2 * len(t.heap)
	}
}

func (t *timers) less(i, j int) bool {
	a, b := &t.heap[i], &t.heap[j]
	return a.at < b.at || a.at == b.at && a.seq < b.seq
}

func (t *timers) add(at int64, seq, kind uint64) {
	t.added = append(t.added, timer{at, seq | kind})
	t.push(timer{at, seq | kind})
}

func (t *timers) push(one timer) {
	t.heap = append(t.heap, one)
	for i := len(t.heap) - 1; i > 0; {
		up := (i - 1) / 2
		if !t.less(i, up) {
			return
		}
		t.heap[i], t.heap[up] = t.heap[up], t.heap[i]
		i = up
	}
}

// first is when the earliest timer is due.
func (t *timers) first() (at int64, ok bool) {
	if len(t.heap) == 0 {
		return 0, false
	}
	return t.heap[0].at, true
}

// take removes and returns the earliest timer.
func (t *timers) take() timer {
	top, last := t.heap[0], len(t.heap)-1
	t.heap[0] = t.heap[last]
	t.heap = t.heap[:last]
	t.sink(0)
	return top
}

// tidy drops the timers of messages that have left the stream.
func (t *timers) tidy(store Store) { t.drop(math.MinInt64, store) }

// drop also drops timers that have fired by now. The timer of an expiring message has not fired if the message is still
// there: it was stored late, and the next command removes it.
func (t *timers) drop(now int64, store Store) {
	left := t.heap[:0]
	for _, one := range t.heap {
		if store.Has(one.seq&^timerSchedule) && (one.at > now || one.seq&timerSchedule == 0) {
			left = append(left, one)
		}
	}
	t.heap = left
	for i := len(left)/2 - 1; i >= 0; i-- {
		t.sink(i)
	}
}

func (t *timers) sink(i int) {
	for {
		least := i
		for down := 2*i + 1; down <= 2*i+2 && down < len(t.heap); down++ {
			if t.less(down, least) {
				least = down
			}
		}
		if least == i {
			return
		}
		t.heap[i], t.heap[least] = t.heap[least], t.heap[i]
		i = least
	}
}

// oldest is the next message that max_age removes, and when it does so.
func (m *Machine) oldest() (seq uint64, at int64, ok bool) {
	if m.config.MaxAge <= 0 {
		return 0, 0, false
	}
	meta, ok := m.store.Next(nil, m.aged)
	return meta.Seq, jsapi.Later(meta.Time, m.config.MaxAge), ok
}

// Due is when the stream next needs a KindNow, in ns since 1970; ok is false if nothing is scheduled.
func (m *Machine) Due() (at int64, ok bool) {
	for len(m.timers.heap) > 0 && !m.store.Has(m.timers.heap[0].seq&^timerSchedule) {
		m.timers.take()
	}
	_, at, ok = m.oldest()
	if first, any := m.timers.first(); any && (!ok || first < at) {
		return first, true
	}
	return at, ok
}

// expire removes the messages that have expired by now and writes those that are scheduled, in the order in which they
// were due.
func (m *Machine) expire() error {
	for {
		seq, at, aged := m.oldest()
		aged = aged && at <= m.now
		if first, any := m.timers.first(); any && first <= m.now && (!aged || first <= at) {
			if err := m.ring(m.timers.take()); err != nil {
				return err
			}
			continue
		}
		if !aged {
			return nil
		}
		m.aged = seq + 1
		if m.config.AllowMsgTTL {
			msg, _, err := m.store.Load(seq)
			if err != nil {
				return err
			}
			if m.fields.read(msg.Header); strings.EqualFold(string(m.fields.value[ttl]), "never") && m.fields.is(ttl) {
				continue
			}
		}
		if err := m.expireOne(seq); err != nil {
			return err
		}
	}
}

// ring does what a timer was set for, if its message still exists.
func (m *Machine) ring(t timer) error {
	if t.seq&timerSchedule != 0 {
		m.out.Expired = true // the schedule may end, and its message may displace others
		return m.produce(t.seq &^ timerSchedule)
	}
	return m.expireOne(t.seq)
}

// purgesKey reports whether a key-value client deleted the key and its history with this message: it already is a
// marker.
func purgesKey(header []byte) bool {
	return string(wire.Field(header, jsapi.HdrKVOperation)) == jsapi.KVPurge
}

// expireOne removes a message, and writes a marker if its subject has no other message.
func (m *Machine) expireOne(seq uint64) error {
	m.out.Expired = true
	m.consumers.Expiring(seq)
	var subject []byte
	if m.config.DeleteMarkerTTL > 0 {
		msg, ok, err := m.store.Load(seq)
		if err != nil || !ok {
			return err
		}
		if m.fields.read(msg.Header); !m.fields.is(markerReason) && !(m.rules > 0 && purgesKey(msg.Header)) && m.store.CountOf(msg.Subject) == 1 {
			subject = bytes.Clone(msg.Subject)
		}
	}
	if _, err := m.store.Remove(seq); err != nil || subject == nil {
		return err
	}
	header := "NATS/1.0\r\n" + jsapi.HdrMarkerReason + ": " + jsapi.MarkerMaxAge + "\r\n" +
		jsapi.HdrTTL + ": " + m.config.DeleteMarkerTTL.String() + "\r\n" + jsapi.HdrRollup + ": " + jsapi.RollupSubject + "\r\n\r\n"
	m.fields.read([]byte(header))
	_, _, err := m.put(subject, []byte(header), nil)
	return err
}

// longer extends the lifetime of a message to that of markers, which would otherwise outlive it.
func (m *Machine) longer(f *fields, header []byte) []byte {
	seconds, _ := lifetime(f.value[ttl])
	least := int64(m.config.DeleteMarkerTTL / time.Second)
	if seconds == forever || seconds >= least || m.config.MaxMsgsPer == 1 {
		return header
	}
	changed := setField(nil, header, jsapi.HdrTTL, strconv.FormatInt(least, 10))
	f.read(changed)
	return changed
}

// setField appends header to dst, with a new value for a field at the end.
func setField(dst, header []byte, name, value string) []byte {
	dst = bytes.TrimSuffix(dropField(dst, header, name), []byte("\r\n"))
	return append(appendField(dst, name, value), "\r\n"...)
}

// dropField appends header to dst without the lines of one field.
func dropField(dst, header []byte, name string) []byte {
	for line := range bytes.Lines(header) {
		if key, _, ok := bytes.Cut(line, []byte{':'}); !ok || string(key) != name {
			dst = append(dst, line...)
		}
	}
	return dst
}
