package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strings"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/packed"
	"dunlin/internal/core/subjects"

	"github.com/klauspost/compress/s2"
)

// Saved is the content of a checkpoint apart from the messages.
type Saved struct {
	Applied uint64 // the last command that the state includes
	// Parts are what each Part has written to the checkpoints, oldest first. The first of them is complete.
	Parts [][][]byte
}

// Recovery. The numbers mark the steps in the code below.
//
//  1. List the folder, and remove incomplete files with temporary names.
//  2. Read the newest state. Sync it first: the process that wrote it may have been killed before it did so, and old
//     segments and journal entries are released because of it. Its last block may be incomplete, if the log still has
//     the commands after the previous block; otherwise that is damage.
//  3. Sync the folder, then remove the older states.
//  4. Find the file of each segment in the state. A missing file, or one that is too short, is damage.
//  5. Remove the other segments: they were created after the state, and the log will fill them again, or their
//     messages are gone, or they belong to a copy ([Beside]) that was interrupted, and does not continue.
//  6. The owner applies the commands after [Saved].Applied. They overwrite what a segment contains beyond its length
//     in the state; the next checkpoint truncates the rest.
//
// Records are only read, and verified, when they are needed.

var errStateMissing = errors.New("the file with the state of its segments is missing")

// Open opens the store in a folder, or creates a new one. Its state is that of the last checkpoint; later commands have
// to be applied again.
func Open(opts Options) (*Store, *Saved, error) {
	saved := &Saved{}
	if opts.FS == nil {
		return newStore(opts), saved, nil
	}
	if err := opts.FS.MakeDir(opts.Dir); err != nil {
		return nil, nil, err
	}
	size, err := segmentSize(&opts)
	if err != nil {
		return nil, nil, err
	}
	opts.SegmentBytes = size
	s := newStore(opts)
	list, err := s.opts.FS.List(s.opts.Dir) // step 1
	if err != nil {
		return nil, nil, err
	}
	var states []uint64
	segments := map[uint64]int64{} // their lengths
	own, copies := 0, []string(nil)
	for _, f := range list {
		number, kind, ok := parseName(f.Name)
		if !ok || opts.Beside != nil && number >= opts.Beside.copy {
			continue
		}
		if strings.HasSuffix(kind, disk.Unfinished) {
			if err := disk.Remove(s.opts.FS, filepath.Join(s.opts.Dir, f.Name)); err != nil {
				return nil, nil, err
			}
		}
		switch kind {
		case "state":
			states = append(states, number)
		case "seg":
			if segments[number] = f.Size; len(copies) == 0 {
				own++
			}
		case copyKind: // the following files belong to the copy
			copies = append(copies, filepath.Join(s.opts.Dir, f.Name))
		}
	}
	err = s.readStates(states, saved) // steps 2 and 3
	if err == nil {
		err = checkState(s, saved.Applied, own)
	}
	if err == nil {
		err = s.openSegments(segments) // step 4
	}
	if err == nil {
		err = s.removeSegments(segments) // step 5
	}
	for _, name := range copies {
		if err == nil {
			err = s.opts.FS.Remove(name)
		}
	}
	if err != nil {
		s.Close()
		return nil, nil, err
	}
	return s, saved, nil
}

// checkState makes sure that no later state was lost, before the segments that it would name are removed.
func checkState(s *Store, applied uint64, segments int) error {
	outdated := s.opts.Suffices != nil && !s.opts.Suffices(applied)
	switch {
	case !s.HasState() && (outdated || segments > 0 && !s.goes(0)):
		return &DamageError{s.opts.Dir, 0, errStateMissing}
	case outdated:
		return &DamageError{s.statePath(s.log.number), s.log.size, errors.New("its last checkpoint is missing")}
	}
	return nil
}

// parseName parses the name of one of the store's files.
func parseName(name string) (number uint64, kind string, ok bool) {
	base, kind, _ := strings.Cut(name, ".")
	n, err := fmt.Sscanf(base, "%016x", &number)
	return number, kind, n == 1 && err == nil
}

// segmentSize is the maximum size of a store's segments, on a disk of that size.
func segmentSize(opts *Options) (int, error) {
	if opts.SegmentBytes > 0 {
		return opts.SegmentBytes, nil
	}
	size, err := opts.FS.Size(opts.Dir)
	return int(min(segmentBytes, max(size/16, segmentBytesMin))), err
}

// readStates reads the newest state (step 2), and removes older ones (step 3).
func (s *Store) readStates(numbers []uint64, saved *Saved) error {
	if len(numbers) == 0 {
		return nil
	}
	last := len(numbers) - 1
	if err := s.readState(numbers[last], saved); err != nil {
		return err
	}
	if err := s.syncDir(); err != nil {
		return err
	}
	for _, old := range numbers[:last] {
		if err := s.opts.FS.Remove(s.statePath(old)); err != nil {
			return err
		}
	}
	return nil
}

// readState reads the blocks of one file. The last one may be incomplete, unless it is the first: it was never
// confirmed.
func (s *Store) readState(number uint64, saved *Saved) error {
	s.log.number = number
	return readBlocks(s, s.statePath(number), saved)
}

