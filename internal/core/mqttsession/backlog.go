package mqttsession

import "math"

// Backlog decides when a client's messages have to be read from the log. Normally they are sent live, as they are
// stored. Once one has to wait for an acknowledgement, the client is behind, and reads the log until it reaches the end.
type Backlog struct {
	Cursor
	Behind     bool   // the log may have messages that have not been requested
	Blocked    bool   // reading is useless until the client acknowledges something
	reading    bool   // a batch has been requested
	deferred   bool   // a message of the batch had to wait, so the rest of the batch must wait too
	newestLive uint64 // the newest live message that was ignored since the batch was requested
	nextAtTick uint64 // Next at the previous tick
}

// AdmitLive reports whether a live message may be offered. If not, it is read from the log in its turn.
func (b *Backlog) AdmitLive(seq uint64) bool {
	if b.reading || b.Behind {
		b.newestLive = max(b.newestLive, seq)
		return false
	}
	return true
}

// AdmitRead reports whether the next message of the batch may be offered.
func (b *Backlog) AdmitRead() bool { return !b.deferred }

// Offer is Cursor.Offer for a client that accepts free more messages.
func (b *Backlog) Offer(seq uint64, free int) Verdict {
	b.window = b.open + free
	verdict := b.Cursor.Offer(seq)
	if verdict == Wait {
		b.Behind, b.Blocked, b.deferred = true, true, true
	}
	return verdict
}

// StartRead reports whether the caller must request a batch, starting at Next.
func (b *Backlog) StartRead() bool {
	if b.reading || b.Blocked || !b.Behind {
		return false
	}
	b.reading, b.Behind, b.deferred, b.newestLive = true, false, false, 0
	return true
}

// EndRead records the end of a batch. more means that the log has further messages for the client.
func (b *Backlog) EndRead(more bool) {
	b.reading = false
	b.Behind = b.Behind || more || b.newestLive >= b.next // a live message below next was part of the batch
	if !b.Behind {
		b.dropMissing(math.MaxUint64)
	}
}

// Tick reports whether to read again: a batch has made no progress since the previous tick, or poll forces it.
func (b *Backlog) Tick(poll bool) bool {
	retry := poll || b.reading && b.nextAtTick == b.next
	if retry {
		b.Behind, b.reading = true, false
	}
	b.nextAtTick = b.next
	return retry
}

// FirstNeeded returns the first sequence that the log must keep for the client, or 0 if it needs none.
func (b *Backlog) FirstNeeded() uint64 {
	if b.Behind || b.reading || len(b.Flights) > 0 {
		return b.Floor + 1
	}
	return 0
}

// Earliest returns the lower of two sequences, where 0 means none.
func Earliest(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
