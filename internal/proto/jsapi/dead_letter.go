package jsapi

import (
	"fmt"
	"slices"

	"dunlin/internal/proto/subject"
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
