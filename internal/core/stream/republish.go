package stream

import (
	"strconv"
	"time"

	"dunlin/internal/core/mapping"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Republish is a stored message that is also published to another subject.
type Republish struct {
	To          []byte // empty if it would not be a subject: empty, or longer than subject.LenMax
	Message     Message
	Last        uint64 // the previous sequence on its subject, 0 if none
	HeadersOnly bool
}

// AppendHeader appends the header to publish, which adds to that of the message where it is stored.
func (r *Republish) AppendHeader(dst []byte, stream string) []byte {
	m := &r.Message
	dst = append(append(wire.OpenHeader(dst, m.Header, nil), jsapi.HdrStream+": "...), stream...)
	dst = append(append(dst, "\r\n"+jsapi.HdrSubject+": "...), subject.Escape(m.Subject)...)
	dst = strconv.AppendUint(append(dst, "\r\n"+jsapi.HdrSeq+": "...), m.Seq, 10)
	dst = time.Unix(0, m.Time).UTC().AppendFormat(append(dst, "\r\n"+jsapi.HdrTimeStamp+": "...), time.RFC3339Nano)
	dst = strconv.AppendUint(append(dst, "\r\n"+jsapi.HdrLastSeq+": "...), r.Last, 10)
	if r.HeadersOnly {
		dst = strconv.AppendInt(append(dst, "\r\n"+jsapi.HdrMsgSize+": "...), int64(len(m.Body)), 10)
	}
	return append(dst, "\r\n\r\n"...)
}

// Body is the payload to publish.
func (r *Republish) Body() []byte {
	if r.HeadersOnly {
		return nil
	}
	return r.Message.Body
}

// republishing is the stored messages of one command, before any transform. Transforms can make a subject a thousand
// times longer, so their results exist for only one message at a time.
type republishing struct {
	list       []storedMessage
	subjects   []byte // of list
	stored, to []byte // of the current message
}

func (p *republishing) reset() { p.list, p.subjects = p.list[:0], p.subjects[:0] }

// storedMessage has the settings under which a message was stored: the same command may go on to change them.
type storedMessage struct {
	Message
	last        uint64
	rename      *mapping.Transform // nil if Subject is the stored one
	rnd         uint64             // for rename
	republish   *mapping.Transform
	headersOnly bool
}

// renaming is the last use of the stream's transform.
type renaming struct {
	from, to []byte
	rnd      uint64
}

// made reports whether subj is the memory of the result.
func (r *renaming) made(subj []byte) bool {
	return len(subj) > 0 && len(subj) == len(r.to) && &subj[0] == &r.to[0]
}

// addRepublish passes a stored message to the caller, which publishes it. The subject is copied, since it may be in a
// buffer of the store.
func (m *Machine) addRepublish(msg Message, last uint64) {
	p := &m.out.republishing
	s := storedMessage{Message: msg, last: last, republish: m.republish, headersOnly: m.config.Republish.HeadersOnly}
	if r := &m.renaming; r.made(msg.Subject) {
		s.Subject, s.rename, s.rnd = r.from, m.transform, r.rnd
	}
	from := len(p.subjects)
	p.subjects = append(p.subjects, s.Subject...)
	s.Subject = p.subjects[from:]
	p.list = append(p.list, s)
}

// Republished yields the messages to publish again. The subjects of each are valid until the next one.
func (o *Outcome) Republished(yield func(Republish) bool) {
	p := &o.republishing
	for i := range p.list {
		s := &p.list[i]
		r := Republish{Message: s.Message, Last: s.last, HeadersOnly: s.headersOnly}
		if s.rename != nil {
			p.stored, _ = s.rename.Apply(p.stored[:0], s.Subject, s.rnd) // it has matched before
			r.Message.Subject = p.stored
		}
		var matches bool
		if p.to, matches = s.republish.Apply(p.to[:0], r.Message.Subject, s.Seq); !matches {
			continue
		}
		if len(p.to) <= subject.LenMax {
			r.To = p.to
		}
		if !yield(r) {
			return
		}
	}
}
