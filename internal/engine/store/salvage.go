package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/subjects"
)

// AsideSuffix ends the name of a damaged file that was set aside. Such files are never opened or removed, except to
// salvage them again.
const AsideSuffix = ".damaged"

// Salvage opens a store with damaged segments. Each one is set aside, and replaced by a new one with the messages that
// can still be read. The losses list the missing messages. The state on the disk still refers to the old segments:
// without a following checkpoint, the next call does the same again. A damaged state cannot be repaired.
func Salvage(ctx context.Context, opts Options, progress func(bytes int64)) (*Store, *Saved, []Loss, error) {
	size, err := segmentSize(&opts)
	if err != nil {
		return nil, nil, nil, err
	}
	opts.SegmentBytes = size
	s, saved := newStore(opts), &Saved{}
	losses, err := s.salvage(ctx, saved, progress)
	if err != nil {
		return nil, nil, nil, errors.Join(err, s.Close())
	}
	return s, saved, losses, nil
}

func (s *Store) salvage(ctx context.Context, saved *Saved, progress func(bytes int64)) ([]Loss, error) {
	list, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return nil, err
	}
	newest, states, found := uint64(0), 0, map[uint64]int64{}
	for _, f := range list {
		switch number, kind, _ := parseName(f.Name); kind {
		case "state":
			newest, states = max(newest, number), states+1
		case "seg":
			found[number] = f.Size
			s.number = max(s.number, number)
		}
	}
	highest := s.number
	if states > 0 {
		err = s.readState(newest, saved)
	} else if len(found) > 0 && !s.goes(0) {
		err = &DamageError{s.opts.Dir, 0, errStateMissing}
	}
	if err != nil {
		return nil, err
	}
	s.number = max(s.number, highest) // the next start removes segments that are not in the state
	var losses []Loss
	for i, g := range slices.Clone(s.segments) {
		err := s.openSegment(i, g, found)
		if err == nil {
			err = s.load(g)
		}
		if err == nil {
			loss, failed := s.checkRecords(ctx, g, progress)
			if err = loss.Err; failed != nil {
				return nil, failed
			}
		}
		if err != nil {
			loss, failed := s.replace(g, err)
			if failed != nil {
				return nil, failed
			}
			losses = append(losses, loss...)
		}
	}
	if len(losses) == 0 {
		return nil, nil
	}
	s.segments = slices.DeleteFunc(s.segments, func(g *segment) bool { return g.live == 0 })
	s.Whole()
	return losses, s.recount()
}

// foundRecord is a readable record.
type foundRecord struct {
	stream.Message
	record []byte
}

// replace sets a damaged segment aside, and replaces it by one with its readable messages.
func (s *Store) replace(g *segment, why error) ([]Loss, error) {
	name := s.path(g.number)
	s.notOpen(g)
	if g.file != nil {
		if err := g.file.Close(); err != nil {
			return nil, err
		}
		g.file = nil
	}
	for i := range s.windows {
		if s.windows[i].of == g {
			s.windows[i].of = nil
		}
	}
	err := s.opts.FS.Rename(name, name+AsideSuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise it was set aside before, or is missing
		return nil, err
	}
	if err := s.syncDir(); err != nil {
		return nil, err
	}
	old := *g
	data, err := old.readAll(s.opts.FS, name+AsideSuffix)
	if err != nil {
		return nil, err
	}
	var kept []foundRecord
	var losses []Loss
	if old.index != nil && old.unread == 0 {
		kept, losses = old.pick(data, why)
	} else {
		kept = old.search(data)
		if lost := old.live - len(kept); lost > 0 {
			losses = []Loss{{First: old.base, Last: old.last, Msgs: uint64(lost), Err: why}}
		}
	}
	if len(losses) == 0 { // only its index is damaged
		losses = []Loss{{First: old.base, Last: old.last, Err: why}}
	}
	return losses, s.refill(g, kept)
}

