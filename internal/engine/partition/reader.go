package partition

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/lookup"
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

// reader finds the stored messages that clients ask for.
type reader struct{ p *Partition }

func (rd *reader) direct(reply []byte, q *jsapi.MsgGetRequest) {
	switch {
	case len(q.MultiLast) > 0:
		rd.directLasts(reply, q)
	case q.Batch != 0:
		rd.directBatch(reply, q)
	default:
		m, ok, err := lookup.Find(rd.p.replica.Store, q)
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
		seq = lookup.SequenceAt(rd.p.replica.Store, jsapi.Nanos(*q.StartTime))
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
		upTo = min(upTo, lookup.SequenceAt(rd.p.replica.Store, jsapi.Nanos(*q.UpToTime))-1)
	}
	lasts, ok := lookup.Lasts(rd.p.replica.Store, q.MultiLast, upTo)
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
