package consumer

import (
	"maps"
	"slices"
)

// report collects what State does not know yet.
type report struct {
	epoch     uint64
	last      Mark // delivered, as reported
	lastFloor Mark
	acked     []uint64
	dead      []uint64
	again     []Redelivery
	later     map[uint64]int64 // when to redeliver messages that clients have asked to delay
	early     ranges           // acknowledged without having been delivered, as far as this leader knows
	ranges    ranges           // a buffer
}

func (r *report) redelivered(e *entry) {
	r.again = append(r.again, Redelivery{Seq: e.seq, Count: uint64(e.count)})
	delete(r.later, e.seq)
}

func (r *report) delayed(e *entry) {
	if r.later == nil {
		r.later = map[uint64]int64{}
	}
	r.later[e.seq] = e.due
}

// Report appends the command that tells State what has happened since the last one; ok is false if nothing has. An
// acknowledgement may be confirmed once the next report or, if there is none, every earlier one is committed and
// synced. Everything else can wait: after a crash, it only means that messages are delivered again.
func (d *Dispatch) Report(b []byte) (command []byte, ok bool) {
	r := &d.report
	floor := d.floor()
	if len(r.acked) == 0 && len(r.early) == 0 && len(r.dead) == 0 && len(r.again)+len(r.later) == 0 && r.last == d.delivered && r.lastFloor == floor {
		return b, false
	}
	slices.SortStableFunc(r.again, bySeq)
	r.ranges = asRanges(r.ranges[:0], r.acked)
	c := Command{epoch: r.epoch, delivered: d.delivered, floor: floor, Acked: r.ranges.with(r.early), dead: asRanges(nil, r.dead), again: r.again}
	for _, seq := range slices.Sorted(maps.Keys(r.later)) {
		c.later = append(c.later, Delay{seq, r.later[seq]})
	}
	b = c.appendTo(b)
	r.last, r.lastFloor = d.delivered, floor
	r.acked, r.dead, r.again, r.ranges = reuse(r.acked), reuse(r.dead), reuse(r.again), reuse(r.ranges)
	r.early, r.later = nil, nil
	return b, true
}

func (r *report) release() {
	if len(r.acked) == 0 && len(r.dead) == 0 && len(r.again) == 0 {
		r.acked, r.dead, r.again, r.ranges = nil, nil, nil, nil
	}
}

func (r *report) big() bool {
	return len(r.acked) == 0 && len(r.again) == 0 && cap(r.acked)+cap(r.again)+cap(r.ranges) > keptWhenIdle
}

// Unreported is how many acknowledgements the next report will contain.
func (d *Dispatch) Unreported() int { return len(d.report.acked) }

// reuse keeps a buffer, unless it has grown large.
func reuse[S ~[]T, T any](s S) S {
	if cap(s) > 4096 {
		return nil
	}
	return s[:0]
}

func asRanges(r ranges, seqs []uint64) ranges {
	slices.Sort(seqs)
	for _, seq := range seqs {
		r = r.push(Range{seq, seq})
	}
	return r
}

// AckFloor is the stream sequence up to which everything is settled, whether or not that has been reported.
func (d *Dispatch) AckFloor() uint64 { return d.floor().Stream }

// floor is the position up to which everything is settled.
func (d *Dispatch) floor() Mark {
	if d.flight.live == 0 && !d.flight.held {
		return d.delivered
	}
	return d.flight.floor
}
