package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/packed"
	"dunlin/internal/core/stream"
)

// A copy of a store is made while the store is in use:
//
//  1. AppendRecords reads the current messages, in rounds. Messages that are added in the meantime follow in later
//     rounds.
//  2. After the last round, AppendRest returns what has left since step 1 began. Now the copy has the same messages.
//
// On the other side, [Beside] opens the store that AddRecords and Settle fill. If there already is a store with the
// beginning, [Onto] opens one based on it: then the rounds of step 1 first return the messages that it has in excess
// (AppendGaps, RemoveGaps), and afterwards only what it lacks.

// AppendRecords appends the messages starting at a sequence, in their stored form: as many as fit into most bytes, but
// at least one. The next round begins with next; after the last one, that is one more than Last.
func (s *Store) AppendRecords(dst []byte, from uint64, most int) (_ []byte, next uint64, err error) {
	empty := len(dst)
	next, err = s.Walk(from, func(_ *stream.Message, record []byte) bool {
		if len(dst) > empty && len(dst)-empty+len(record) > most {
			return false
		}
		dst = append(dst, record...)
		return true
	})
	return dst, next, err
}

// Walk calls visit for the messages starting at a sequence, with their records, until visit returns false. next is the
// first one that was not accepted, or one more than Last. The arguments of visit are valid until it returns.
func (s *Store) Walk(from uint64, visit func(m *stream.Message, record []byte) bool) (next uint64, err error) {
	for at := max(s.segmentOf(from), 0); at < len(s.segments); at++ {
		g := s.segments[at]
		if g.live == 0 || g.last < from {
			continue
		}
		if err := s.load(g); err != nil {
			return from, err
		}
		for i := max(g.at(from), g.head); i < g.n; i++ {
			if g.isDead(i) {
				continue
			}
			begin, size := g.span(i)
			record, err := s.view(g, begin, size)
			if err != nil {
				return from, err
			}
			m, _, err := parseRecord(record)
			if err != nil {
				return from, s.damage(g, begin, err)
			}
			if !visit(&m, record) {
				return m.Seq, nil
			}
		}
	}
	return s.state.Last + 1, nil
}

// BytesAfter estimates the size of the messages after a sequence, without reading anything.
func (s *Store) BytesAfter(seq uint64) (bytes uint64) {
	for _, g := range s.segments {
		switch {
		case g.base > seq:
			bytes += g.bytes
		case g.last > seq:
			bytes += g.bytes * (g.last - seq) / (g.last - g.base + 1)
		}
	}
	return bytes
}

// How AppendRest describes the messages that have left.
const (
	restList = iota // each
	restGaps        // all ranges without a message
)

// AppendRest appends what a copy lacks that has all messages up to Last, and perhaps some that have left since a Watch
// began: the first and the last sequence, the time of the last message, a kind, and numbers that depend on the kind.
func (s *Store) AppendRest(dst []byte, w *Watch) ([]byte, error) {
	for _, n := range [...]uint64{s.state.First, s.state.Last, uint64(s.state.LastTime)} {
		dst = binary.AppendUvarint(dst, n)
	}
	if slices.Contains(s.watches, w) && !w.lost { // otherwise the store was reopened in the meantime, or there are too many
		dst = append(dst, restList)
		for _, seq := range w.seqs {
			dst = binary.AppendUvarint(dst, seq)
		}
		return dst, nil
	}
	dst, last := append(dst, restGaps), s.state.First
	err := s.Gaps(func(from, to uint64) bool {
		dst, last = binary.AppendUvarint(binary.AppendUvarint(dst, from-last), to-from), to
		return true
	})
	return dst, err
}

// AppendGaps appends the ranges without messages starting at a sequence: that sequence, then for each range its
// distance from the end of the previous one, and its length minus one. The next round begins with next.
func (s *Store) AppendGaps(dst []byte, from uint64) (_ []byte, next uint64, err error) {
	dst, last := binary.AppendUvarint(dst, from), from
	add := func(from, to uint64) {
		dst, last = binary.AppendUvarint(binary.AppendUvarint(dst, from-last), to-from), to
	}
	if front := max(from, 1); front < s.state.First { // the copy may need their space before Settle
		add(front, s.state.First-1)
	}
	next, err = s.GapsIn(from, add)
	return dst, next, err
}

