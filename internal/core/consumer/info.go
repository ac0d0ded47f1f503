package consumer

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// Why explains why a consumer is not delivering anything, "" if nothing prevents it.
func (d *Dispatch) Why(now int64, m Messages) string {
	waits := d.again.len() > 0 || d.pending(m) > 0
	switch {
	case now < d.pausedUntil:
		return "the consumer is paused"
	case d.push != nil && !d.push.bound:
		return "nobody listens on the deliver subject"
	case d.push != nil && d.push.stalled():
		return "the client has not answered flow control"
	case waits && d.again.len() == 0 && d.full():
		return "too many messages are not acknowledged"
	case !waits && d.flight.parked > 0:
		return "the messages that are left wait for others with the same key"
	case !waits:
		return "every message that matches was delivered"
	case d.push == nil && d.waiting.len() == 0:
		return "no client asks for messages"
	}
	return ""
}

// Info fills in what the consumer knows about itself.
func (d *Dispatch) Info(now int64, m Messages, info *jsapi.ConsumerInfo) {
	Describe(d, now, m, info)
	info.NumPending, info.IdleReason = d.pending(m)+uint64(d.flight.parked), d.Why(now, m)
}

// Describe is Info without the parts for which the messages that are left have to be counted.
func Describe(d *Dispatch, now int64, m Messages, info *jsapi.ConsumerInfo) {
	floor := d.floor()
	info.Config = d.config
	info.Delivered = jsapi.SequenceInfo{Consumer: d.delivered.Consumer, Stream: d.delivered.Stream, Last: when(d.deliveredAt)}
	info.AckFloor = jsapi.SequenceInfo{Consumer: floor.Consumer, Stream: floor.Stream, Last: when(d.ackedAt)}
	info.NumAckPending, info.NumRedelivered = d.flight.live-d.flight.parked, d.countDead(m)
	for i := range d.flight.entries.len() {
		if e := d.flight.entries.at(i); e.stage != settled && e.count > 1 {
			info.NumRedelivered++
		}
	}
	info.OldestUnacked = d.oldest(m)
	info.NumWaiting = d.waiting.len()
	info.PushBound = d.push != nil && d.push.bound
	if now < d.pausedUntil {
		info.Paused, info.PauseRemaining = true, time.Duration(d.pausedUntil-now)
	}
	if groups := d.config.PriorityGroups; len(groups) > 0 {
		state := jsapi.PriorityGroupState{Group: groups[0]}
		if d.pin != nil && d.pin.id != "" {
			state.PinnedClientID, state.PinnedTime = d.pin.id, time.Unix(0, d.pin.since).UTC()
		}
		info.PriorityGroups = []jsapi.PriorityGroupState{state}
	}
}

// oldest is when the oldest message that clients have received but not acknowledged was stored; nil if there is none.
func (d *Dispatch) oldest(m Messages) *time.Time {
	for i := range d.flight.entries.len() {
		if e := d.flight.entries.at(i); e.stage != settled && e.stage != parked {
			if stored, ok := m.At(e.seq); ok {
				return when(stored.Time)
			}
		}
	}
	return nil
}

func when(at int64) *time.Time {
	if at == 0 {
		return nil
	}
	t := time.Unix(0, at).UTC()
	return &t
}
