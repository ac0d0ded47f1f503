package wire

import (
	"strconv"

	"dunlin/internal/proto/subject"
)

// Msg is a published message that can be written to any number of subscribers. It does not own the memory of its
// fields, which are valid until the delivery returns.
type Msg struct {
	Subject []byte
	Reply   []byte // nil if there is none
	// Tail is everything after the sid in MSG or HMSG: "[reply ]size\r\n", header and payload, "\r\n". If the client's
	// line has the usual spacing, these bytes are already contiguous and nothing has to be formatted.
	Tail   []byte
	Body   []byte // header and payload
	Header int    // size of the header block within Body; 0 = none, MSG
	// Copied: parts of it are in memory that the next message will reuse, so the two cannot be delivered together.
	Copied bool
	// Again: in a run, it has the same subject as the previous message.
	Again bool
}

const (
	verbMsg  = "MSG "
	verbHMsg = "HMSG "
	crlf     = "\r\n"
)

// Size returns the number of bytes that Append adds for a sid of length n.
func (m *Msg) Size(n int) int {
	size := len(verbMsg) + len(m.Subject) + n + len(m.Tail) + 2
	if m.Header > 0 {
		size++
	}
	return size
}

// Append appends m for the subscription sid.
func (m *Msg) Append(dst []byte, sid string) []byte {
	if m.Header > 0 {
		dst = append(dst, verbHMsg...)
	} else {
		dst = append(dst, verbMsg...)
	}
	dst = append(dst, m.Subject...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	dst = append(dst, ' ')
	return append(dst, m.Tail...)
}

// SizeRun returns the number of bytes that AppendRun adds for a sid of length n, and how many of them are headers and
// payloads.
func SizeRun(run []Msg, n int) (size, body int) {
	for i := range run {
		size += run[i].Size(n)
		body += len(run[i].Body)
	}
	return size, body
}

// AppendRun is Append for all messages of a run. For messages with the same subject, the start of the line is formatted
// only once.
func AppendRun(dst []byte, run []Msg, sid string) []byte {
	from, to, header := 0, 0, false
	for i := range run {
		m := &run[i]
		if m.Again && to > 0 && header == (m.Header > 0) {
			dst = append(append(dst, dst[from:to]...), m.Tail...)
			continue
		}
		from, header = len(dst), m.Header > 0
		dst = m.Append(dst, sid)
		to = len(dst) - len(m.Tail)
	}
	return dst
}

// AppendPlain appends m without its header, for a client that does not support headers.
func (m *Msg) AppendPlain(dst []byte, sid string) []byte {
	dst = append(dst, verbMsg...)
	dst = append(dst, m.Subject...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	dst = append(dst, ' ')
	body := m.Body[m.Header:]
	dst = AppendTail(dst, m.Reply, -1, len(body))
	dst = append(dst, body...)
	return append(dst, crlf...)
}

// AppendTail appends "[reply ][header ]total\r\n". A negative header is omitted.
func AppendTail(dst, reply []byte, header, total int) []byte {
	if len(reply) > 0 {
		dst = append(dst, reply...)
		dst = append(dst, ' ')
	}
	if header >= 0 {
		dst = strconv.AppendInt(dst, int64(header), 10)
		dst = append(dst, ' ')
	}
	dst = strconv.AppendInt(dst, int64(total), 10)
	return append(dst, crlf...)
}

// Compose fills m from separate parts. It writes the tail to the start of dst and returns the extended slice.
//
// Every message that a server makes itself passes through here, with subjects from stored messages, headers and
// transforms. So subj is escaped if it would break the line.
func (m *Msg) Compose(dst, subj, reply, header, payload []byte) []byte {
	return m.ComposeBehind(dst[:0], subj, reply, header, payload)
}

// ComposeBehind is Compose, but keeps the content of dst, so that earlier messages there can be delivered together with
// this one.
func (m *Msg) ComposeBehind(dst, subj, reply, header, payload []byte) []byte {
	from, h := len(dst), -1
	if len(header) > 0 {
		h = len(header)
	}
	dst = AppendTail(dst, reply, h, len(header)+len(payload))
	at := len(dst)
	dst = append(append(dst, header...), payload...)
	end := len(dst)
	dst = append(dst, crlf...)
	*m = Msg{Subject: subject.Escape(subj), Reply: reply, Tail: dst[from:], Body: dst[at:end], Header: len(header)}
	return dst
}

// AppendNoResponders appends the status message that tells a requester that nobody is subscribed to subj.
func AppendNoResponders(dst, reply []byte, sid string, subj []byte) []byte {
	const status, field = "NATS/1.0 503\r\n", "Nats-Subject: "
	size := len(status) + len(field) + len(subj) + 2*len(crlf)
	dst = append(dst, verbHMsg...)
	dst = append(dst, reply...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	dst = append(dst, ' ')
	dst = AppendTail(dst, nil, size, size)
	dst = append(dst, status...)
	dst = append(dst, field...)
	dst = append(dst, subj...)
	dst = append(dst, crlf...)
	dst = append(dst, crlf...)
	return append(dst, crlf...)
}

// AppendErr appends -ERR 'text'.
func AppendErr(dst []byte, text string) []byte {
	dst = append(dst, "-ERR '"...)
	dst = append(dst, text...)
	return append(dst, "'\r\n"...)
}