// copySpan is the difference between the file numbers of a copy and those of the store next to it, which remains in
// use.
const copySpan = 1 << 32

// copyKind ends the name of a file with the number before the copy's first file. It distinguishes a copy that was
// interrupted from a store that has lost its state. It is empty until [Progress.Save].
const copyKind = "copy"

// Beside opens an empty store in the folder of another one, which may be in use or damaged. The first checkpoint
// replaces the other one: from then on, Open finds the new store, and removes the old one. Until then, opening the
// folder removes the copy, unless it is [Options.Beside].
func Beside(opts Options) (*Store, error) {
	if opts.FS == nil {
		return newStore(opts), nil
	}
	err := opts.FS.MakeDir(opts.Dir)
	if err == nil {
		opts.SegmentBytes, err = segmentSize(&opts)
	}
	if err != nil {
		return nil, err
	}
	s := newStore(opts)
	list, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return nil, err
	}
	highest := uint64(0)
	for _, f := range list {
		if number, _, ok := parseName(f.Name); ok {
			highest = max(highest, number)
		}
	}
	s.copy = (highest/copySpan + 1) * copySpan
	s.number, s.log.number = s.copy, s.copy
	f, err := s.opts.FS.Create(s.copyPath())
	if err == nil {
		err = f.Close()
	}
	if err == nil {
		err = s.syncDir()
	}
	return s, err
}

var errNotThat = errors.New("the store has gone on from the state that a copy needs")

// Onto is Beside, but starts with the messages that the other store has after a command. That state has just been
// saved, there is no other checkpoint until the copy is done, and all segments are full: see [Store.Seal]. Both stores
// then use the same files, which neither changes.
func Onto(opts Options, applied uint64) (*Store, error) {
	s, err := Beside(opts)
	if err != nil {
		return nil, err
	}
	if err := s.adopt(applied); err != nil {
		return nil, errors.Join(err, s.Discard())
	}
	return s, nil
}

func (s *Store) adopt(applied uint64) error {
	list, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return err
	}
	state, segments := indexFiles(list)
	saved := &Saved{}
	err = s.readState(state, saved)
	s.number, s.log = s.copy, stateLog{number: s.copy}
	if err == nil {
		err = s.openSegments(segments)
	}
	if err == nil && (saved.Applied != applied || !s.Sealed()) {
		err = errNotThat
	}
	return err
}

// indexFiles returns the number of the newest state in a folder, or 0, and the sizes of the segments.
func indexFiles(list []disk.Entry) (state uint64, segments map[uint64]int64) {
	segments = map[uint64]int64{}
	for _, f := range list {
		switch number, kind, _ := parseName(f.Name); kind {
		case "state":
			state = max(state, number)
		case "seg":
			segments[number] = f.Size
		}
	}
	return state, segments
}

// Seal ends the last segment, so that nothing more is written to it.
func (s *Store) Seal() error {
	if s.Sealed() {
		return nil
	}
	return s.seal(s.segments[len(s.segments)-1])
}

// Sealed reports whether nothing more will be written to any segment.
func (s *Store) Sealed() bool {
	n := len(s.segments)
	return n == 0 || s.segments[n-1].sealed
}

func (s *Store) copyPath() string {
	return filepath.Join(s.opts.Dir, fmt.Sprintf("%016x.%s", s.copy, copyKind))
}

var errCopyOrder = errors.New("the messages of a copy are not in their order")

// AddRecords adds messages that AppendRecords has read.
func (s *Store) AddRecords(records []byte) error {
	s.progress.added += len(records)
	for len(records) > 0 {
		m, size, err := parseRecord(records)
		if err != nil {
			return err
		}
		if m.Seq <= s.state.Last || len(m.Subject) == 0 {
			return errCopyOrder
		}
		s.Skip(m.Time, m.Seq-1)
		if _, _, err := s.Append(m.Time, m.Subject, m.Header, m.Body); err != nil {
			return err
		}
		if err := s.flushTail(); err != nil {
			return err
		}
		records = records[size:]
	}
	return s.syncFull()
}

