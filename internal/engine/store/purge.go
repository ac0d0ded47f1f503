package store

import (
	"slices"

	"dunlin/internal/core/subjects"
)

// Purge removes the messages that match filter (none: all) below the sequence before (0: no limit), except for the last
// keep of them.
func (s *Store) Purge(filter string, before, keep uint64) (n uint64, err error) {
	all := filter == "" || filter == ">"
	if all && keep == 0 && (before == 0 || before > s.state.Last) {
		n = s.state.Msgs
		s.clear()
		if before > 0 {
			s.Skip(s.state.LastTime, before-1)
		}
		return n, nil
	}
	filters := []string{filter}
	most := s.Pending(filters, 0)
	if most <= keep {
		return 0, s.err
	}
	most -= keep
	seq := uint64(0)
	if s.purged.filter == filter {
		seq = s.purged.upTo
	}
	for ; n < most; n++ {
		m, ok := s.Next(filters, seq)
		if !ok || before > 0 && m.Seq >= before {
			break
		}
		if _, err := s.Remove(m.Seq); err != nil {
			return n, err
		}
		seq = m.Seq + 1
	}
	s.purged = purged{filter, seq}
	return n, s.err
}

// purged describes the last purge: no message below a sequence matches filter, and none ever will, since sequences only
// increase. If there are several purges, the next one need not search there again.
type purged struct {
	filter string
	upTo   uint64
}

// clear removes everything at once.
func (s *Store) clear() {
	for len(s.segments) > 0 {
		s.dropSegment(len(s.segments) - 1)
	}
	s.subjects, s.isRecent = subjects.New(), false
	s.changed, s.log.whole = nil, true
	s.state.Msgs, s.state.Bytes, s.state.First = 0, 0, s.state.Last+1
}

// Erase removes a message and overwrites it. In the file, the next checkpoint does that, because a restart may need it
// until then.
func (s *Store) Erase(seq uint64) (ok bool, err error) {
	g, i, err := s.locate(seq)
	if g == nil || err != nil {
		return false, err
	}
	s.overwrite(g, i)
	return true, s.remove(g, i)
}

// EraseRemoved is Erase for a message that may have been removed already, but is still in its segment.
func (s *Store) EraseRemoved(seq uint64) error {
	at := s.segmentOf(seq)
	if ok, err := s.Erase(seq); ok || err != nil || at < 0 {
		return err
	}
	g := s.segments[at]
	if err := s.load(g); err != nil {
		return err
	}
	if i := g.at(seq); i < g.n && g.seq(i) == seq {
		s.overwrite(g, i)
	}
	return nil
}

// overwrite overwrites the record of an entry, or leaves that to the next checkpoint.
func (s *Store) overwrite(g *segment, i int) {
	at, size := g.span(i)
	switch {
	case at >= g.wrote:
		eraseRecord(g.tail[at-g.wrote : at-g.wrote+size])
	case g.packed:
		g.wipe = true
	default:
		s.erasures = append(s.erasures, erasure{g.number, at, size})
	}
}

// Erasing reports whether a file still contains something that was erased, so that more checkpoints are needed.
func (s *Store) Erasing() bool {
	return len(s.erasures) > 0 || s.leaving || slices.ContainsFunc(s.segments, func(g *segment) bool { return g.wipe })
}
