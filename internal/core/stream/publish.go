package stream

import (
	"math"
	"strings"
	"time"

	"dunlin/internal/base/packed"
	"dunlin/internal/proto/jsapi"
)

const headerMax = 1<<16 - 1

// SubjectMax is the longest subject that a store can hold. Entrances accept much less, but a transform can make more of
// it, and commands that are already in a log must keep their effect.
const SubjectMax = 1<<16 - 1

// Common errors of publishers, with their texts filled in.
var (
	errMaxMsgs  = jsapi.ErrStreamStoreFailed.With("maximum messages exceeded")
	errMaxBytes = jsapi.ErrStreamStoreFailed.With("maximum bytes exceeded")
	errMaxPer   = jsapi.ErrStreamStoreFailed.With("maximum messages per subject exceeded")
	errNoRollup = jsapi.ErrStreamRollupFailed.With("rollup not permitted")
	errSubject  = jsapi.ErrStreamGeneral.With("the subject is too long to be stored; check the subject transforms")
)

// publish stores one message, or returns why not.
func (m *Machine) publish(subject, header, body []byte) (Result, error) {
	subject = m.renamed(subject)
	f := &m.fields
	f.read(header)
	if refused := m.takes(len(header) + len(body)); refused != nil {
		return Result{Err: refused}, nil
	}
	if f.has != 0 {
		if seq, refused := m.check(f, subject, len(body)); refused != nil || seq > 0 {
			return Result{Seq: seq, Duplicate: seq > 0, Err: refused}, nil
		}
	}
	return m.keep(f, subject, header, body)
}

// takes checks the rules that apply to all messages.
func (m *Machine) takes(size int) *jsapi.Error {
	if m.config.Sealed {
		return jsapi.ErrStreamSealed
	}
	if limit := m.config.MaxMsgSize; limit >= 0 && size > int(limit) {
		return jsapi.ErrStreamMessageExceedsMaximum
	}
	return nil
}

// keep stores a message whose headers, in f, have passed the checks.
func (m *Machine) keep(f *fields, subject, header, body []byte) (Result, error) {
	var value string
	if m.config.AllowMsgCounter {
		var err error
		var refused *jsapi.Error
		if header, body, value, refused, err = m.count(f, subject, header, nil); refused != nil || err != nil {
			return Result{Err: refused}, err
		}
	}
	if f.is(schedule) && !f.is(rollup) { // a subject has one schedule
		header = setField(nil, header, jsapi.HdrRollup, jsapi.RollupSubject)
		f.read(header)
	}
	seq, refused, err := m.put(subject, header, body)
	if refused != nil || err != nil {
		return Result{Err: refused}, err
	}
	if f.is(msgID) {
		m.lastMsgID = append(m.lastMsgID, f.value[msgID]...)
		if m.config.Duplicates > 0 {
			m.ids.add(f.value[msgID], seq, m.now)
		}
	}
	return Result{Seq: seq, Value: value}, nil
}

// renamed is a subject after the stream's transform.
func (m *Machine) renamed(subject []byte) []byte {
	if m.transform != nil {
		rnd := m.store.Last() + 1 + m.ahead
		if to, ok := m.transform.Apply(m.renaming.to[:0], subject, rnd); ok {
			m.renaming = renaming{subject, to, rnd}
			return to
		}
	}
	return subject
}

// forget drops the ids whose window has passed.
func (m *Machine) forget() { m.ids.expire(m.now - int64(m.config.Duplicates)) }

// check compares the headers of a message with the settings and with the stream's messages. Of several mistakes, it
// reports the same one as nats-server. If the message is a duplicate, seq is the sequence of the original.
func (m *Machine) check(f *fields, subject []byte, size int) (seq uint64, refused *jsapi.Error) {
	if f.is(batchID) { // otherwise it would be in a KindTogether
		return 0, jsapi.ErrAtomicPublishDisabled
	}
	if refused := m.permitted(f, size); refused != nil {
		return 0, refused
	}
	if refused := m.expected(f, subject); refused != nil {
		return 0, refused
	}
	if refused := m.special(f, subject); refused != nil {
		return 0, refused
	}
	if f.is(msgID) {
		m.forget()
		if seq, ok := m.ids.find(f.value[msgID]); ok {
			return seq, nil
		}
	}
	if f.is(expectedLastMsgID) && string(f.value[expectedLastMsgID]) != string(m.lastMsgID) {
		return 0, jsapi.ErrStreamWrongLastMsgID.With(string(m.lastMsgID))
	}
	return 0, m.rollupAllowed(f)
}

