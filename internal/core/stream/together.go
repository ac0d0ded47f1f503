package stream

import (
	"fmt"
	"strings"

	"dunlin/internal/base/packed"
	"dunlin/internal/proto/jsapi"
)

// A batch is checked as a whole before any of it is stored, so a command stores either all its messages or none. After
// a crash, the command runs again, from the state before it.

var errBatchMsgID = jsapi.ErrAtomicPublishUnsupportedHeaderBatch.With(jsapi.HdrExpectedLastMsgID)

// checked is what the messages of a batch that have passed the checks will change.
type checked struct {
	msgs, bytes uint64
	subjects    sums
	ids         sums
	counters    map[string]string // values, by subject; nil unless the stream has counters
}

// sums are short hashes of texts, which are the same on all servers. A batch has few enough messages for a linear
// search.
type sums []uint64

func sum(text []byte) uint64 {
	h := uint64(0xcbf29ce484222325)
	for _, c := range text {
		h = (h ^ uint64(c)) * 0x100000001b3
	}
	return h
}

func (s sums) count(text []byte) (n uint64) {
	h := sum(text)
	for _, other := range s {
		if other == h {
			n++
		}
	}
	return n
}

// appendTogether stores messages and batches, in their order.
func (m *Machine) appendTogether(r *reader) error {
	for r.Len() > 0 {
		batch, subject, header, body := r.nextOrBatch()
		if r.Err() != nil {
			return errCommand
		}
		var result Result
		var err error
		if len(subject) > 0 {
			result, err = m.publish(subject, header, body)
		} else {
			result, err = m.publishTogether(batch)
		}
		if err != nil {
			return err
		}
		m.out.Results = append(m.out.Results, result)
	}
	return nil
}

// publishTogether stores all messages of a batch, or returns why it stores none.
func (m *Machine) publishTogether(messages []byte) (result Result, err error) {
	if !m.config.AllowAtomic {
		return Result{Err: jsapi.ErrAtomicPublishDisabled}, nil
	}
	m.forget()
	m.batch = &m.passed
	m.batch.begin(m.config.AllowMsgCounter)
	defer func() { m.batch, m.ahead = nil, 0 }()
	r := reader{packed.NewReader(messages)}
	for m.ahead = 0; r.Len() > 0; m.ahead++ {
		subject, header, body := r.next()
		if r.Err() != nil {
			return result, errCommand
		}
		if refused, err := m.passes(subject, header, body); refused != nil || err != nil {
			return Result{Err: refused}, err
		}
	}
	m.ahead, m.batch.counters = 0, nil // from here on, they are in the store
	for r = (reader{packed.NewReader(messages)}); r.Len() > 0; {
		subject, header, body := r.next()
		subject = m.renamed(subject)
		m.fields.read(header)
		if result, err = m.keep(&m.fields, subject, header, body); err != nil {
			return result, err
		}
		if result.Err != nil {
			return result, fmt.Errorf("a message of a batch was refused after the batch had been accepted: %w", result.Err)
		}
	}
	return Result{Seq: result.Seq}, nil
}

func (b *checked) begin(counters bool) {
	b.msgs, b.bytes, b.subjects, b.ids, b.counters = 0, 0, b.subjects[:0], b.ids[:0], nil
	if counters {
		b.counters = map[string]string{}
	}
}

// passes checks the next message of a batch as if those before it were already stored.
func (m *Machine) passes(subject, header, body []byte) (*jsapi.Error, error) {
	b, f := m.batch, &m.fields
	subject = m.renamed(subject)
	f.read(header)
	if refused := m.takes(len(header) + len(body)); refused != nil {
		return refused, nil
	}
	if refused := m.fits(f, subject, len(body)); refused != nil {
		return refused, nil
	}
	if m.config.AllowMsgCounter {
		var err error
		var refused *jsapi.Error
		var value string
		if header, body, value, refused, err = m.count(f, subject, header, nil); refused != nil || err != nil {
			return refused, err
		}
		b.counters[string(subject)] = value
	}
	if f.is(schedule) && !f.is(rollup) {
		header = setField(nil, header, jsapi.HdrRollup, jsapi.RollupSubject)
		f.read(header)
	}
	if f.is(rollup) && b.msgs > 0 { // it would remove messages of the batch
		if all := strings.EqualFold(string(f.value[rollup]), jsapi.RollupAll); all || b.subjects.count(subject) > 0 {
			return jsapi.ErrStreamRollupFailed.With("batch rollup " + string(f.value[rollup]) + " invalid"), nil
		}
	}
	if f.is(ttl) {
		if _, ok := lifetime(f.value[ttl]); !ok {
			return jsapi.ErrMessageTTLInvalid, nil
		}
		header = m.longer(f, header)
	}
	if len(subject) > SubjectMax {
		return errSubject, nil
	}
	if len(header) > headerMax {
		return jsapi.ErrStreamHeaderExceedsMaximum, nil
	}
	if refused := m.room(subject, m.store.Size(len(subject), len(header), len(body))); refused != nil {
		return refused, nil
	}
	b.msgs++
	b.subjects = append(b.subjects, sum(subject))
	if f.is(msgID) {
		b.ids = append(b.ids, sum(f.value[msgID]))
	}
	return nil, nil
}

// fits compares the headers of a message with the settings, with the stream's messages, and with the messages before it
// in its batch.
func (m *Machine) fits(f *fields, subject []byte, size int) *jsapi.Error {
	if f.is(expectedLastMsgID) {
		return errBatchMsgID
	}
	if f.is(msgID) {
		if _, known := m.ids.find(f.value[msgID]); known || m.batch.ids.count(f.value[msgID]) > 0 {
			return jsapi.ErrAtomicPublishContainsDuplicateMessage
		}
	}
	if refused := m.permitted(f, size); refused != nil {
		return refused
	}
	if f.is(expectedLastSeq) {
		if last := m.store.Last() + m.ahead; last != number(f.value[expectedLastSeq]) {
			return jsapi.ErrStreamWrongLastSequence.With(last)
		}
		if m.ahead > 0 {
			return jsapi.ErrStreamWrongLastSequenceConstant
		}
		f.drop(expectedLastSeq)
	}
	if f.is(expectedSubjectSeq) {
		of := subject
		if f.is(expectedSubjectSeqFor) {
			of = f.value[expectedSubjectSeqFor]
		}
		if m.batch.subjects.count(of) > 0 {
			return jsapi.ErrStreamWrongLastSequenceConstant
		}
	}
	if refused := m.expected(f, subject); refused != nil {
		return refused
	}
	if refused := m.special(f, subject); refused != nil {
		return refused
	}
	return m.rollupAllowed(f)
}

// room returns the limit that keeps a message out. Unlike a single message, one of a batch never replaces another.
func (m *Machine) room(subject []byte, size uint64) *jsapi.Error {
	b := m.batch
	b.bytes += size
	msgs, bytes := m.store.Held()
	if bytes+b.bytes > m.most {
		return jsapi.ErrAccountResourcesExceeded
	}
	if m.config.Discard != jsapi.DiscardNew {
		return nil
	}
	if per := m.config.MaxMsgsPer; per > 0 && m.config.DiscardNewPer && m.store.CountOf(subject)+b.subjects.count(subject) >= uint64(per) {
		return errMaxPer
	}
	if m.config.MaxMsgs > 0 && msgs+b.msgs >= uint64(m.config.MaxMsgs) {
		return errMaxMsgs
	}
	if m.config.MaxBytes > 0 && bytes+b.bytes > uint64(m.config.MaxBytes) {
		return errMaxBytes
	}
	return nil
}