// flushTail writes appended messages to the file when it is time to. Unlike Append, it needs space on the disk, because
// no log has the messages.
func (s *Store) flushTail() error {
	if s.opts.FS == nil || len(s.segments) == 0 {
		return nil
	}
	if g := s.segments[len(s.segments)-1]; len(g.tail) >= s.opts.TailBytes {
		return s.flush(g)
	}
	return nil
}

// Written must be called after each message that no log has: it reports whether the disk accepts them.
func (s *Store) Written() error {
	if err := s.flushTail(); err != nil {
		return err
	}
	return s.syncFull()
}

// syncFull syncs the full segments, so that their files can be closed, and a checkpoint has little left to do.
func (s *Store) syncFull() error {
	for i := len(s.segments) - 2; i >= 0 && s.segments[i].unsync; i-- {
		g := s.segments[i]
		if err := g.file.SyncInPieces(); err != nil {
			return fmt.Errorf("segment %s: %w", s.path(g.number), err)
		}
		g.unsync = false
	}
	return nil
}

// removeRange removes the messages from one sequence to another. If erase is set, their bytes are overwritten, too.
func (s *Store) removeRange(from, to uint64, erase bool) error {
	for m, ok := s.Next(nil, from); ok && m.Seq <= to; m, ok = s.Next(nil, m.Seq+1) {
		var err error
		if erase {
			_, err = s.Erase(m.Seq)
		} else {
			_, err = s.Remove(m.Seq)
		}
		if err != nil {
			return err
		}
	}
	return s.err
}

// RemoveGaps removes the messages in ranges from AppendGaps.
func (s *Store) RemoveGaps(gaps []byte) error {
	r := packed.NewReader(gaps)
	return s.removeGaps(&r, r.Uint(), false)
}

func (s *Store) removeGaps(r *packed.Reader, at uint64, erase bool) error {
	for r.Len() > 0 {
		from := at + r.Uint()
		at = from + r.Uint()
		if r.Err() != nil {
			break
		}
		if err := s.removeRange(from, at, erase); err != nil {
			return err
		}
	}
	return r.Err()
}

// Settle removes the messages that AppendRest describes. If erase is set, it also overwrites them.
func (s *Store) Settle(rest []byte, erase bool) error {
	r := packed.NewReader(rest)
	first, last, time, kind := r.Uint(), r.Uint(), int64(r.Uint()), r.Byte()
	if r.Err() != nil {
		return r.Err()
	}
	err := s.removeRange(0, first-1, erase)
	if err == nil && kind == restGaps {
		err = s.removeGaps(&r, first, erase)
	}
	for r.Len() > 0 && err == nil {
		if seq := r.Uint(); r.Err() == nil {
			err = s.removeRange(seq, seq, erase)
		}
	}
	if err = errors.Join(err, r.Err()); err != nil {
		return err
	}
	s.Skip(time, last)
	if s.state.Msgs == 0 {
		s.state.First = first
	}
	if s.state.First != first || s.state.Last != last {
		return fmt.Errorf("a copy has the sequences %d to %d, not %d to %d", s.state.First, s.state.Last, first, last)
	}
	return nil
}

// Whole makes the next checkpoint complete, because the changes of the parts have been used elsewhere.
func (s *Store) Whole() { s.log.whole = true }

// HasState reports whether a checkpoint of the store is on the disk.
func (s *Store) HasState() bool { return s.log.first > 0 }

// Discard closes an unfinished copy, and removes its files.
func (s *Store) Discard() error {
	if s.opts.FS == nil {
		return nil
	}
	begin := s.copy
	err := s.Close()
	list, listed := s.opts.FS.List(s.opts.Dir)
	if err = errors.Join(err, listed); err != nil {
		return err
	}
	var names []string
	for _, f := range list {
		switch number, kind, ok := parseName(f.Name); {
		case !ok || number < begin:
		case strings.HasPrefix(kind, "state"): // if there is a state, it must not outlive its segments
			names = slices.Insert(names, 0, f.Name)
		default:
			names = append(names, f.Name)
		}
	}
	for _, name := range names {
		err = errors.Join(err, s.opts.FS.Remove(filepath.Join(s.opts.Dir, name)))
	}
	return err
}