// permitted checks the increment, the expected stream name and the lifetime.
func (m *Machine) permitted(f *fields, size int) *jsapi.Error {
	if f.is(increment) {
		if _, ok := whole(f.value[increment]); !ok {
			return jsapi.ErrMessageIncrInvalid
		}
		if !m.config.AllowMsgCounter {
			return jsapi.ErrMessageIncrDisabled
		}
		if size > 0 {
			return jsapi.ErrMessageIncrPayload
		}
		if f.is(rollup) || f.is(expectedStream) || f.is(expectedLastSeq) || f.is(expectedSubjectSeq) || f.is(expectedSubjectSeqFor) || f.is(expectedLastMsgID) {
			return jsapi.ErrMessageIncrInvalid
		}
	}
	if f.is(expectedStream) && string(f.value[expectedStream]) != m.config.Name {
		return jsapi.ErrStreamNotMatch
	}
	if f.is(ttl) && !m.config.AllowMsgTTL {
		if _, ok := lifetime(f.value[ttl]); ok {
			return jsapi.ErrMessageTTLDisabled
		}
	}
	return nil
}

// special checks messages for schedules, and refuses headers that only the server may set.
func (m *Machine) special(f *fields, subject []byte) *jsapi.Error {
	if f.is(schedule) {
		if refused := m.scheduleAllowed(f, subject); refused != nil {
			return refused
		}
	}
	if f.is(scheduler) || f.is(scheduleNext) {
		if refused := m.cancelAllowed(f, subject); refused != nil {
			return refused
		}
	}
	if f.is(streamSource) {
		return jsapi.ErrMessageSourceHdrNotAllowed
	}
	return nil
}

// expected checks the sequences that the publisher expects.
func (m *Machine) expected(f *fields, subject []byte) *jsapi.Error {
	if f.is(expectedSubjectSeq) {
		pattern := subject
		if f.is(expectedSubjectSeqFor) {
			pattern = f.value[expectedSubjectSeqFor]
		}
		if last := m.store.LastOf(pattern); last != number(f.value[expectedSubjectSeq]) {
			return jsapi.ErrStreamWrongLastSequence.With(last)
		}
	} else if f.is(expectedSubjectSeqFor) {
		return jsapi.ErrStreamExpectedLastSeqPerSubjectInvalid
	}
	if f.is(expectedLastSeq) {
		if last := m.store.Last(); last != number(f.value[expectedLastSeq]) {
			return jsapi.ErrStreamWrongLastSequence.With(last)
		}
	}
	return nil
}

func (m *Machine) rollupAllowed(f *fields) *jsapi.Error {
	if !f.is(rollup) {
		return nil
	}
	if !m.config.AllowRollup || m.config.DenyPurge {
		return errNoRollup
	}
	if v := f.value[rollup]; !strings.EqualFold(string(v), jsapi.RollupSubject) && !strings.EqualFold(string(v), jsapi.RollupAll) {
		return jsapi.ErrStreamRollupFailed.With(`rollup value invalid: "` + string(v) + `"`)
	}
	return nil
}

// put stores a message whose headers, in m.fields, are valid.
func (m *Machine) put(subject, header, body []byte) (uint64, *jsapi.Error, error) {
	if len(subject) > SubjectMax {
		return 0, errSubject, nil
	}
	if len(header) > headerMax { // its id could not be remembered either
		return 0, jsapi.ErrStreamHeaderExceedsMaximum, nil
	}
	f := &m.fields
	if m.config.Retention == jsapi.RetainInterest && !m.consumers.Wants(subject) {
		seq := m.store.Last() + 1
		m.store.Skip(m.time, seq)
		m.lastMsgID = m.lastMsgID[:0]
		if m.rules == 0 {
			return seq, nil, nil
		}
		return seq, nil, m.removeOthers(f, seq, subject)
	}
	if f.is(ttl) {
		if _, ok := lifetime(f.value[ttl]); !ok {
			return 0, jsapi.ErrMessageTTLInvalid, nil
		}
		header = m.longer(f, header)
	}
	if len(header) > headerMax {
		return 0, jsapi.ErrStreamHeaderExceedsMaximum, nil
	}
	if m.batch == nil && m.beyond(len(subject), len(header), len(body)) {
		return 0, jsapi.ErrAccountResourcesExceeded, nil
	}
	if m.config.Discard == jsapi.DiscardNew && m.batch == nil {
		if refused, err := m.full(subject, header, body); refused != nil || err != nil {
			return 0, refused, err
		}
	}
	last := uint64(0)
	if m.republish != nil {
		last = m.store.LastOf(subject)
	}
	seq, count, err := m.store.Append(m.time, subject, header, body)
	if err != nil {
		return 0, nil, err
	}
	m.lastMsgID = m.lastMsgID[:0]
	if m.republish != nil {
		m.addRepublish(Message{seq, m.time, subject, header, body}, last)
	}
	if per := m.config.MaxMsgsPer; per > 0 && count > uint64(per) {
		if err := m.trimSubject(subject, count-uint64(per)); err != nil {
			return 0, nil, err
		}
	}
	if err := m.trim(); err != nil || f.has == 0 {
		return seq, nil, err
	}
	return seq, nil, m.settle(f, seq, subject)
}

