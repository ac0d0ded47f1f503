package lookup

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/store"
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

// Sender publishes responses. It must not keep its arguments.
type Sender interface {
	Respond(reply, header, payload []byte)
}

// Responder answers the direct gets of one stream.
type Responder struct {
	Stream string
	Store  *store.Store
	Out    Sender
	// Scratch is the buffer for headers, which is kept between responses.
	Scratch *[]byte
}

// Status responds without a message.
func (rd *Responder) Status(reply []byte, text string) {
	*rd.Scratch = append(append(append((*rd.Scratch)[:0], "NATS/1.0 "...), text...), "\r\n\r\n"...)
	rd.Out.Respond(reply, *rd.Scratch, nil)
}

// Last responds with the last message of a subject. It allocates nothing.
func (rd *Responder) Last(reply, subj []byte) {
	m, ok, err := rd.Store.Load(rd.Store.LastOf(subj))
	rd.answerWith(reply, &m, ok, err, false)
}

// Answer responds with the messages that q asks for.
func (rd *Responder) Answer(reply []byte, q *jsapi.MsgGetRequest) {
	switch {
	case len(q.MultiLast) > 0:
		rd.directLasts(reply, q)
	case q.Batch != 0:
		rd.directBatch(reply, q)
	default:
		m, ok, err := Find(rd.Store, q)
		rd.answerWith(reply, &m, ok, err, q.NoHeaders)
	}
}

// answerWith sends the requested message, or the reason why there is none.
func (rd *Responder) answerWith(reply []byte, m *stream.Message, ok bool, err error, noHeaders bool) {
	switch {
	case err != nil:
		rd.Status(reply, "500 "+err.Error())
	case !ok:
		rd.Status(reply, notFound)
	case noHeaders:
		rd.Out.Respond(reply, nil, m.Body)
	default:
		rd.Out.Respond(reply, rd.directHeader(m, nil), m.Body)
	}
}

// batchPosition is the part of a message's header that describes its batch.
type batchPosition struct{ pending, last, upTo uint64 }

func (rd *Responder) directHeader(m *stream.Message, pos *batchPosition) []byte {
	h := wire.OpenHeader((*rd.Scratch)[:0], m.Header, nil)
	h = appendField(h, jsapi.HdrStream, rd.Stream)
	h = appendField(h, jsapi.HdrSubject, subject.Escape(m.Subject))
	h = appendNumber(h, jsapi.HdrSeq, m.Seq)
	h = append(append(h, jsapi.HdrTimeStamp...), ": "...)
	h = append(time.Unix(0, m.Time).UTC().AppendFormat(h, time.RFC3339Nano), "\r\n"...)
	if pos != nil {
		h = appendNumber(h, jsapi.HdrNumPending, pos.pending)
		h = appendNumber(h, jsapi.HdrLastSeq, pos.last)
	}
	*rd.Scratch = append(h, "\r\n"...)
	return *rd.Scratch
}

func appendField[T string | []byte](dst []byte, name string, value T) []byte {
	return append(append(append(append(dst, name...), ": "...), value...), "\r\n"...)
}

func appendNumber(dst []byte, name string, value uint64) []byte {
	return append(strconv.AppendUint(append(append(dst, name...), ": "...), value, 10), "\r\n"...)
}

// endBatch reports that no more messages follow.
func (rd *Responder) endBatch(reply []byte, pos *batchPosition) {
	h := append((*rd.Scratch)[:0], "NATS/1.0 "+endOfBatch+"\r\n"...)
	h = appendNumber(h, jsapi.HdrNumPending, pos.pending)
	h = appendNumber(h, jsapi.HdrLastSeq, pos.last)
	if pos.upTo > 0 {
		h = appendNumber(h, jsapi.HdrUpToSeq, pos.upTo)
	}
	*rd.Scratch = append(h, "\r\n"...)
	rd.Out.Respond(reply, *rd.Scratch, nil)
}

// directBytesMax limits an answer if the request does not.
const directBytesMax = 32 << 20

// directBatch sends messages one after the other.
func (rd *Responder) directBatch(reply []byte, q *jsapi.MsgGetRequest) {
	seq := max(q.Seq, 1)
	if q.StartTime != nil {
		seq = SequenceAt(rd.Store, jsapi.Nanos(*q.StartTime))
	}
	filters := q.NextOf
	if q.NextFor != "" {
		filters = []string{q.NextFor}
	}
	var pos batchPosition
	if pos.pending = rd.Store.Pending(filters, seq); pos.pending == 0 {
		rd.Status(reply, notFound)
		return
	}
	left := cmp.Or(max(0, q.MaxBytes), directBytesMax)
	for n := 0; n < q.Batch && left > 0 && pos.pending > 0; n++ {
		found, ok := rd.Store.Next(filters, seq)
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
func (rd *Responder) sendDirect(reply []byte, seq uint64, pos *batchPosition, noHeaders bool) (size int, ok bool) {
	m, ok, err := rd.Store.Load(seq)
	if !ok || err != nil {
		return 0, false
	}
	pos.pending--
	var header []byte
	if !noHeaders {
		header = rd.directHeader(&m, pos)
	}
	rd.Out.Respond(reply, header, m.Body)
	pos.last = seq
	return len(m.Subject) + len(m.Header) + len(m.Body), true
}

// directLasts sends the last message of each subject, as of a sequence or a time.
func (rd *Responder) directLasts(reply []byte, q *jsapi.MsgGetRequest) {
	upTo := rd.Store.Last()
	if q.UpToSeq > 0 {
		upTo = min(upTo, q.UpToSeq)
	}
	if q.UpToTime != nil {
		upTo = min(upTo, SequenceAt(rd.Store, jsapi.Nanos(*q.UpToTime))-1)
	}
	lasts, ok := Lasts(rd.Store, q.MultiLast, upTo)
	switch {
	case !ok:
		rd.Status(reply, tooMany)
		return
	case len(lasts) == 0:
		rd.Status(reply, noResults)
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
