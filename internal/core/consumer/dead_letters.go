package consumer

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// When a message will not be delivered to any client again, a consumer with dead letters publishes it as one first. It
// stays in flight until the letter is stored: after a crash before that, it is delivered and published again.
const (
	deadLetterRetry = 5 * time.Second
	deadLetterTries = 3 // after that many attempts without any answer, assume that no stream stores the dead letter
)

// publishDeadLetter publishes a message after its last delivery. It returns false if there is nothing more to publish.
func (d *Dispatch) publishDeadLetter(now int64, e *entry, reason string, out Outlet) bool {
	if d.config.DeadLetter(d.stream) == "" || e.letters == deadLetterTries {
		return false
	}
	e.letters++
	e.stage, e.due, e.terminated = burying, jsapi.Later(now, deadLetterRetry), reason == jsapi.DeadTerminated
	d.flight.watch(e.due)
	out.Note(Event{Kind: DeadLetter, Delivery: jsapi.Delivery{StreamSeq: e.seq, Count: uint64(e.count)}, Text: reason})
	return true
}

// AnswerDeadLetter reports that there is a stream for the dead letter of a message, and whether that has stored it. If
// not, the attempt does not count.
func (d *Dispatch) AnswerDeadLetter(seq uint64, stored bool) {
	switch e := d.flight.find(seq); {
	case e == nil || e.stage != burying:
	case stored:
		d.end(e)
	default:
		e.letters = 0
	}
}

// end settles a message whose dead letter is stored or not wanted.
func (d *Dispatch) end(e *entry) {
	if e.terminated {
		d.settle(e)
	} else {
		d.giveUp(e)
	}
}

// retryDeadLetter publishes a dead letter again that was never confirmed.
func (d *Dispatch) retryDeadLetter(now int64, e *entry, out Outlet) {
	reason := jsapi.DeadExhausted
	if e.terminated {
		reason = jsapi.DeadTerminated
	}
	if !d.publishDeadLetter(now, e, reason, out) {
		d.end(e)
	}
}

// Unprocessed reports whether the consumer has yet to deliver a message, or to receive its acknowledgement. count is
// how often it was delivered.
func (d *Dispatch) Unprocessed(m Messages, seq uint64) (count uint64, ok bool) {
	if seq <= d.delivered.Stream {
		e := d.flight.find(seq)
		if e == nil || e.stage == burying {
			return 0, false
		}
		return uint64(e.count), true
	}
	found, _ := m.Next(d.filters, seq)
	return 0, found.Seq == seq && !d.skip.has(seq)
}