// beyond reports whether a message would make the stream larger than it may be now.
func (m *Machine) beyond(subject, header, body int) bool {
	if m.most == math.MaxUint64 {
		return false
	}
	_, bytes := m.store.Held()
	return bytes+m.store.Size(subject, header, body) > m.most
}

// Barred reports that with the limit of [Within], nothing of a command of KindAppend would be stored, and that no
// publisher would get a different answer: the command does not have to go through the log.
func (m *Machine) Barred(command []byte, most uint64) bool {
	if c := &m.config; c.Retention == jsapi.RetainInterest || c.AllowMsgCounter || c.Sealed {
		return false
	}
	if Kind(command[1]) != KindAppend {
		return false
	}
	m.most = most
	defer func() { m.most = math.MaxUint64 }()
	r := reader{packed.NewReader(command[commandHead:])}
	for r.Len() > 0 {
		subject, header, body := r.next()
		tooLarge := m.config.MaxMsgSize >= 0 && len(body) > int(m.config.MaxMsgSize)
		if len(header) > 0 || tooLarge || !m.beyond(len(m.renamed(subject)), 0, len(body)) {
			return false // a header may say that it is a duplicate
		}
	}
	return true
}

// settle carries out what the headers of a stored message request.
func (m *Machine) settle(f *fields, seq uint64, subject []byte) error {
	if err := m.removeOthers(f, seq, subject); err != nil {
		return err
	}
	if f.is(ttl) {
		if seconds, _ := lifetime(f.value[ttl]); seconds != forever {
			m.remind(jsapi.Later(m.time, time.Duration(seconds)*time.Second), seq, timerExpire)
		}
	}
	if f.is(schedule) {
		if m.rules == 0 { // the time zone of an earlier message counts, too
			f.has |= 1 << scheduleTimeZone
		}
		if plan, refused := m.parseSchedule(f); refused == nil {
			m.plan(&plan, seq)
		}
	}
	return nil
}

// removeOthers removes the messages that a message replaces (a rollup) or ends (a schedule), whether the message itself
// is stored or only uses up a sequence.
func (m *Machine) removeOthers(f *fields, seq uint64, subject []byte) error {
	if f.is(rollup) {
		filter := ""
		if strings.EqualFold(string(f.value[rollup]), jsapi.RollupSubject) {
			filter = string(subject)
		}
		if _, err := m.store.Purge(filter, seq, 0); err != nil {
			return err
		}
	}
	if f.is(scheduler) && f.text(scheduleNext) == jsapi.ScheduleNextPurge {
		_, err := m.store.Purge(f.text(scheduler), 0, 0)
		return err
	}
	return nil
}

func (m *Machine) trimSubject(subject []byte, n uint64) error {
	for range n {
		seq, err := m.store.FirstOf(subject, 0)
		if err == nil {
			_, err = m.store.Remove(seq)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// full returns the limit that keeps a message out of a stream that discards new messages. If the message's subject is
// at its own limit, the message replaces an older one, unless it is larger. A rollup makes room on its subject even if
// the stream refuses other messages there.
func (m *Machine) full(subject, header, body []byte) (*jsapi.Error, error) {
	size, instead, replaces := m.store.Size(len(subject), len(header), len(body)), uint64(0), false
	if per := m.config.MaxMsgsPer; per > 0 && m.store.CountOf(subject) >= uint64(per) {
		if m.config.DiscardNewPer && !(m.fields.is(rollup) && m.rules > 0) {
			return errMaxPer, nil
		}
		seq, err := m.store.FirstOf(subject, 0)
		if err != nil {
			return nil, err
		}
		instead, replaces = m.store.SizeOf(seq), true
	}
	msgs, bytes := m.store.Held()
	if m.config.MaxMsgs > 0 && msgs >= uint64(m.config.MaxMsgs) && !replaces {
		return errMaxMsgs, nil
	}
	if m.config.MaxBytes > 0 && bytes+size > uint64(m.config.MaxBytes) && size > instead {
		return errMaxBytes, nil
	}
	return nil, nil
}
