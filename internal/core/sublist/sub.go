package sublist

import (
	"context"
	"sync/atomic"
	"time"

	"dunlin/internal/core/forward"
	"dunlin/internal/proto/wire"
)

// Sink receives the messages of a subscription.
type Sink interface {
	// Deliver delivers run, messages of one publisher in their order, to s. It does not block, and keeps no reference
	// to them. It returns how many it accepted. It refuses messages that cannot be delivered (the subscriber has left,
	// its own message without echo, denied), so that a queue group can try its next member. A sink that has to be
	// flushed registers itself with b.
	Deliver(run []wire.Msg, s *Sub, b *Batch) int
}

// PeerSink receives the messages that another server is interested in.
type PeerSink interface {
	Sink
	// DeliverQueues delivers one message to one member of each of queues, and to the plain subscriptions there. The
	// rules of Deliver apply; it returns false if the message was not accepted. It must not keep queues.
	DeliverQueues(m *wire.Msg, s *Sub, queues []string, b *Batch) bool
}

// GroupSink is the PeerSink of a server that can deliver to queue groups only.
type GroupSink interface {
	PeerSink
	// DeliverGroups is DeliverQueues without the plain subscriptions there. It also returns false if the server does
	// not support that.
	DeliverGroups(m *wire.Msg, s *Sub, queues []string, b *Batch) bool
}

// FarSink is the PeerSink of another cluster: if several clusters have members of a queue group, the nearest one gets a
// message.
type FarSink interface {
	PeerSink
	Distance() time.Duration
}

// Flusher is a sink with bytes waiting to be written.
type Flusher interface {
	Flush()
}

// Batch is a publisher's state for the messages of one read. It belongs to the publisher's goroutine.
type Batch struct {
	Origin Sink         // the publisher itself, if it can receive messages
	Kind   forward.Kind // of the publisher
	NoEcho bool         // Origin must not receive its own messages
	Link   Link         // on which the messages have arrived; nil if they were published on this server
	// Edge is the cluster of the leaf node that sent the messages, nil if they are from elsewhere: they must not be
	// sent to another server of that cluster.
	Edge []byte
	Now  int64 // when the batch began, in ns since 1970
	// Touched are the sinks that this publisher has to flush.
	Touched []Flusher
	// Slow is the sink that is furthest behind, by SlowBy bytes, for back-pressure; nil if none is.
	Slow   Slow
	SlowBy int64
	// Waits means that the publisher pauses for as long as a route's queue is over its limit. Others cannot.
	Waits bool
	// Refusal is set by a connection to another server that does not take a message although it has interest.
	Refusal Refusal

	// Via precedes the reply subject if a message is sent to other servers, so that the reply finds its way back. It is
	// valid for one message, and must not be kept.
	Via []byte

	// Renamed is scratch space for sinks that deliver under another subject.
	Renamed struct {
		Run      []wire.Msg
		Subjects []byte
	}
}

// Refusal is the reason why a connection has not taken a message.
type Refusal uint8

// The reasons.
const (
	NotRefused Refusal = iota
	QueueFull          // it may be taken later
	TooLarge           // it never will be
)

// Slow is a sink that is behind.
type Slow interface {
	// HoldBack makes a publisher wait for a moment because by of its bytes are queued at the sink. The wait is shorter
	// if brief is set, because others wait behind it. late reports that the queue is nearly full all the same.
	HoldBack(ctx context.Context, by int64, brief bool) (late bool)
}

// Behind records that by bytes are queued at s.
func (b *Batch) Behind(s Slow, by int64) {
	if by > b.SlowBy {
		b.Slow, b.SlowBy = s, by
	}
}

// HoldBack makes the publisher wait for the sink that is furthest behind. It is called when everything is written. The
// wait is limited, so a stopped consumer cannot stop its publisher, which may have other consumers.
func (b *Batch) HoldBack(ctx context.Context, brief bool) (late bool) {
	slow, by := b.Slow, b.SlowBy
	b.Slow, b.SlowBy = nil, 0
	return slow != nil && slow.HoldBack(ctx, by, brief)
}

