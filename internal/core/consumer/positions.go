package consumer

import (
	"slices"

	"dunlin/internal/core/stream"
)

// Positions are the positions of a consumer, in a form for other servers.
type Positions struct {
	Delivered, Floor Mark
	Pending          []Pending // by sequence
}

// Pending is a message that was delivered but not settled.
type Pending struct {
	Mark         // of its first delivery
	Time  int64  // of its last delivery, ns since 1970
	Count uint64 // deliveries
}

// Positions returns the consumer's current positions.
func (d *Dispatch) Positions() Positions {
	p := Positions{Delivered: d.delivered, Floor: d.floor()}
	for i := range d.flight.entries.len() {
		if e := d.flight.entries.at(i); e.stage != settled {
			p.Pending = append(p.Pending, Pending{Mark{e.first, e.seq}, e.at, uint64(e.count)})
		}
	}
	return p
}

// At is the state of a consumer that continues from positions. Their counts of undelivered messages are ignored.
func At(p *Positions, pausedUntil int64) State {
	s := State{Delivered: p.Delivered.bounded(), Floor: p.Floor.bounded(), PausedUntil: pausedUntil}
	s.Delivered.Stream = max(s.Delivered.Stream, s.Floor.Stream)
	s.Delivered.Consumer = max(s.Delivered.Consumer, s.Floor.Consumer)
	next := s.Floor.Stream + 1
	settle := func(before uint64) {
		if before > next {
			s.settled = append(s.settled, Range{next, before - 1})
		}
	}
	for _, one := range p.Pending {
		if one.Stream < next || one.Stream > s.Delivered.Stream {
			continue
		}
		settle(one.Stream)
		next = one.Stream + 1
		s.handouts = append(s.handouts, handout{one.Mark, one.Time})
		if one.Count > 1 {
			s.again = append(s.again, Redelivery{one.Stream, one.Count, one.Time})
		}
	}
	settle(s.Delivered.Stream + 1)
	s.settled = slices.Clip(s.settled)
	return s
}

// bounded limits a mark from a client or an archive, so that counting on from it cannot overflow.
func (m Mark) bounded() Mark {
	return Mark{min(m.Consumer, stream.LastSeqMax), min(m.Stream, stream.LastSeqMax)}
}

// GoOn is the state after a reset to positions.
func (s *State) GoOn(p *Positions) State {
	next := At(p, s.PausedUntil)
	next.epoch = s.epoch + 1
	return next
}
