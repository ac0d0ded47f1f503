package partition

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Statuses of direct gets.
const (
	notFound   = "404 Message Not Found"
	noResults  = "404 No Results"
	tooMany    = "413 Too Many Results"
	endOfBatch = "204 EOB"
)

// directSubjectsMax limits the subjects whose last messages one request may get.
const directSubjectsMax = 1024

// reader finds the stored messages that clients ask for.
type reader struct{ p *Partition }

func (rd *reader) direct(reply []byte, q *jsapi.MsgGetRequest) {
	switch {
	case len(q.MultiLast) > 0:
		rd.directLasts(reply, q)
	case q.Batch != 0:
		rd.directBatch(reply, q)
	default:
		m, ok, err := rd.find(q)
		rd.answerWith(reply, &m, ok, err, q.NoHeaders)
	}
}

// answerWith sends the requested message, or the reason why there is none.
func (rd *reader) answerWith(reply []byte, m *stream.Message, ok bool, err error, noHeaders bool) {
	p := rd.p
	switch {
	case err != nil:
		p.out.answerStatus(reply, "500 "+err.Error())
	case !ok:
		p.out.answerStatus(reply, notFound)
	case noHeaders:
		p.out.send(reply, nil, nil, m.Body)
	default:
		p.out.send(reply, nil, rd.directHeader(m, nil), m.Body)
	}
}

// batchPosition is the part of a message's header that describes its batch.
type batchPosition struct{ pending, last, upTo uint64 }

func (rd *reader) directHeader(m *stream.Message, pos *batchPosition) []byte {
	p := rd.p
	h := wire.OpenHeader(p.out.scratch[:0], m.Header, nil)
	h = appendField(h, jsapi.HdrStream, p.Name)
	h = appendField(h, jsapi.HdrSubject, subject.Escape(m.Subject))
	h = appendNumber(h, jsapi.HdrSeq, m.Seq)
	h = append(append(h, jsapi.HdrTimeStamp...), ": "...)
	h = append(time.Unix(0, m.Time).UTC().AppendFormat(h, time.RFC3339Nano), "\r\n"...)
	if pos != nil {
		h = appendNumber(h, jsapi.HdrNumPending, pos.pending)
		h = appendNumber(h, jsapi.HdrLastSeq, pos.last)
	}
	p.out.scratch = append(h, "\r\n"...)
	return p.out.scratch
}

func appendField[T string | []byte](dst []byte, name string, value T) []byte {
	return append(append(append(append(dst, name...), ": "...), value...), "\r\n"...)
}

func appendNumber(dst []byte, name string, value uint64) []byte {
	return append(strconv.AppendUint(append(append(dst, name...), ": "...), value, 10), "\r\n"...)
}

// endBatch reports that no more messages follow.
func (rd *reader) endBatch(reply []byte, pos *batchPosition) {
	p := rd.p
	h := append(p.out.scratch[:0], "NATS/1.0 "+endOfBatch+"\r\n"...)
	h = appendNumber(h, jsapi.HdrNumPending, pos.pending)
	h = appendNumber(h, jsapi.HdrLastSeq, pos.last)
	if pos.upTo > 0 {
		h = appendNumber(h, jsapi.HdrUpToSeq, pos.upTo)
	}
	p.out.scratch = append(h, "\r\n"...)
	p.out.send(reply, nil, p.out.scratch, nil)
}

// directBytesMax limits an answer if the request does not.
const directBytesMax = 32 << 20

// directBatch sends messages one after the other.
func (rd *reader) directBatch(reply []byte, q *jsapi.MsgGetRequest) {
	seq := max(q.Seq, 1)
	if q.StartTime != nil {
		seq = rd.sequenceAt(jsapi.Nanos(*q.StartTime))
	}
	filters := q.NextOf
	if q.NextFor != "" {
		filters = []string{q.NextFor}
	}
	var pos batchPosition
	if pos.pending = rd.p.replica.Store.Pending(filters, seq); pos.pending == 0 {
		rd.p.out.answerStatus(reply, notFound)
		return
	}
	left := cmp.Or(max(0, q.MaxBytes), directBytesMax)
	for n := 0; n < q.Batch && left > 0 && pos.pending > 0; n++ {
		found, ok := rd.p.replica.Store.Next(filters, seq)
		if !ok {
			break
		}
		size, ok := rd.sendDirect(reply, found.Seq, &pos, q.NoHeaders)
		if !ok {
			break
		}
		left -= size
		seq = found.Seq + 1
	}
	rd.endBatch(reply, &pos)
}

