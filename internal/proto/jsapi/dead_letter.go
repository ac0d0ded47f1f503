package jsapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// MetaDeadLetter is a metadata field of a consumer, or of a stream for all its consumers. It names the subject to which
// messages are published that no client has processed.
const MetaDeadLetter = "dunlin.dead_letter"

// Headers of a dead letter, in addition to those of the message.
const (
	HdrDeadReason     = "Dunlin-Dead-Reason"
	HdrDeadSubject    = "Dunlin-Dead-Subject"
	HdrDeadStream     = "Dunlin-Dead-Stream"
	HdrDeadConsumer   = "Dunlin-Dead-Consumer"
	HdrDeadSequence   = "Dunlin-Dead-Sequence"
	HdrDeadDeliveries = "Dunlin-Dead-Deliveries"
)

// DeadLetterInbox begins the reply subjects of dead letters.
const DeadLetterInbox = "_INBOX.dead-letter."

// Reasons of dead letters.
const (
	DeadExhausted  = "max_deliver"
	DeadTerminated = "terminated"
	DeadExpired    = "expired"
)

// DeadLetter describes a message that no client has processed.
type DeadLetter struct {
	Reason, Subject, Stream, Consumer string
	Seq, Deliveries                   uint64
	Time                              int64 // when the message was stored, in ns since 1970
}

// Header returns the header of the letter for a message that has the given one.
func (l *DeadLetter) Header(of []byte) []byte {
	header := []byte("NATS/1.0\r\n")
	field := func(name string, value any) { header = fmt.Appendf(header, "%s: %v\r\n", name, value) }
	for name, value := range wire.Fields(of) {
		if !strings.HasPrefix(name, "Nats-") && !strings.HasPrefix(name, "Dunlin-Dead-") { // these headers would affect the receiving stream
			field(name, value)
		}
	}
	// A retry is a duplicate. The time tells it from a message of an earlier stream with the same name.
	field(HdrMsgID, fmt.Sprintf("dead.%s.%s.%d.%d", l.Stream, l.Consumer, l.Seq, l.Time))
	field(HdrDeadReason, l.Reason)
	field(HdrDeadSubject, string(subject.Escape([]byte(l.Subject))))
	field(HdrDeadStream, l.Stream)
	field(HdrDeadConsumer, l.Consumer)
	field(HdrDeadSequence, l.Seq)
	field(HdrDeadDeliveries, l.Deliveries)
	return append(header, "\r\n"...)
}

// ParseDeadLetterAck reads a stream's answer to a dead letter, whose reply subject ends with the sequence of the message
// and the name of the consumer. It returns false for any other message.
func ParseDeadLetterAck(subj string, payload []byte) (consumer string, seq uint64, refusal *Error, ok bool) {
	tokens, ack := strings.Split(subj, "."), PubAckResponse{PubAck: new(PubAck)}
	if len(tokens) < 2 || json.Unmarshal(payload, &ack) != nil || ack.Stream == "" {
		return "", 0, nil, false
	}
	seq, err := strconv.ParseUint(tokens[len(tokens)-2], 10, 64)
	return tokens[len(tokens)-1], seq, ack.Error, err == nil
}

// DeadLetter returns the subject for the dead letters of a consumer, or "" if there is none.
func (c *ConsumerConfig) DeadLetter(of *StreamConfig) string {
	if to, ok := c.Metadata[MetaDeadLetter]; ok || c.AckPolicy != AckExplicit {
		return to
	}
	return of.Metadata[MetaDeadLetter]
}

func deadLetter(c *ConsumerConfig, scope *ConsumerScope) *Error {
	to := c.Metadata[MetaDeadLetter]
	err := deadLetterSubject(to)
	if err == nil && to != "" && c.AckPolicy != AckExplicit {
		err = fmt.Errorf("%s needs explicit acknowledgements", MetaDeadLetter)
	}
	if to = c.DeadLetter(scope.Stream); err == nil && to != "" && reads(c, scope.Stream, to) {
		err = fmt.Errorf("%s is %q, which the consumer itself reads", MetaDeadLetter, to)
	}
	if err != nil {
		return ErrConsumerCreate.With(err)
	}
	return nil
}

// reads reports whether a consumer receives messages published to a subject.
func reads(c *ConsumerConfig, of *StreamConfig, to string) bool {
	matches := func(filter string) bool { return filter == "" || subject.Matches(to, filter) }
	filters := c.Filters()
	return slices.ContainsFunc(of.Subjects, matches) && (len(filters) == 0 || slices.ContainsFunc(filters, matches))
}

func streamDeadLetter(c *StreamConfig, _ *StreamScope) *Error {
	if err := deadLetterSubject(c.Metadata[MetaDeadLetter]); err != nil {
		return invalid("%v", err)
	}
	return nil
}

func deadLetterSubject(to string) error {
	if to != "" && !subject.ValidLiteral(to) {
		return fmt.Errorf("%s is %q, which is not a subject to publish to", MetaDeadLetter, to)
	}
	return nil
}
