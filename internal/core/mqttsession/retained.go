package mqttsession

import (
	"math"
	"slices"
)

// Retained queues a client's replays. Only the first runs; the next starts when the client has acknowledged all of it.
type Retained struct {
	Replays []*Replay
	last    uint64 // the number of the latest replay or scan
}

// Replay sends retained messages to a new QoS 1 or 2 subscription, as fast as the client acknowledges them.
type Replay struct {
	Filter string `json:"filter"`
	UpTo   uint64 `json:"up_to"`          // the newest retained message when the client subscribed
	Seen   uint64 `json:"seen,omitempty"` // the newest message that was sent with QoS 0, which a reconnect must not repeat
	Cursor
	Number     uint64 `json:"-"` // identifies the responses to this replay's requests
	reading    bool   // a batch has been requested
	deferred   bool   // a message of the batch had to wait
	exhausted  bool   // everything has been read
	sent       bool   // at least one QoS 1 or 2 message was sent
	nextAtTick uint64 // Next at the previous tick
}

// Current returns the running replay, or nil.
func (r *Retained) Current() *Replay {
	if len(r.Replays) == 0 {
		return nil
	}
	return r.Replays[0]
}

// Enqueue adds replays; see Cursor.Connect for window and release. A waiting replay also serves later subscriptions to
// its filter, so a client cannot pile them up by subscribing repeatedly.
func (r *Retained) Enqueue(list []*Replay, window int, release func(id uint16)) {
	for _, p := range list {
		waiting := r.Replays[min(1, len(r.Replays)):]
		if i := slices.IndexFunc(waiting, func(old *Replay) bool { return old.Filter == p.Filter }); i >= 0 {
			waiting[i].UpTo = p.UpTo
			continue
		}
		r.last++
		p.Number, p.retained = r.last, true
		p.Connect(window, release)
		r.Replays = append(r.Replays, p)
	}
}

// Prune removes waiting replays whose filter is no longer subscribed, so a client cannot pile them up by changing its
// filters either. The running replay ends by itself.
func (r *Retained) Prune(subscribed func(filter string) bool) {
	if len(r.Replays) > 1 {
		waiting := slices.DeleteFunc(r.Replays[1:], func(p *Replay) bool { return !subscribed(p.Filter) })
		r.Replays = r.Replays[:1+len(waiting)]
	}
}

// Pop removes the running replay. If it returns true, the session must be stored, or a crash would repeat messages.
func (r *Retained) Pop() (changed bool) {
	changed, r.Replays = r.Replays[0].sent, r.Replays[1:]
	if len(r.Replays) == 0 {
		r.Replays = nil
	}
	return changed
}

// Finished reports whether everything has been read and acknowledged.
func (p *Replay) Finished() bool { return p.exhausted && len(p.Flights) == 0 }

// StartRead reports whether the caller must request a batch for a client that accepts free more messages.
func (p *Replay) StartRead(free int) bool {
	if free <= 0 || p.reading || p.exhausted {
		return false
	}
	p.reading, p.deferred = true, false
	return true
}

// AdmitRead reports whether a message of the batch may be offered. It may have been requested twice, or be too new.
func (p *Replay) AdmitRead(seq uint64) bool {
	if seq < p.next || p.deferred {
		return false
	}
	p.exhausted = p.exhausted || seq > p.UpTo
	return !p.exhausted
}

// Offer is Cursor.Offer for a message that AdmitRead has accepted. The client accepts free more messages, which may
// be fewer than when the batch was requested.
func (p *Replay) Offer(seq uint64, free int) Verdict {
	p.window = p.open + free
	verdict := p.Cursor.Offer(seq)
	p.deferred = verdict == Wait
	p.sent = p.sent || verdict == Send || verdict == Resend
	return verdict
}

// EndRead records the end of a batch. more means that further messages match the filter.
func (p *Replay) EndRead(more bool) {
	p.reading, p.exhausted = false, p.exhausted || !p.deferred && !more
	if p.exhausted {
		p.dropMissing(math.MaxUint64)
	}
}

// Tick reports whether to repeat a request: it has made no progress since the previous tick, or poll forces it.
func (p *Replay) Tick(poll bool) bool {
	if p.reading && (poll || p.nextAtTick == p.next) {
		p.reading = false
		return true
	}
	p.nextAtTick = p.next
	return false
}

// Scan sends retained messages to a new QoS 0 subscription. Nothing is acknowledged, so scans need no queue.
type Scan struct {
	Number uint64 // identifies the responses to this scan's requests
	Next   uint64 // the first sequence that may still be sent; 0 if the scan is not running
	Mark   uint64 // if Next still has this value at a tick, the scan has stalled
}

// NewScan starts a scan.
func (r *Retained) NewScan() Scan {
	r.last++
	return Scan{Number: r.last, Next: 1}
}

// AdmitRead reports whether to send a message of the batch, which may have been requested twice.
func (s *Scan) AdmitRead(seq uint64) bool {
	if s.Next == 0 || seq < s.Next {
		return false
	}
	s.Next = seq + 1
	return true
}

// EndRead records that a batch ended at last, and reports whether to request another.
func (s *Scan) EndRead(last uint64, more bool) bool {
	if !more {
		s.Next = 0
	} else if last+1 >= s.Next { // otherwise the batch was requested twice
		s.Next = last + 1
	}
	return s.Next == last+1
}