func readBlocks(s *Store, name string, saved *Saved) error {
	f, err := s.opts.FS.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err == nil && size > 1<<32 {
		err = errors.New("it is larger than any state")
	}
	if err != nil {
		return fmt.Errorf("%s, %d bytes: %w", name, size, err)
	}
	if err := f.Sync(); err != nil { // see step 2
		return err
	}
	data := make([]byte, size)
	if n, err := f.ReadAt(data, 0); n < len(data) {
		return fmt.Errorf("%s: %w", name, err)
	}
	magic := data[:min(len(data), len(stateMagic))]
	switch string(magic) {
	case stateMagic:
	case firstMagic:
		s.log.whole = true // the next checkpoint begins a new file
	default:
		return &DamageError{name, 0, fmt.Errorf("it begins with %q, not %q (a later version of dunlin may know it)", magic, stateMagic)}
	}
	at := len(stateMagic)
	for {
		body, n, whole := readBlock(data[at:])
		if !whole {
			break
		}
		if err := s.restore(body, saved); err != nil {
			return &DamageError{name, int64(at), err}
		}
		if at += n; s.log.first == 0 {
			s.log.first = int64(at)
		}
	}
	if s.log.first == 0 {
		return &DamageError{name, int64(at), errors.New("its first part is not whole")}
	}
	if next := laterBlock(data[at:]); next > 0 {
		return &DamageError{name, int64(at), fmt.Errorf("a later part at byte %d is whole", at+next)}
	}
	s.subjects.Restored()
	if s.log.size = int64(at); s.log.size < size {
		if !s.goes(saved.Applied) {
			return &DamageError{name, int64(at), errors.New("its last part is not whole")}
		}
		s.log.whole = true // as above
	}
	return nil
}

func (s *Store) goes(from uint64) bool { return s.opts.Goes == nil || s.opts.Goes(from) }

func readBlock(data []byte) (body []byte, n int, ok bool) {
	if len(data) < blockHead || string(data[:len(blockMagic)]) != blockMagic {
		return nil, 0, false
	}
	length := int(binary.LittleEndian.Uint32(data[len(blockMagic):]))
	if length > len(data)-blockHead {
		return nil, 0, false
	}
	content := data[blockHead : blockHead+length]
	if crc32.Checksum(content, castagnoli) != binary.LittleEndian.Uint32(data[len(blockMagic)+4:]) {
		return nil, 0, false
	}
	body, err := s2.Decode(nil, content)
	return body, blockHead + length, err == nil
}

// laterBlock distinguishes damage from an incomplete end: after an incomplete block, there is no complete one.
func laterBlock(data []byte) int {
	for at := 1; at < len(data); {
		next := bytes.Index(data[at:], []byte(blockMagic))
		if next < 0 {
			return 0
		}
		if _, _, ok := readBlock(data[at+next:]); ok {
			return at + next
		}
		at += next + 1
	}
	return 0
}

// restore parses what Checkpoint has written.
func (s *Store) restore(body []byte, saved *Saved) error {
	r := packed.NewReader(body)
	saved.Applied = r.Uint()
	s.number = r.Uint()
	st := &s.state
	st.Msgs, st.Bytes, st.First, st.Last, st.LastTime = r.Uint(), r.Uint(), r.Uint(), r.Uint(), int64(r.Uint())
	known := map[uint64]*segment{}
	for _, g := range s.segments {
		known[g.number] = g
	}
	s.segments = nil
	for range r.Count(12) {
		g := &segment{number: r.Uint(), base: r.Uint()}
		g.last = g.base + r.Uint() - 1
		g.n, g.size, g.head, g.live, g.bytes = length(&r), length(&r), length(&r), length(&r), r.Uint()
		g.stored, g.foot, g.sum = length(&r), length(&r), uint32(r.Uint())
		g.sealed = g.foot > 0
		flags := r.Byte()
		g.packed, g.wipe = flags&isPacked != 0, flags&isWipe != 0
		if flags&hasDead != 0 {
			g.dead = make([]uint64, r.Count(8))
			for i := range g.dead {
				g.dead[i] = binary.LittleEndian.Uint64(r.Take(8))
			}
		} else if old := known[g.number]; old != nil {
			g.dead = old.dead
		}
		if !g.packed && g.stored != g.size || g.head > g.n || g.live > g.n || len(g.dead) > g.n/64+1 || g.sealed && g.foot < 8+entrySize*g.n {
			return errors.New("a segment's numbers do not fit together")
		}
		s.segments = append(s.segments, g)
	}
	s.erasures = s.erasures[:0]
	for range r.Count(3) {
		s.erasures = append(s.erasures, erasure{r.Uint(), length(&r), length(&r)})
	}
	if err := s.restoreSubjects(&r); err != nil {
		return err
	}
	for i := 0; r.Len() > 0; i++ {
		if i == len(saved.Parts) {
			saved.Parts = append(saved.Parts, nil)
		}
		saved.Parts[i] = append(saved.Parts[i], r.Bytes())
	}
	return r.Err()
}