// readAll reads the records of a segment as far as possible; the rest is zero.
func (g *segment) readAll(fsys disk.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data := make([]byte, g.size)
	if !g.packed {
		readParts(f, data)
		return data, nil
	}
	if g.index == nil { // only the index contains the offsets of the compressed parts
		return nil, nil
	}
	x := extent{name: name, file: f, records: g.size, stored: g.stored, frames: g.frames}
	for _, frame := range g.frames {
		var w window
		if x.unpack(&w, int(frame.at)) == nil {
			copy(data[frame.at:], w.data)
		}
	}
	return data, nil
}

// readParts reads as much as the disk returns: unreadable parts remain zero.
func readParts(f disk.File, data []byte) {
	const part = 4096
	for at := 0; at < len(data); at += part {
		piece := data[at:min(at+part, len(data))]
		if n, err := f.ReadAt(piece, int64(at)); err != nil {
			clear(piece[n:])
			if errors.Is(err, io.EOF) {
				return
			}
		}
	}
}

// pick finds the messages of a segment by its index.
func (g *segment) pick(data []byte, why error) (kept []foundRecord, losses []Loss) {
	for i := g.head; i < g.n; i++ {
		if g.isDead(i) {
			continue
		}
		at, size := g.span(i)
		if at+size <= len(data) {
			if m, got, err := parseRecord(data[at : at+size]); err == nil && got == size && m.Seq == g.seq(i) && len(m.Subject) > 0 {
				kept = append(kept, foundRecord{m, data[at : at+size]})
				continue
			}
		}
		if n := len(losses); n > 0 && losses[n-1].Last+1 == g.seq(i) {
			losses[n-1].Last++
			losses[n-1].Msgs++
		} else {
			losses = append(losses, Loss{First: g.seq(i), Last: g.seq(i), Msgs: 1, Err: why})
		}
	}
	return kept, losses
}

// search finds the messages of a segment without an index, one record after another. Their positions tell which of them
// were deleted. After damage, positions are uncertain and are counted from the end; between two damaged parts, messages
// are only used if the segment has no deletions, so that no deleted message comes back.
func (g *segment) search(data []byte) []foundRecord {
	runs, whole := make([][]foundRecord, 1), false
	for at, last := 0, uint64(0); at < len(data); {
		m, size, err := parseRecord(data[at:])
		if err == nil && m.Seq >= g.base && m.Seq <= g.last && m.Seq > last {
			runs[len(runs)-1] = append(runs[len(runs)-1], foundRecord{m, data[at : at+size]})
			at, last = at+size, m.Seq
			whole = at == len(data)
			continue
		}
		if len(runs[len(runs)-1]) > 0 || len(runs) == 1 {
			runs = append(runs, nil)
		}
		if at = nextRecord(data, at+1, g.base, g.last); at < 0 {
			break
		}
	}
	intact := g.head == 0 && !slices.ContainsFunc(g.dead, func(word uint64) bool { return word != 0 })
	var kept []foundRecord
	for i, run := range runs {
		first, known := 0, i == 0
		if i > 0 && i == len(runs)-1 && whole {
			first, known = g.n-len(run), true
		}
		for k, found := range run {
			if len(found.Subject) > 0 && (intact || known && first+k >= 0 && !g.isDead(first+k)) {
				kept = append(kept, found)
			}
		}
	}
	return kept
}

// nextRecord is the offset of the next record that may belong to a segment, -1 if there is none.
func nextRecord(data []byte, from int, base, last uint64) int {
	for at := from; at+recordHead <= len(data); at++ {
		size := int(binary.LittleEndian.Uint32(data[at:]))
		if seq := binary.LittleEndian.Uint64(data[at+8:]); size < recordHead || size > len(data)-at || seq < base || seq > last {
			continue
		}
		if _, _, err := parseRecord(data[at:]); err == nil {
			return at
		}
	}
	return -1
}

