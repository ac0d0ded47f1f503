package mqttsession

import "dunlin/internal/proto/mqttwire"

const (
	pendingMax   = 0xffff  // acknowledgements that a client can wait for: one for each packet ID
	stuckTicks   = 4       // ticks without any acknowledgement before a waiting client counts as stuck
	heldBytesMax = 1 << 20 // unreleased payloads in memory; further messages are read back from the stream
)

// AckQueue holds the acknowledgements owed to a publisher. They go out in order, each once its message is stored.
type AckQueue struct {
	pending  []Ack
	progress bool  // an acknowledgement went out since the previous tick
	ticks    int32 // since the last progress
}

// Ack is a PUBACK, PUBREC or PUBCOMP.
type Ack struct {
	Packet mqttwire.Type
	ID     uint16
	Code   byte
	stores int // responses from streams that are still missing
}

// Expect adds an acknowledgement that waits for a number of stores. It returns false if too many are waiting.
func (q *AckQueue) Expect(packet mqttwire.Type, id uint16, stores int) bool {
	q.pending = append(q.pending, Ack{Packet: packet, ID: id, stores: stores})
	return len(q.pending) <= pendingMax
}

// Resolve records the result of one store. The acknowledgement gets the worst code of its stores.
func (q *AckQueue) Resolve(packet mqttwire.Type, id uint16, code byte) {
	for i := range q.pending {
		if a := &q.pending[i]; a.ID == id && a.Packet == packet && a.stores > 0 {
			a.stores--
			a.Code = max(a.Code, code)
			return
		}
	}
}

// Pop removes and returns the first acknowledgement if it is ready to be sent.
func (q *AckQueue) Pop() (a Ack, ok bool) {
	if len(q.pending) == 0 || q.pending[0].stores > 0 {
		return a, false
	}
	a, q.pending, q.progress = q.pending[0], q.pending[1:], true
	if len(q.pending) == 0 {
		q.pending = nil
	}
	return a, true
}

// Tick reports whether the client has waited too long. After newLeader it waits only one more tick, because a response
// that has not arrived by then was lost with the old leader.
func (q *AckQueue) Tick(newLeader bool) (stuck bool) {
	if len(q.pending) == 0 || q.progress {
		q.ticks, q.progress = 0, false
	}
	q.ticks++
	stuck = q.ticks > stuckTicks
	if newLeader && len(q.pending) > 0 {
		q.ticks = stuckTicks
	}
	return stuck
}

// Unreleased caches the QoS 2 messages that a client has published, from PUBLISH until PUBCOMP.
type Unreleased struct {
	byID  map[uint16]*Held
	bytes int
}

// Held is a QoS 2 message that waits for PUBREL.
type Held struct {
	Message mqttwire.Message
	Seq     uint64 // in the stream of sessions; 0 until the message is stored there
	Done    bool   // the exchange is complete, and Message has only its ID
}

// Get returns the message with a packet ID, or nil.
func (u *Unreleased) Get(id uint16) *Held { return u.byID[id] }

// Full reports whether new messages should be kept only in the stream.
func (u *Unreleased) Full() bool { return u.bytes > heldBytesMax }

// Empty reports whether no message is cached.
func (u *Unreleased) Empty() bool { return len(u.byID) == 0 }

// Add caches a message, replacing any other with its packet ID.
func (u *Unreleased) Add(h *Held) {
	if u.byID == nil {
		u.byID = make(map[uint16]*Held)
	}
	u.Remove(h.Message.ID)
	u.byID[h.Message.ID] = h
	u.bytes += len(h.Message.Payload)
}

// Remove removes and returns the message with a packet ID, or nil.
func (u *Unreleased) Remove(id uint16) *Held {
	h := u.byID[id]
	if h != nil {
		delete(u.byID, id)
		u.bytes -= len(h.Message.Payload)
	}
	return h
}

// Stored reports whether h exists and is in the stream.
func (h *Held) Stored() bool { return h != nil && h.Seq > 0 }
