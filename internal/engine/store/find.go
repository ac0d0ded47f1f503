package store

import (
	"unsafe"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/subjects"
	"dunlin/internal/proto/subject"
)

func (s *Store) First() uint64 { return s.state.First }
func (s *Store) Last() uint64  { return s.state.Last }

// Next is the first message at or after seq that matches one of the filters; no filter, or an empty one, matches all.
// ok is false if there is none. An unreadable message ends the search, and [Store.Err] returns the reason.
func (s *Store) Next(filters []string, seq uint64) (m stream.Meta, ok bool) {
	seq = max(seq, s.state.First)
	if s.state.Msgs == 0 || seq > s.state.Last {
		return m, false
	}
	if len(filters) == 0 && seq == s.state.First {
		m, err := s.oldest()
		s.found(nil, 0, err)
		return m, err == nil
	}
	f := s.subjects.Filter(filters)
	if id, literal := f.Only(); literal {
		if !s.subjects.Has(id) {
			return m, false
		}
		return s.found(s.nextOf(id, seq))
	}
	for at := max(s.segmentOf(seq), 0); at < len(s.segments); at++ {
		g := s.segments[at]
		if g.live == 0 || g.last < seq {
			continue
		}
		if err := s.load(g); err != nil {
			return s.found(nil, 0, err)
		}
		for i := max(g.at(seq), g.head); i < g.n; i++ {
			if f.Has(g.entries[i].id) && !g.isDead(i) {
				return s.found(g, i, nil)
			}
		}
	}
	return m, false
}

// oldest is the first message, which must exist. This is the first thing that a stream needs after it was opened, so it
// reads a single record instead of the whole index.
func (s *Store) oldest() (m stream.Meta, err error) {
	g := s.segments[0]
	if g.index != nil && g.unread == 0 || g.head > 0 || g.packed || g.wrote < recordHead {
		if err := s.load(g); err != nil {
			return m, err
		}
		return s.meta(g, g.head), nil
	}
	record, err := s.view(g, 0, recordHead)
	if err == nil {
		record, err = s.view(g, 0, min(recordNeeds(record), g.wrote))
	}
	if err != nil {
		return m, err
	}
	one, _, err := parseRecord(record)
	if err != nil {
		return m, s.damage(g, 0, err)
	}
	name := unsafe.String(unsafe.SliceData(one.Subject), len(one.Subject))
	return stream.Meta{Seq: one.Seq, Time: one.Time, Size: len(one.Subject) + len(one.Header) + len(one.Body), Subject: name}, nil
}

func (s *Store) found(g *segment, i int, err error) (m stream.Meta, ok bool) {
	if err != nil && s.err == nil {
		s.err = err
	}
	if g == nil || err != nil {
		return m, false
	}
	return s.meta(g, i), true
}

func (s *Store) meta(g *segment, i int) stream.Meta {
	_, size := g.span(i)
	size -= recordHead
	if g.entries[i].at&hasHeader != 0 {
		size -= headerTail
	}
	name := s.subjects.Name(g.entries[i].id)
	return stream.Meta{Seq: g.seq(i), Time: s.timeOf(g, i), Size: size, Subject: unsafe.String(unsafe.SliceData(name), len(name))}
}

// timeOf is g.time(i). It starts where it found the last one, because messages are read in order.
func (s *Store) timeOf(g *segment, i int) int64 {
	if at := s.moment; at < len(g.moments) && int(g.moments[at].entry) <= i && (at+1 == len(g.moments) || i < int(g.moments[at+1].entry)) {
		return g.moments[at].time()
	}
	s.moment = g.momentOf(i)
	return g.moments[s.moment].time()
}

// At is the message with a sequence, if it exists.
func (s *Store) At(seq uint64) (m stream.Meta, ok bool) {
	g, i, err := s.locate(seq)
	return s.found(g, i, err)
}

// Err is the first error that occurred in a method that does not return one.
func (s *Store) Err() error { return s.err }

// Has reports whether a message exists.
func (s *Store) Has(seq uint64) bool {
	g, _, err := s.locate(seq)
	s.found(nil, 0, err)
	return g != nil
}

// SizeOf is how much a message adds to the state's Bytes.
func (s *Store) SizeOf(seq uint64) uint64 {
	g, i, err := s.locate(seq)
	if g == nil || err != nil {
		s.found(nil, 0, err)
		return 0
	}
	_, size := g.span(i)
	return s.counted(size, g.entries[i].at&hasHeader != 0)
}

// nextOf finds the first message of a subject at or after seq; the segment is nil if there is none.
func (s *Store) nextOf(id subjects.ID, seq uint64) (*segment, int, error) {
	e := s.subjects.Entry(id)
	if seq > e.Last {
		return nil, 0, nil
	}
	if e.Count == 1 {
		seq = e.Last
	}
	seq = max(seq, e.First)
	for at := max(s.segmentOf(seq), 0); at < len(s.segments); at++ {
		g := s.segments[at]
		if g.live == 0 || g.last < seq {
			continue
		}
		if err := s.load(g); err != nil {
			return nil, 0, err
		}
		if i := g.nextOf(id, max(g.at(seq), g.head)); i < g.n {
			return g, i, nil
		}
	}
	return nil, 0, nil
}