// refill creates a segment again from records, with a different number.
func (s *Store) refill(g *segment, kept []foundRecord) error {
	s.number++
	*g = segment{number: s.number, base: g.base, last: g.last, sealed: true, dirty: true, index: &index{}}
	if len(kept) == 0 {
		return nil
	}
	last, text := g.last, bytes.Buffer{}
	for _, m := range kept {
		id, ok := s.subjects.Find(m.Subject)
		if !ok {
			id, _ = s.subjects.Add(m.Subject)
		}
		g.add(m.Seq, g.size, len(m.Header) > 0, id, m.Time)
		g.size += len(m.record)
		text.Write(m.record)
	}
	g.last, g.live, g.bytes = last, g.n, uint64(g.size)
	g.wrote, g.stored = g.size, g.size
	foot := g.appendIndex(nil)
	g.foot, g.sum = len(foot), crc32.Checksum(foot, castagnoli)
	text.Write(foot)
	f, err := s.opts.FS.Create(s.path(g.number))
	if err != nil {
		return err
	}
	g.file, s.created, s.indexed = f, true, s.indexed+g.n
	if _, err := f.WriteAt(text.Bytes(), 0); err != nil {
		return fmt.Errorf("segment %s: %w", s.path(g.number), err)
	}
	s.keepOpen(g)
	return f.SyncInPieces()
}

// Later returns the messages that the files of a salvaged store contain from after its state, as far as they were
// written. The log should have them, too. It must be called before anything is appended.
func (s *Store) Later() ([]stream.Message, error) {
	list, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return nil, err
	}
	known := map[uint64]*segment{}
	for _, g := range s.segments {
		known[g.number] = g
	}
	var later []stream.Message
	for _, e := range list {
		number, kind, _ := parseName(e.Name)
		g := known[number]
		if kind != "seg" || g != nil && g.sealed {
			continue
		}
		f, err := s.opts.FS.Open(filepath.Join(s.opts.Dir, e.Name))
		if err != nil {
			return nil, err
		}
		data := make([]byte, min(e.Size, 2<<30))
		readParts(f, data)
		if err := f.Close(); err != nil {
			return nil, err
		}
		if g != nil {
			data = data[min(g.size, len(data)):]
		}
		for at := 0; at >= 0 && at < len(data); {
			m, size, err := parseRecord(data[at:])
			if err != nil {
				at = nextRecord(data, at+1, s.state.Last+1, math.MaxUint64)
				continue
			}
			if at += size; m.Seq > s.state.Last && len(m.Subject) > 0 {
				later = append(later, m)
			}
		}
	}
	slices.SortStableFunc(later, func(a, b stream.Message) int { return cmp.Compare(a.Seq, b.Seq) })
	return slices.CompactFunc(later, func(a, b stream.Message) bool { return a.Seq == b.Seq }), nil
}

// recount recounts messages and subjects.
func (s *Store) recount() error {
	var ids []subjects.ID
	s.subjects.All(func(id subjects.ID) bool {
		ids = append(ids, id)
		s.subjects.Entry(id).Count = 0
		return true
	})
	st := &s.state
	st.Msgs, st.Bytes, st.First = 0, 0, st.Last+1
	for _, g := range s.segments {
		if err := s.load(g); err != nil {
			return err
		}
		for i := g.head; i < g.n; i++ {
			if g.isDead(i) {
				continue
			}
			seq, e := g.seq(i), s.subjects.Entry(g.entries[i].id)
			if e.Count == 0 {
				e.First = seq
			}
			e.Last = seq
			e.Count++
			_, size := g.span(i)
			st.Msgs++
			st.Bytes += s.counted(size, g.entries[i].at&hasHeader != 0)
			st.First = min(st.First, seq)
		}
	}
	for _, id := range ids {
		if s.subjects.Entry(id).Count == 0 {
			s.subjects.Remove(id)
		}
	}
	return nil
}

// Aside lists the damaged files of a folder that were set aside.
func Aside(fsys disk.FS, dir string) (names []string, err error) {
	list, err := fsys.List(dir)
	for _, f := range list {
		if filepath.Ext(f.Name) == AsideSuffix {
			names = append(names, filepath.Join(dir, f.Name))
		}
	}
	return names, err
}