// length parses a number of bytes or messages in a segment. Numbers that are too large become the largest possible one,
// which matches nothing else.
func length(r *packed.Reader) int { return int(min(r.Uint(), 1<<36)) }

// restoreSubjects first forgets all subjects in the block, because one of them may have got the number of another.
func (s *Store) restoreSubjects(r *packed.Reader) error {
	n, again := r.Count(2), *r
	for range n {
		id, count := r.Uint(), r.Uint()
		if id > s.opts.subjectsMax || r.Err() != nil {
			return packed.ErrCut
		}
		s.subjects.Forget(subjects.ID(id))
		if count > 0 {
			r.Uint()
			r.Uint()
			r.Bytes()
		}
	}
	*r, again = again, *r
	for range n {
		id, count := r.Uint(), r.Uint()
		if count > 0 {
			first, more := r.Uint(), r.Uint()
			e := s.subjects.Restore(subjects.ID(id), r.Bytes())
			e.First, e.Last, e.Count = first, first+more, count
		}
	}
	return again.Err()
}

// openSegments finds the files that belong to the state. The others remain in found.
func (s *Store) openSegments(found map[uint64]int64) error {
	for i, g := range s.segments {
		if err := s.openSegment(i, g, found); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) openSegment(i int, g *segment, found map[uint64]int64) error {
	name := s.path(g.number)
	size, there := found[g.number]
	if !there {
		return &DamageError{name, 0, errors.New("the file is missing")}
	}
	delete(found, g.number)
	if end := int64(g.stored + g.foot); size < end {
		return &DamageError{name, size, fmt.Errorf("%d bytes are missing at the end", end-size)}
	} else if size > end {
		g.beyond = int(size)
	}
	g.wrote = g.size
	if g.sealed {
		return nil
	}
	if i < len(s.segments)-1 {
		return &DamageError{name, 0, errors.New("it has no index, and is not the last segment")}
	}
	if g.n > g.size/recordHead {
		return &DamageError{name, 0, fmt.Errorf("the state says that it holds %d messages in %d bytes", g.n, g.size)}
	}
	g.index, g.unread = &index{entries: make([]entry, g.n, max(g.n, min(2*g.n+1024, s.opts.SegmentMsgs)))}, g.n
	return nil
}

func (s *Store) removeSegments(numbers map[uint64]int64) error {
	for number := range numbers {
		if err := s.opts.FS.Remove(s.path(number)); err != nil {
			return err
		}
	}
	return nil
}

const noID = ^subjects.ID(0)

// scanBytes are read at once: few enough to stay in the processor's cache.
const scanBytes = 256 << 10

// scan locates the messages that a segment had when it was opened, from their records. This only happens when one of
// them is needed, because a restart may have to open many segments.
func (s *Store) scan(g *segment) error {
	file, err := s.fileOf(g)
	if err != nil {
		return err
	}
	end, last, later := g.size, g.last, g.moments
	if g.n > g.unread {
		end, last = int(g.entries[g.unread].at&^hasHeader), g.seq(g.unread)-1
	}
	x := &segment{base: g.base, head: g.head, dead: g.dead, index: &index{entries: g.entries[:0]}}
	var data, buf []byte // what was read, starting at at
	for at := 0; at < end; {
		for need := recordNeeds(data); need > len(data) && at+len(data) < end; need = recordNeeds(data) {
			size := min(max(need, scanBytes), end-at)
			buf = slices.Grow(buf[:0], size)
			data = buf[:size]
			if n, err := file.ReadAt(data, int64(at)); n < size {
				return s.damage(g, at+n, err)
			}
		}
		m, size, err := parseRecord(data)
		if err != nil && g.isDead(x.n) { // it was being erased when the machine stopped
			m, size, err = parseHead(data)
		}
		if err != nil {
			return s.damage(g, at, err)
		}
		if m.Seq < g.base || m.Seq > last || x.n > 0 && m.Seq <= x.last || x.n == g.unread {
			return s.damage(g, at, fmt.Errorf("message %d does not belong here", m.Seq))
		}
		id, ok := s.subjects.Find(m.Subject)
		if !ok {
			if id = noID; !g.isDead(x.n) {
				return s.damage(g, at, fmt.Errorf("the state does not know %q, the subject of message %d", m.Subject, m.Seq))
			}
		}
		x.add(m.Seq, at, len(m.Header) > 0, id, m.Time)
		at, data = at+size, data[size:]
	}
	if x.n != g.unread {
		return s.damage(g, end, fmt.Errorf("it holds %d messages, and the state says %d", x.n, g.unread))
	}
	g.moments, g.unread = append(x.moments, later...), 0
	return nil
}

// Close closes the files and frees the memory. It saves nothing: the journal has everything since the last checkpoint.
func (s *Store) Close() error {
	var errs []error
	for _, g := range s.segments {
		if g.file != nil {
			errs = append(errs, g.file.Close())
		}
	}
	if s.opts.FS != nil {
		*s = Store{opts: s.opts, state: s.state, subjects: subjects.New(), removed: s.removed, log: s.log, err: s.err}
	}
	return errors.Join(errs...)
}