// lastOf is the last message of a subject before seq; 0 if there is none.
func (s *Store) lastOf(id subjects.ID, seq uint64) (uint64, error) {
	if seq <= s.subjects.Entry(id).First {
		return 0, nil
	}
	for at := s.segmentOf(seq - 1); at >= 0; at-- {
		g := s.segments[at]
		if g.live == 0 {
			continue
		}
		if err := s.load(g); err != nil {
			return 0, err
		}
		if i := g.lastOf(id, g.at(seq)); i >= 0 {
			return g.seq(i), nil
		}
	}
	return 0, nil
}

// Pending counts the messages at or after seq that match one of the filters, each once.
func (s *Store) Pending(filters []string, seq uint64) (n uint64) {
	if s.state.Msgs == 0 || seq > s.state.Last {
		return 0
	}
	f := s.subjects.Filter(filters)
	// Count on whichever side of seq has fewer segments.
	at := max(s.segmentOf(seq), 0)
	if seq > s.state.First && at >= len(s.segments)/2 {
		return s.count(f, seq, s.state.Last+1)
	}
	if f.All() {
		n = s.state.Msgs
	} else {
		f.Each(func(id subjects.ID) bool {
			n += s.subjects.Entry(id).Count
			return true
		})
	}
	if seq <= s.state.First || n == 0 {
		return n
	}
	return n - s.count(f, s.state.First, seq)
}

// count counts the messages that match f, from one sequence to another, which is excluded.
func (s *Store) count(f *subjects.Filter, from, to uint64) (n uint64) {
	for at := max(s.segmentOf(from), 0); at < len(s.segments) && s.segments[at].base < to; at++ {
		g := s.segments[at]
		if g.live == 0 || g.last < from {
			continue
		}
		if f.All() && from <= g.base && g.last < to {
			n += uint64(g.live)
			continue
		}
		if f.All() && uint64(g.n) == g.last-g.base+1 && g.live == g.n-g.head { // only messages at the front are missing
			first, end := max(from, g.base+uint64(g.head)), min(to, g.last+1)
			n += max(first, end) - first
			continue
		}
		if err := s.load(g); err != nil {
			s.found(nil, 0, err)
			return n
		}
		for i, end := max(g.at(from), g.head), g.at(to); i < end; i++ {
			if f.Has(g.entries[i].id) && !g.isDead(i) {
				n++
			}
		}
	}
	return n
}

// LastOf is the highest sequence of a message that matches pattern, 0 if there is none.
func (s *Store) LastOf(pattern []byte) (last uint64) {
	if subject.IsLiteral(pattern) {
		if id, ok := s.subjects.Find(pattern); ok {
			return s.subjects.Entry(id).Last
		}
		return 0
	}
	s.subjects.Match(string(pattern), func(id subjects.ID) bool {
		last = max(last, s.subjects.Entry(id).Last)
		return true
	})
	return last
}

// LastUpTo is the highest sequence of a subject up to seq, 0 if there is none.
func (s *Store) LastUpTo(name []byte, seq uint64) uint64 {
	id, ok := s.subjects.Find(name)
	if !ok {
		return 0
	}
	last, err := s.lastOf(id, min(seq, s.state.Last)+1)
	s.found(nil, 0, err)
	return last
}

// CountOf is how many messages a subject has.
func (s *Store) CountOf(name []byte) uint64 {
	if id, ok := s.subjects.Find(name); ok {
		return s.subjects.Entry(id).Count
	}
	return 0
}

// FirstOf is the lowest sequence of a subject at or after from, 0 if there is none.
func (s *Store) FirstOf(name []byte, from uint64) (uint64, error) {
	id, ok := s.subjects.Find(name)
	if !ok {
		return 0, nil
	}
	g, i, err := s.nextOf(id, from)
	if g == nil || err != nil {
		return 0, err
	}
	seq := g.seq(i)
	if e := s.subjects.Entry(id); from <= e.First {
		e.First = seq
	}
	return seq, nil
}

// Lasts calls visit for the last message of each subject that matches one of the filters, in no particular order. The
// subject's number is for [Store.Newest].
func (s *Store) Lasts(filters []string, visit func(subject uint32, seq uint64)) {
	s.subjects.Filter(filters).Each(func(id subjects.ID) bool {
		if e := s.subjects.Entry(id); e.Count > 0 {
			visit(uint32(id), e.Last)
		}
		return true
	})
}

// Newest is the current last message of a subject. If the subject no longer exists, its number may belong to another
// one.
func (s *Store) Newest(subject uint32) (m stream.Meta, ok bool) {
	if !s.subjects.Has(subjects.ID(subject)) {
		return m, false
	}
	return s.At(s.subjects.Entry(subjects.ID(subject)).Last)
}

// Subjects calls visit for the subjects that match pattern, with their first sequence (or a lower one), last sequence
// and number of messages, in byte order, until visit returns false. name is only valid during the call.
func (s *Store) Subjects(pattern string, visit func(name []byte, first, last, count uint64) bool) {
	s.subjects.Match(pattern, func(id subjects.ID) bool {
		e := s.subjects.Entry(id)
		return visit(s.subjects.Name(id), e.First, e.Last, e.Count)
	})
}
