package archive

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"strings"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"

	"github.com/klauspost/compress/s2"
)

// The current format begins with entryMagic. It is followed by entries, the last of which contains only zeros:
//
//	length of the name     uvarint
//	time, ns since 1970    varint
//	sequence               uvarint, 0 if it is not a message
//	length of the header   uvarint
//	length of the payload  uvarint
//	name, header, payload
//
// The first entry is the state, as JSON. It is followed by the consumers, as JSON, and the messages by sequence, whose
// names are their subjects.
const (
	entryMagic     = "NATSARC1"
	stateEntry     = "state.json"
	consumerPrefix = "consumers/"
	nameMax        = 1 << 16
	headerMax      = 1 << 24
)

type entry struct {
	name, header, payload int
	time                  int64
	seq                   uint64
}

func (r *reader) readEntries(h Handler) error {
	if _, err := r.Discard(len(entryMagic)); err != nil {
		return cut(err)
	}
	last := uint64(0)
	for {
		e, err := r.entry()
		switch {
		case err != nil || e == (entry{}):
			return err
		case e.seq == 0:
			err = r.readDescription(h, e)
		case e.seq > last:
			last = e.seq
			err = r.readMessage(h, e)
		default:
			err = damaged("message %d follows message %d", e.seq, last)
		}
		if err != nil {
			return err
		}
	}
}

func (r *reader) readMessage(h Handler, e entry) error {
	if err := r.budget.checkMessage(e.seq, uint64(e.header+e.payload)); err != nil {
		return err
	}
	if err := r.fill(e.name + e.header + e.payload); err != nil {
		return err
	}
	body := e.name + e.header
	return h.Message(&stream.Message{Seq: e.seq, Time: e.time, Subject: r.buf[:e.name:e.name], Header: r.buf[e.name:body:body], Body: r.buf[body:]})
}

// readDescription reads the state or a consumer.
func (r *reader) readDescription(h Handler, e entry) error {
	if err := r.fill(e.name); err != nil {
		return err
	}
	name := string(r.buf)
	consumer, isConsumer := strings.CutPrefix(name, consumerPrefix)
	switch {
	case e.header > 0 || !isConsumer && name != stateEntry:
		return damaged("it has an unknown entry %.64q", name)
	case isConsumer:
		text, err := r.consumerText(int64(e.payload), costOfJSON)
		if err != nil {
			return err
		}
		c, err := parseConsumer(consumer, text)
		if err != nil {
			return err
		}
		return h.Consumer(c)
	case r.sawState:
		return damaged("it has a second state")
	case e.payload > stateMax:
		return damaged("its state has %d bytes", e.payload)
	}
	r.sawState = true
	if err := r.fill(e.payload); err != nil {
		return err
	}
	var s jsapi.StreamState
	if err := json.Unmarshal(r.buf, &s); err != nil {
		return err
	}
	return h.State(&s)
}

func (r *reader) entry() (e entry, err error) {
	numbers := [5]uint64{}
	for i := range numbers {
		if numbers[i], err = binary.ReadUvarint(r); err != nil {
			return e, cut(err)
		}
	}
	if numbers[0] > nameMax || numbers[3] > headerMax || numbers[4] > bodyMax {
		return e, damaged("an entry has %d bytes", numbers[0]+numbers[3]+numbers[4])
	}
	at := int64(numbers[1]>>1) ^ -int64(numbers[1]&1)
	return entry{name: int(numbers[0]), time: at, seq: numbers[2], header: int(numbers[3]), payload: int(numbers[4])}, nil
}

// Writer writes an archive in the current format: first the state, then all consumers, then the messages.
type Writer struct {
	to  *s2.Writer
	now int64
}

// NewWriter begins an archive.
func NewWriter(to io.Writer, now time.Time) *Writer {
	w := &Writer{to: s2.NewWriter(to, s2.WriterConcurrency(1)), now: now.UnixNano()}
	_, _ = w.to.Write([]byte(entryMagic)) // later calls return the error, too
	return w
}

func appendEntry(dst []byte, at int64, seq uint64, name, header, payload []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(name)))
	dst = binary.AppendVarint(dst, at)
	dst = binary.AppendUvarint(dst, seq)
	dst = binary.AppendUvarint(dst, uint64(len(header)))
	dst = binary.AppendUvarint(dst, uint64(len(payload)))
	return append(append(append(dst, name...), header...), payload...)
}

func (w *Writer) json(name string, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = w.to.Write(appendEntry(nil, w.now, 0, []byte(name), nil, text))
	}
	return err
}

// State writes the state of the stream.
func (w *Writer) State(s *jsapi.StreamState) error { return w.json(stateEntry, s) }

// Consumer writes one consumer of the stream.
func (w *Writer) Consumer(c *Consumer) error { return w.json(consumerPrefix+c.Name, savedOf(c)) }

// AppendMessage appends a message in the format of archives, for [Writer.Messages].
func AppendMessage(dst []byte, m *stream.Message) []byte {
	return appendEntry(dst, m.Time, m.Seq, m.Subject, m.Header, m.Body)
}

// Messages writes messages that AppendMessage has encoded.
func (w *Writer) Messages(entries []byte) error {
	_, err := w.to.Write(entries)
	return err
}

// Close ends the archive.
func (w *Writer) Close() error {
	if _, err := w.to.Write(make([]byte, 5)); err != nil {
		return err
	}
	return w.to.Close()
}
