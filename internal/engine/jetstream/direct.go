package jetstream

import (
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Statuses of direct gets.
const (
	notFound   = "404 Message Not Found"
	noResults  = "404 No Results"
	tooMany    = "413 Too Many Results"
	endOfBatch = "204 EOB"
)

// directWaiting limits the unanswered direct gets, in bytes: their bodies, plus a fixed amount for each.
const (
	directWaiting = 16 << 20
	directSize    = 256
)

// directSubjectsMax is for how many subjects one request may get the last messages.
const directSubjectsMax = 1024

// getDirect passes a direct get to the loop, which answers with the stored messages.
func (s *Stream) getDirect(to *jsapi.Address, who sublist.Sink, m *wire.Msg) bool {
	if len(m.Reply) == 0 {
		return true
	}
	size := directSize + int64(len(m.Body))
	if s.asked.Load() > directWaiting {
		return false
	}
	s.asked.Add(size)
	reply := slices.Clone(m.Reply)
	q, status := jsapi.ParseDirectGet(to, m.Body[m.Header:])
	if !servesLevel(m) {
		status = jsapi.StatusRequiredLevel
	}
	s.enqueue(who, op{
		run: func() {
			s.asked.Add(-size)
			if status != "" {
				s.answerStatus(reply, status)
				return
			}
			s.direct(reply, &q)
		},
		refuse: func(err *jsapi.Error) {
			s.asked.Add(-size)
			s.tenant.client.Publish(string(reply), "", statusHeader("503 "+err.Description), nil)
		},
	})
	return true
}

// servesLevel reports whether this server supports the API level that a message requires.
func servesLevel(m *wire.Msg) bool {
	return m.Header == 0 || jsapi.ServesLevel(wire.Field(m.Body[:m.Header], jsapi.HdrRequiredAPILevel))
}

// getLast answers a direct get whose subject contains the requested subject, which clients of key-value buckets send
// all the time. It runs on the requester's goroutine if the loop is idle, and allocates nothing. It returns false if
// the loop has to answer.
func (s *Stream) getLast(subj []byte, m *wire.Msg, b *sublist.Batch) bool {
	if len(m.Reply) == 0 || !s.entry.Load().Config.AllowDirect || !servesLevel(m) || !s.standIn(b.Origin) {
		return false
	}
	s.worked, s.pub.Now = s.now(), b.Now
	last, ok, err := s.replica.Store.Load(s.replica.Store.LastOf(subj))
	s.answerWith(m.Reply, &last, ok, err, false)
	// The answer is flushed together with everything else that the requester's batch causes.
	b.Touched = append(b.Touched, s.pub.Touched...)
	clear(s.pub.Touched)
	s.pub.Touched, s.pub.Slow, s.pub.SlowBy = s.pub.Touched[:0], nil, 0
	s.standBack()
	return true
}

func statusHeader(text string) []byte { return []byte("NATS/1.0 " + text + "\r\n\r\n") }

func (s *Stream) answerStatus(reply []byte, text string) { s.send(reply, nil, statusHeader(text), nil) }

func (s *Stream) direct(reply []byte, q *jsapi.MsgGetRequest) {
	switch {
	case len(q.MultiLast) > 0:
		s.directLasts(reply, q)
	case q.Batch != 0:
		s.directBatch(reply, q)
	default:
		m, ok, err := s.find(q)
		s.answerWith(reply, &m, ok, err, q.NoHeaders)
	}
}

// answerWith sends the requested message, or the reason why there is none.
func (s *Stream) answerWith(reply []byte, m *stream.Message, ok bool, err error, bare bool) {
	switch {
	case err != nil:
		s.answerStatus(reply, "500 "+err.Error())
	case !ok:
		s.answerStatus(reply, notFound)
	case bare:
		s.send(reply, nil, nil, m.Body)
	default:
		s.send(reply, nil, s.directHeader(m, nil), m.Body)
	}
}

// batchPlace is the part of a message's header that describes its batch.
type batchPlace struct{ pending, last, upTo uint64 }

func (s *Stream) directHeader(m *stream.Message, p *batchPlace) []byte {
	h := wire.OpenHeader(s.scratch[:0], m.Header, nil)
	h = appendField(h, jsapi.HdrStream, s.name)
	h = appendField(h, jsapi.HdrSubject, m.Subject)
	h = appendNumber(h, jsapi.HdrSeq, m.Seq)
	h = append(append(h, jsapi.HdrTimeStamp...), ": "...)
	h = append(time.Unix(0, m.Time).UTC().AppendFormat(h, time.RFC3339Nano), "\r\n"...)
	if p != nil {
		h = appendNumber(h, jsapi.HdrNumPending, p.pending)
		h = appendNumber(h, jsapi.HdrLastSeq, p.last)
	}
	s.scratch = append(h, "\r\n"...)
	return s.scratch
}

func appendField[T string | []byte](dst []byte, name string, value T) []byte {
	return append(append(append(append(dst, name...), ": "...), value...), "\r\n"...)
}

func appendNumber(dst []byte, name string, value uint64) []byte {
	return append(strconv.AppendUint(append(append(dst, name...), ": "...), value, 10), "\r\n"...)
}

// endBatch reports that no more messages follow.
func (s *Stream) endBatch(reply []byte, p *batchPlace) {
	h := append(s.scratch[:0], "NATS/1.0 "+endOfBatch+"\r\n"...)
	h = appendNumber(h, jsapi.HdrNumPending, p.pending)
	h = appendNumber(h, jsapi.HdrLastSeq, p.last)
	if p.upTo > 0 {
		h = appendNumber(h, jsapi.HdrUpToSeq, p.upTo)
	}
	s.scratch = append(h, "\r\n"...)
	s.send(reply, nil, s.scratch, nil)
}

// directBytesMax limits an answer if the request does not.
const directBytesMax = 32 << 20

// directBatch sends messages one after the other.
func (s *Stream) directBatch(reply []byte, q *jsapi.MsgGetRequest) {
	seq := max(q.Seq, 1)
	if q.StartTime != nil {
		seq = s.at(jsapi.Nanos(*q.StartTime))
	}
	filters := q.NextOf
	if q.NextFor != "" {
		filters = []string{q.NextFor}
	}
	var p batchPlace
	if p.pending = s.replica.Store.Pending(filters, seq); p.pending == 0 {
		s.answerStatus(reply, notFound)
		return
	}
	left := directBytesMax
	if q.MaxBytes > 0 {
		left = q.MaxBytes
	}
	for n := 0; n < q.Batch && left > 0 && p.pending > 0; n++ {
		found, ok := s.replica.Store.Next(filters, seq)
		if !ok {
			break
		}
		size, ok := s.sendDirect(reply, found.Seq, &p, q.NoHeaders)
		if !ok {
			break
		}
		left -= size
		seq = found.Seq + 1
	}
	s.endBatch(reply, &p)
}

// sendDirect sends one message of a batch.
func (s *Stream) sendDirect(reply []byte, seq uint64, p *batchPlace, bare bool) (size int, ok bool) {
	m, ok, err := s.replica.Store.Load(seq)
	if !ok || err != nil {
		return 0, false
	}
	p.pending--
	var header []byte
	if !bare {
		header = s.directHeader(&m, p)
	}
	s.send(reply, nil, header, m.Body)
	p.last = seq
	return len(m.Subject) + len(m.Header) + len(m.Body), true
}

// directLasts sends the last message of each subject, as of a sequence or a time.
func (s *Stream) directLasts(reply []byte, q *jsapi.MsgGetRequest) {
	upTo := s.replica.Store.Last()
	if q.UpToSeq > 0 {
		upTo = min(upTo, q.UpToSeq)
	}
	if q.UpToTime != nil {
		upTo = min(upTo, s.at(jsapi.Nanos(*q.UpToTime))-1)
	}
	lasts, ok := s.lastsOf(q.MultiLast, upTo)
	switch {
	case !ok:
		s.answerStatus(reply, tooMany)
		return
	case len(lasts) == 0:
		s.answerStatus(reply, noResults)
		return
	}
	from, _ := slices.BinarySearch(lasts, q.Seq)
	lasts = lasts[from:]
	p := batchPlace{pending: uint64(len(lasts)), upTo: upTo}
	left := directBytesMax
	if q.MaxBytes > 0 {
		left = q.MaxBytes
	}
	for i, seq := range lasts {
		if q.Batch > 0 && i == q.Batch || left <= 0 {
			break
		}
		size, ok := s.sendDirect(reply, seq, &p, false)
		if !ok {
			break
		}
		left -= size
	}
	s.endBatch(reply, &p)
}

// lastsOf finds, for each subject that matches a filter, the last message up to a sequence; ok is false if there are
// too many.
func (s *Stream) lastsOf(filters []string, upTo uint64) (lasts []uint64, ok bool) {
	var older []string
	for _, f := range filters {
		s.replica.Store.Subjects(f, func(name []byte, first, last, _ uint64) bool {
			switch {
			case last <= upTo:
				lasts = append(lasts, last)
			case first <= upTo:
				older = append(older, string(name))
			}
			return len(lasts)+len(older) <= 2*directSubjectsMax
		})
	}
	for _, name := range older {
		if last := s.replica.Store.LastUpTo([]byte(name), upTo); last > 0 {
			lasts = append(lasts, last)
		}
	}
	slices.Sort(lasts)
	lasts = slices.Compact(lasts) // two filters may match the same subject
	return lasts, len(lasts) <= directSubjectsMax
}
