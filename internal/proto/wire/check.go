package wire

import "dunlin/internal/proto/subject"

// The errors of Check, in addition to ErrMaxPayload.
var (
	ErrSubject = &Error{Text: TextInvalidPubSubject, Detail: "the subject is empty, longer than 16 KiB, or contains a space or line break"}
	ErrReply   = &Error{Text: TextInvalidPubSubject, Detail: "the reply subject is longer than 16 KiB, or contains a space or line break"}
)

// Check returns why a message that did not come through a Parser may not enter the server, or nil. It accepts what a
// Parser accepts. reply may be empty, size counts header and payload, and a negative maxPayload means no limit.
//
// A header block may contain any bytes, as in nats-server: its size delimits it, and code that adds to one starts with
// OpenHeader.
func Check(subj, reply []byte, size, maxPayload int) error {
	switch {
	case !subject.Fits(subj):
		return ErrSubject
	case len(reply) > 0 && !subject.Fits(reply):
		return ErrReply
	case maxPayload >= 0 && size > maxPayload:
		return ErrMaxPayload
	}
	return nil
}

// ValidField reports whether "name: value" is exactly one field of a header block: the name is printable ASCII without
// a space or colon, and the value has no line break.
func ValidField[N, V subject.Text](name N, value V) bool {
	for i := 0; i < len(name); i++ {
		if c := name[i]; c <= ' ' || c > '~' || c == ':' {
			return false
		}
	}
	for i := 0; i < len(value); i++ {
		if c := value[i]; c == '\r' || c == '\n' {
			return false
		}
	}
	return len(name) > 0
}