// Sub is one subscription: 80 bytes and its key. Its identity never changes; Delivered and Max belong to its Sink.
type Sub struct {
	Sink Sink
	// key contains subject, queue name and sid: one allocation for three fields, and one pointer for the garbage
	// collector.
	key  string
	next atomic.Pointer[Sub] // of the same subject; read without a lock
	prev *Sub                // for the writer
	hash uint32              // of the subject
	// Filtered: some of the subjects it matches must not be delivered; the sink checks them.
	Filtered bool
	// Gone is set by the sink when the subscription has ended, so that an earlier match delivers nothing more.
	Gone     bool
	inTable  bool
	Kind     forward.Kind // of the sink
	queueEnd uint32       // key[subjectEnd:queueEnd] is the queue name
	subjEnd  uint32

	Delivered uint64
	// Max is the maximum number of messages, 0 = no limit. For a queue group of another server, it is the number of
	// members there.
	Max     uint32
	sidHash uint32 // for interest of another server, which has no sid, its Remote
}

// NewSub returns a subscription that is in no table yet. It copies the arguments.
func NewSub(sink Sink, subj, queue, sid []byte) *Sub {
	key := make([]byte, 0, len(subj)+len(queue)+len(sid))
	key = append(append(append(key, subj...), queue...), sid...)
	return &Sub{
		Sink: sink, key: bytesToString(key),
		subjEnd: uint32(len(subj)), queueEnd: uint32(len(subj) + len(queue)),
		sidHash: uint32(Hash(sid)),
	}
}

// NewPlain is NewSub without a queue and a sid.
func NewPlain(sink Sink, subj string) *Sub {
	n := uint32(len(subj))
	return &Sub{Sink: sink, key: subj, subjEnd: n, queueEnd: n, sidHash: uint32(Hash(nil))}
}

// NewReturn returns the subscription that leads replies to subj back. Its Sid tells sink how to address them.
func NewReturn(sink Sink, subj, address []byte) *Sub {
	s := NewSub(sink, subj, nil, address)
	s.Kind, s.sidHash = forward.Return, 0 // it belongs to no Remote
	return s
}

// NewStandIn returns a subscription to subj with the kind, queue group and weight of like, which is interest of another
// server. It belongs to no Remote.
func NewStandIn(sink Sink, subj []byte, like *Sub) *Sub {
	s := NewSub(sink, subj, []byte(like.Queue()), nil)
	s.Kind, s.Max, s.sidHash = like.Kind, like.Max, 0
	return s
}

// Subject is the subject that was subscribed to.
func (s *Sub) Subject() string { return s.key[:s.subjEnd] }

// Queue is the queue group's name, "" for a plain subscription.
func (s *Sub) Queue() string { return s.key[s.subjEnd:s.queueEnd] }

// Weight is the number of queue group members that it represents.
func (s *Sub) Weight() int {
	if s.Kind.Local() {
		return 1
	}
	return int(s.Max)
}

// Sid is the subscriber's id for it.
func (s *Sub) Sid() string { return s.key[s.queueEnd:] }

// IsQueue reports whether it is a member of a queue group.
func (s *Sub) IsQueue() bool { return s.queueEnd != s.subjEnd }

// literal indexes subscriptions by subject; each entry is the first in the chain of all subscriptions to that subject.
type literal Sub

func (l *literal) IndexHash() uint32 { return l.hash }
func (l *literal) IndexKey() string  { return (*Sub)(l).Subject() }

// chain adds s to the chain that starts with head (nil if it is empty), and returns the new head. Interest of other
// servers comes first, so the time to find it does not depend on how many clients here want the same subject.
func (s *Sub) chain(head *Sub) *Sub {
	var before *Sub
	if s.Kind.Local() {
		for at := head; at != nil && !at.Kind.Local(); at = at.next.Load() {
			before = at
		}
	}
	next := head
	if before != nil {
		next = before.next.Load()
	}
	s.prev = before
	s.next.Store(next)
	if next != nil {
		next.prev = s
	}
	if before == nil {
		return s
	}
	before.next.Store(s) // last: readers may be in the chain
	return head
}

// replace puts s in the place of old, and reports whether old is the head, which the caller then has to replace. A
// reader finds exactly one of the two at any time.
func (s *Sub) replace(old *Sub) (head bool) {
	next := old.next.Load()
	s.prev = old.prev
	s.next.Store(next)
	if next != nil {
		next.prev = s
	}
	s.inTable, old.inTable = true, false
	if s.prev == nil {
		return true
	}
	s.prev.next.Store(s)
	return false
}

// unlink removes s from the middle or the end of its chain. Its own next pointer stays, so that a reader at s can
// continue.
func (s *Sub) unlink() {
	next := s.next.Load()
	if s.prev != nil {
		s.prev.next.Store(next)
	}
	if next != nil {
		next.prev = s.prev
	}
}
