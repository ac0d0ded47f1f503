package consumer

import (
	"sort"

	"dunlin/internal/proto/jsapi"
)

// Undelivered reports that neither this leader nor an earlier one can have delivered a message. Its acknowledgement is
// meant for a deleted consumer of the same name, or comes from before a reset.
func (d *Dispatch) Undelivered(seq uint64) bool {
	return seq > d.seen || seq > d.delivered.Stream && !d.inherited
}

// Ack handles a client's acknowledgement of a message. After +NXT, the caller passes the request that follows to Pull.
func (d *Dispatch) Ack(now int64, of jsapi.Delivery, ack jsapi.Ack, out Outlet) {
	if ack.Kind == jsapi.NoAck || d.Undelivered(of.StreamSeq) {
		return
	}
	d.usedAt = now
	if ack.Kind != jsapi.AckAgain && ack.Kind != jsapi.AckProgress {
		d.ackedAt = now
	}
	if of.StreamSeq > d.delivered.Stream {
		d.early(of.StreamSeq, ack.Kind)
		if d.config.AckPolicy != jsapi.AckAll {
			return
		}
	}
	e := d.flight.find(of.StreamSeq)
	switch ack.Kind {
	case jsapi.AckDone, jsapi.AckNext:
		if e != nil && d.measured() {
			out.Note(Event{Kind: Acked, Delivery: of, Delay: now - e.at})
		}
		d.done(of.StreamSeq, e)
	case jsapi.AckTerm:
		if e != nil {
			out.Note(Event{Kind: Terminated, Delivery: of, Text: string(ack.Rest)})
		}
		if e == nil || e.stage != burying && !d.publishDeadLetter(now, e, jsapi.DeadTerminated, out) {
			d.done(of.StreamSeq, e)
		}
	case jsapi.AckAgain:
		if e == nil || e.stage == burying || stale(of, e) {
			return
		}
		out.Note(Event{Kind: Refused, Delivery: of})
		if ack.Delay > 0 {
			e.stage, e.due = sent, jsapi.Later(now, ack.Delay)
			d.flight.watch(e.due)
			d.report.delayed(e)
			return
		}
		if e.stage == sent {
			d.deliverAgain(now, e, out)
		}
	case jsapi.AckProgress:
		if e != nil && e.stage != burying && !stale(of, e) {
			e.stage, e.due = sent, jsapi.Later(now, d.ackWait(e.count))
			d.flight.watch(e.due)
			d.report.delayed(e) // otherwise, after a restart, the delay would count from the delivery
		}
	}
}

// early handles acknowledgements of messages that the previous leader delivered without having recorded it in the log.
func (d *Dispatch) early(seq uint64, kind jsapi.AckKind) {
	if kind == jsapi.AckAgain || kind == jsapi.AckProgress {
		return
	}
	r := ranges{{seq, seq}}
	if d.config.AckPolicy == jsapi.AckAll {
		r[0].First = d.delivered.Stream + 1
	}
	d.skip, d.report.early = d.skip.with(r), d.report.early.with(r)
}

// stale reports that the message has since been delivered to somebody else.
func stale(of jsapi.Delivery, e *entry) bool { return of.Count < uint64(e.count) }

func (d *Dispatch) done(seq uint64, e *entry) {
	switch {
	case d.config.AckPolicy == jsapi.AckAll || d.config.AckPolicy == jsapi.AckFlowControl:
		var last Mark
		for d.flight.entries.len() > 0 && d.flight.entries.at(0).seq <= seq {
			e := d.flight.entries.at(0)
			last = Mark{e.first, e.seq}
			d.settle(e)
		}
		if last.Stream > 0 {
			d.flight.floor, d.flight.held = last, false
		}
	case e != nil:
		d.settle(e)
		d.flight.held = d.flight.held && d.flight.live > 0
	case d.config.AckPolicy == jsapi.AckExplicit && (d.stream.Retains() || d.dead.has(seq)):
		// It had all its deliveries. Now the stream may remove it.
		d.dead = d.dead.without(ranges{{seq, seq}})
		d.report.acked = append(d.report.acked, seq)
	}
}

// measured selects the configured share of acknowledgements, evenly spread.
func (d *Dispatch) measured() bool {
	d.sampled += d.sample
	if d.sampled < 100 || d.sample == 0 {
		return false
	}
	d.sampled -= 100
	return true
}

// Flying is how many messages are in flight.
func (d *Dispatch) Flying() int { return d.flight.live }

// Purge forgets messages in flight that have left the stream, so that they no longer take up a place, and reports
// whether there were any. Without it, they do so until their time is up.
func (d *Dispatch) Purge(m Messages) (some bool) {
	known := m.Left(d.purged, func(seq uint64) {
		if e := d.flight.find(seq); e != nil {
			d.settle(e)
			some = true
		}
	})
	d.purged = m.Removals()
	n := d.flight.entries.len()
	if known { // the others were the first ones of the stream
		first := m.First()
		n = sort.Search(n, func(i int) bool { return d.flight.entries.at(i).seq >= first })
	}
	for i := n - 1; i >= 0; i-- {
		e := d.flight.entries.at(i)
		if found, _ := m.Next(nil, e.seq); e.stage != settled && found.Seq != e.seq {
			d.settle(e)
			some = true
		}
	}
	return some
}

// settle is for a message that was acknowledged or has left the stream.
func (d *Dispatch) settle(e *entry) {
	seq := e.seq
	d.report.acked = append(d.report.acked, seq)
	d.flight.settle(e)
	d.proceed(seq)
}
