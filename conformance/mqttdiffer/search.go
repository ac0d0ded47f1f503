package mqttdiffer

import (
	"slices"
	"time"
)

const (
	repetitions = 2                      // how often a difference must occur again
	hurried     = 200 * time.Millisecond // the patience while a case is shrunk
	shrinkFor   = 30 * time.Second
)

// pair compares one topology of Dunlin with one reference.
type pair struct {
	reference, dunlin *player
	known             deviations
	patience          time.Duration // how long Dunlin may take to send a packet
	compared          int           // steps
}

// finding is a case in which the servers differ.
type finding struct {
	*difference
	repeats bool
}

// try plays the case of a seed, and returns nil if the servers agree.
func (p *pair) try(seed uint64) (*finding, error) {
	moves := plan(generate(seed, p.reference.name == mosquitto), p.known.skips, true)
	first, err := p.compare(moves, p.patience)
	if first == nil {
		p.compared += len(moves)
		return nil, err
	}
	for range repetitions {
		if again, err := p.compare(first.moves, p.patience); again == nil {
			return &finding{first, false}, err
		}
	}
	smallest, err := p.shrink(first)
	return &finding{smallest, true}, err
}

func (p *pair) compare(moves []move, patience time.Duration) (*difference, error) {
	transcript, err := p.reference.record(moves, p.known)
	if err != nil {
		return nil, err
	}
	return p.dunlin.replay(moves, transcript, p.known, patience)
}

// shrink removes steps, and then parts of steps, while the same kind of difference still occurs.
func (p *pair) shrink(whole *difference) (smallest *difference, err error) {
	smallest, end := whole, time.Now().Add(shrinkFor)
	replace := func(from, to int, with ...step) {
		if err != nil || to > len(smallest.moves) || time.Now().After(end) {
			return
		}
		var steps []step
		for _, m := range smallest.moves {
			steps = append(steps, m.step)
		}
		var d *difference
		d, err = p.compare(plan(slices.Replace(steps, from, to, with...), p.known.skips, false), hurried)
		if d != nil && d.signature() == whole.signature() {
			smallest = d
		}
	}
	for _, size := range []int{8, 3, 1, 1} {
		for to := len(smallest.moves) - 1; to > 0; to = min(to, len(smallest.moves)) - size {
			replace(max(0, to-size), to)
		}
	}
	for i := 0; i < len(smallest.moves); i++ {
		for _, simplify := range simplifications {
			if i >= len(smallest.moves) {
				break
			}
			s := smallest.moves[i].clone()
			if simplify(&s); s.String() != smallest.moves[i].step.String() {
				replace(i, i+1, s)
			}
		}
	}
	if err != nil {
		return whole, err
	}
	if confirmed, err := p.compare(smallest.moves, p.patience); confirmed == nil { // the hurry has caused it
		return whole, err
	}
	return smallest, nil
}

func (s step) clone() step {
	if s.filters = slices.Clone(s.filters); s.message != nil {
		s.message = new(*s.message)
	}
	return s
}

var simplifications = []func(*step){
	func(s *step) {
		if s.verb == connect {
			s.message, s.willDelay = nil, false
		}
	},
	func(s *step) { s.server = 0 },
	func(s *step) { s.withholds = "" },
	func(s *step) { s.window = 0 },
	func(s *step) { s.small, s.aliases, s.alias = false, false, 0 },
	func(s *step) { s.burst = 0 },
	func(s *step) { s.filters = s.filters[:min(1, len(s.filters))] },
	func(s *step) {
		for i, f := range s.filters {
			s.filters[i] = filter{text: f.text, qos: f.qos}
		}
	},
	func(s *step) {
		if s.message != nil {
			s.message.properties, s.message.large = nil, false
		}
	},
	func(s *step) {
		if s.message != nil {
			s.message.retain = false
		}
	},
}
