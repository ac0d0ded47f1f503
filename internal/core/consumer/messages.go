package consumer

import (
	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
)

// Meta describes a message without its content.
type Meta = stream.Meta

// Messages are the messages of the stream, which engine/store keeps. No filter, or an empty one, matches all.
type Messages interface {
	// Next is the first message at or after seq that matches a filter.
	Next(filters []string, seq uint64) (m Meta, ok bool)
	// At is the message with a sequence, if it exists.
	At(seq uint64) (m Meta, ok bool)
	// Pending counts the messages at or after seq that match a filter, each once.
	Pending(filters []string, seq uint64) uint64
	First() uint64 // one more than Last if there are none
	Last() uint64
	// Removals increases whenever a message other than the first one is removed.
	Removals() uint64
	// Removed counts the removed messages between two sequences that match a filter, since Removals had the value
	// since; ok is false if that is no longer known.
	Removed(filters []string, since, from, to uint64) (n uint64, ok bool)
	// Left calls visit for each message removed since then; ok is false if that is no longer known.
	Left(since uint64, visit func(seq uint64)) (ok bool)
	// Lasts calls visit for the last message of each subject that matches a filter, in no particular order.
	Lasts(filters []string, visit func(subject uint32, seq uint64))
	// Newest is the current last message of a subject.
	Newest(subject uint32) (m Meta, ok bool)
}

// Outlet carries out decisions. It is called while [Dispatch] works, and must not call it back.
type Outlet interface {
	// Deliver sends the message seq to a subject, with d in its reply subject and pin, unless "", in the header
	// Nats-Pin-Id. It returns false if nobody subscribes to the subject: then the message counts as not delivered.
	// If it has called Dispatch.Postpone, false means that the subscriber is still there, but has no room now.
	Deliver(to string, seq uint64, d jsapi.Delivery, pin string) bool
	// MayDeliver is called at most once in a Run, and only if there is a message to send. If it returns false, the Run
	// ends early, and the Outlet has to arrange for another one.
	MayDeliver() bool
	// HeaderSize is the size of the header with which a message is delivered without its body.
	HeaderSize(seq uint64) int
	Status(to string, s Status)
	// Listens reports whether a client subscribes to a subject.
	Listens(to string) bool
	Note(e Event)
	// NewID returns a new unique text that is a valid subject token.
	NewID() string
}

// EventKind is the kind of an event that the server publishes.
type EventKind uint8

const (
	Acked      EventKind = iota // one of the acknowledgements that are measured: Delay since its delivery
	Refused                     // a negative acknowledgement
	Terminated                  // by a client, with Text as its reason
	Exhausted                   // delivered as often as allowed, but not acknowledged
	DeadLetter                  // to be published, with Text as the reason: see Dispatch.AnswerDeadLetter
	Pinned                      // Text is the id of the client's pin
	Unpinned                    // Text is the reason
	Inactive                    // the consumer was unused for too long: delete it
	Resumed                     // a pause has run out
)

type Event struct {
	Kind EventKind
	jsapi.Delivery
	Delay int64
	Text  string
}