// sendDirect sends one message of a batch.
func (rd *reader) sendDirect(reply []byte, seq uint64, pos *batchPosition, noHeaders bool) (size int, ok bool) {
	m, ok, err := rd.p.replica.Store.Load(seq)
	if !ok || err != nil {
		return 0, false
	}
	pos.pending--
	var header []byte
	if !noHeaders {
		header = rd.directHeader(&m, pos)
	}
	rd.p.out.send(reply, nil, header, m.Body)
	pos.last = seq
	return len(m.Subject) + len(m.Header) + len(m.Body), true
}

// directLasts sends the last message of each subject, as of a sequence or a time.
func (rd *reader) directLasts(reply []byte, q *jsapi.MsgGetRequest) {
	upTo := rd.p.replica.Store.Last()
	if q.UpToSeq > 0 {
		upTo = min(upTo, q.UpToSeq)
	}
	if q.UpToTime != nil {
		upTo = min(upTo, rd.sequenceAt(jsapi.Nanos(*q.UpToTime))-1)
	}
	lasts, ok := rd.lastsOf(q.MultiLast, upTo)
	switch {
	case !ok:
		rd.p.out.answerStatus(reply, tooMany)
		return
	case len(lasts) == 0:
		rd.p.out.answerStatus(reply, noResults)
		return
	}
	from, _ := slices.BinarySearch(lasts, q.Seq)
	lasts = lasts[from:]
	pos := batchPosition{pending: uint64(len(lasts)), upTo: upTo}
	left := cmp.Or(max(0, q.MaxBytes), directBytesMax)
	for i, seq := range lasts {
		if q.Batch > 0 && i == q.Batch || left <= 0 {
			break
		}
		size, ok := rd.sendDirect(reply, seq, &pos, false)
		if !ok {
			break
		}
		left -= size
	}
	rd.endBatch(reply, &pos)
}

// lastsOf finds, for each subject that matches a filter, the last message up to a sequence; ok is false if there are
// too many.
func (rd *reader) lastsOf(filters []string, upTo uint64) (lasts []uint64, ok bool) {
	var older []string
	for _, f := range filters {
		rd.p.replica.Store.Subjects(f, func(name []byte, first, last, _ uint64) bool {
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
		if last := rd.p.replica.Store.LastUpTo([]byte(name), upTo); last > 0 {
			lasts = append(lasts, last)
		}
	}
	slices.Sort(lasts)
	lasts = slices.Compact(lasts) // two filters may match the same subject
	return lasts, len(lasts) <= directSubjectsMax
}

// deletedMax limits how many sequences a response lists.
const deletedMax = 1 << 20

// deleted lists the sequences without a message, from the first message on.
func (rd *reader) deleted() (list []uint64) {
	err := rd.p.replica.Store.Gaps(func(from, to uint64) bool {
		for ; from <= to && len(list) < deletedMax; from++ {
			list = append(list, from)
		}
		return len(list) < deletedMax
	})
	if err != nil {
		rd.p.replica.Fence(err)
	}
	return list
}

// subjects returns one page of the subjects that match filter, with their number of messages.
func (rd *reader) subjects(filter string, offset int) (map[string]uint64, jsapi.Page) {
	page := jsapi.Page{Offset: max(0, offset), Limit: jsapi.SubjectsPageMax}
	list := map[string]uint64{}
	rd.p.replica.Store.Subjects(filter, func(name []byte, _, _, count uint64) bool {
		if page.Total >= page.Offset && len(list) < page.Limit {
			list[string(name)] = count
		}
		page.Total++
		return true
	})
	if page.Total == 0 {
		return nil, jsapi.Page{}
	}
	return list, page
}

// find returns the single message that a request asks for.
func (rd *reader) find(q *jsapi.MsgGetRequest) (stream.Message, bool, error) {
	p := rd.p
	seq := q.Seq
	switch {
	case q.LastFor != "":
		seq = p.replica.Store.LastOf([]byte(q.LastFor))
	case q.NextFor != "" || q.StartTime != nil:
		if q.StartTime != nil {
			seq = rd.sequenceAt(jsapi.Nanos(*q.StartTime))
		}
		var filters []string
		if q.NextFor != "" {
			filters = []string{q.NextFor}
		}
		m, ok := p.replica.Store.Next(filters, seq)
		if !ok {
			return stream.Message{}, false, p.replica.Store.Err()
		}
		seq = m.Seq
	}
	return p.replica.Store.Load(seq)
}

// sequenceAt is the first sequence at or after a time.
func (rd *reader) sequenceAt(time int64) uint64 {
	low, high := rd.p.replica.Store.First(), rd.p.replica.Store.Last()+1
	for low < high {
		middle := low + (high-low)/2
		if m, ok := rd.p.replica.Store.Next(nil, middle); !ok || m.Time >= time {
			high = middle
		} else {
			low = m.Seq + 1
		}
	}
	return low
}
