package store

// Gaps calls visit for the sequences between First and Last that have no message, as ranges including both ends, until
// visit returns false.
func (s *Store) Gaps(visit func(from, to uint64) bool) error {
	next := s.state.First
	for _, g := range s.segments {
		if s.state.Msgs == 0 || g.live == 0 {
			continue
		}
		if uint64(g.live) == g.last-g.base+1 { // nothing is missing
			if g.base > next && !visit(next, g.base-1) {
				return nil
			}
			next = g.last + 1
			continue
		}
		if err := s.load(g); err != nil {
			return err
		}
		for i := g.head; i < g.n; i++ {
			if g.isDead(i) {
				continue
			}
			if seq := g.seq(i); seq > next && !visit(next, seq-1) {
				return nil
			}
			next = g.seq(i) + 1
		}
	}
	if s.state.Msgs > 0 && next <= s.state.Last {
		visit(next, s.state.Last)
	}
	return nil
}

// GapsIn calls visit for the sequences starting at one that have no message, as ranges, up to the end of a segment. The
// next round begins with next; after the last one, that is one more than Last.
func (s *Store) GapsIn(from uint64, visit func(from, to uint64)) (next uint64, err error) {
	from = max(from, s.state.First)
	at := max(s.segmentOf(from), 0)
	for ; at < len(s.segments) && (s.segments[at].live == 0 || s.segments[at].last < from); at++ {
	}
	if at == len(s.segments) {
		if from <= s.state.Last {
			visit(from, s.state.Last)
		}
		return s.state.Last + 1, nil
	}
	g := s.segments[at]
	if uint64(g.live) == g.last-g.base+1 { // nothing is missing
		if g.base > from {
			visit(from, g.base-1)
		}
		return g.last + 1, nil
	}
	if err := s.load(g); err != nil {
		return from, err
	}
	for i := max(g.at(from), g.head); i < g.n; i++ {
		if g.isDead(i) {
			continue
		}
		if seq := g.seq(i); seq > from {
			visit(from, seq-1)
		}
		from = g.seq(i) + 1
	}
	if from <= g.last {
		visit(from, g.last)
	}
	return g.last + 1, nil
}
