package store

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/invariant"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/subjects"
)

// Options configure where a store keeps its messages. Sizes of 0 mean the default.
type Options struct {
	FS  disk.FS // nil: in memory
	Dir string  // its own folder

	SegmentBytes int // of records per segment
	SegmentMsgs  int
	TailBytes    int  // written to the file at once
	Compress     bool // compress segments once they are full
	IndexMsgs    int  // entries of indexes that stay in memory, in addition to the last segment's

	// Removals is the initial value of [Store.Removals]: it has to be higher than any value that users of the
	// previously open store know.
	Removals uint64

	// Goes reports whether the log continues after the command with that index. If the state ends there and the log
	// does not continue, the state was damaged, and not just truncated by a crash. nil: it does.
	Goes func(from uint64) bool
	// Suffices reports whether a state that ends with that command is recent enough. If it is not, files were deleted,
	// truncated or replaced by older ones. nil: it is.
	Suffices func(applied uint64) bool
	// Beside is the result of Resume. Open leaves its files alone, and does not keep it.
	Beside *Store

	frameBytes  int    // compressed at once
	subjectsMax uint64 // when a state is read
}

const (
	segmentBytes       = 64 << 20 // or a 16th of the disk, if that is small
	segmentBytesMin    = 1 << 20
	memorySegmentBytes = 4 << 20
	segmentMsgs        = 1 << 18
	tailBytes          = 256 << 10
	indexMsgs          = 4 << 20
	frameBytes         = 64 << 10
)

func (o *Options) setDefaults() {
	if o.FS == nil {
		o.SegmentBytes = cmp.Or(o.SegmentBytes, memorySegmentBytes)
	}
	o.SegmentBytes = min(cmp.Or(o.SegmentBytes, segmentBytes), 1<<30)
	o.SegmentMsgs = cmp.Or(o.SegmentMsgs, segmentMsgs)
	o.TailBytes = cmp.Or(o.TailBytes, tailBytes)
	o.IndexMsgs = cmp.Or(o.IndexMsgs, indexMsgs)
	o.frameBytes = cmp.Or(o.frameBytes, frameBytes)
	o.subjectsMax = cmp.Or(o.subjectsMax, 1<<30)
}

// Store holds the messages of one stream.
type Store struct {
	opts     Options
	state    stream.State
	subjects *subjects.Table
	segments []*segment // by sequence; messages are appended to the last one
	number   uint64     // of the newest segment
	copy     uint64     // the number before a copy's first file, otherwise 0
	progress Progress   // of a copy

	removed removed
	purged  purged
	watches []*Watch

	recent   subjects.ID // the subject of the last append
	isRecent bool

	changed []subjects.ID // since the last checkpoint
	epoch   uint32
	gone    []string // files that the next checkpoint no longer needs
	unused  int64    // bytes in them
	log     stateLog

	erasures []erasure   // for the next checkpoint
	leaving  bool        // a file in gone contains something that was erased
	closing  []disk.File // once the checkpoint is written
	created  bool        // there is a new segment since the last checkpoint
	err      error
	damaged  error
	saved    uint64 // the last sequence in the last checkpoint, for invariants

	opened  []*segment // segments with open files, the one used last at the end
	spare   *segment   // a dropped segment whose memory can be reused
	windows [4]window  // the first is what was written last, the others what was read
	clock   uint64
	indexed int    // entries of sealed segments in memory
	filled  uint64 // clock when the last segment was full
	moment  int    // see timeOf
}

var errTooLarge = errors.New("a message with its headers and subject has more than a store can hold")

func newStore(opts Options) *Store {
	opts.setDefaults()
	opts.Beside = nil
	return &Store{opts: opts, state: stream.State{First: 1}, subjects: subjects.New(), epoch: 1, removed: removed{all: opts.Removals}}
}

// State describes what is stored. First is one more than Last while there are no messages.
func (s *Store) State() stream.State {
	st := s.state
	st.Subjects = s.subjects.Len()
	if len(s.segments) > 0 && st.Msgs > 0 {
		m, err := s.oldest()
		s.found(nil, 0, err)
		st.FirstTime = m.Time
	}
	return st
}

// Append stores a message under the next sequence, and returns how many messages its subject now has.
func (s *Store) Append(time int64, subject, header, body []byte) (seq, count uint64, err error) {
	size := recordSize(len(subject), len(header), len(body))
	if size > recordMax || len(subject) > subjects.NameMax || len(header) >= 1<<24 {
		return 0, 0, errTooLarge
	}
	seq = s.state.Last + 1
	g, err := s.room(seq, size)
	if err != nil {
		return 0, 0, err
	}
	id := s.subject(subject)
	e := s.subjects.Entry(id)
	if e.Count == 0 {
		e.First = seq
	}
	e.Last = seq
	e.Count++
	s.touch(id, e)

	g.add(seq, g.size, len(header) > 0, id, time)
	g.tail = appendRecord(g.tail, seq, time, subject, header, body)
	g.size += size
	g.live++
	g.bytes += uint64(size)
	if s.state.Msgs == 0 {
		s.state.First = seq
	}
	s.state.Last, s.state.LastTime = seq, time
	s.state.Msgs++
	s.state.Bytes += s.counted(size, len(header) > 0)
	if s.opts.FS != nil && len(g.tail) >= s.opts.TailBytes {
		if err = s.flush(g); disk.IsFull(err) {
			err = nil // the journal has the message, too
		}
	}
	return seq, e.Count, err
}

// counted is a record's size as shown to users, which is the size in nats-server's stores.
func (s *Store) counted(size int, header bool) uint64 {
	if s.opts.FS != nil {
		return uint64(size)
	}
	if header {
		size -= headerTail
	}
	return uint64(size - (recordHead - 16))
}

// Size is how much Append would add to the state's Bytes.
func (s *Store) Size(subject, header, body int) uint64 {
	return s.counted(recordSize(subject, header, body), header > 0)
}

// verify compares counts that are kept in several places.
func (s *Store) verify() {
	msgs, before, st := uint64(0), uint64(0), &s.state
	for _, g := range s.segments {
		invariant.Check(g.live >= 0 && g.live <= g.n && g.head <= g.n, "segment %d: %d of %d messages live, from %d on", g.number, g.live, g.n, g.head)
		invariant.Check(g.base > before && g.last+1 >= g.base && g.last <= st.Last, "segment %d has the sequences %d to %d, behind %d, of %d", g.number, g.base, g.last, before, st.Last)
		msgs, before = msgs+uint64(g.live), g.last
	}
	invariant.Check(msgs == st.Msgs, "%d messages are counted, and segments have %d", st.Msgs, msgs)
	invariant.Check(st.First <= st.Last+1 && st.Msgs <= st.Last+1-st.First, "%d messages from %d to %d", st.Msgs, st.First, st.Last)
	invariant.Check(st.Last >= s.saved, "the last sequence goes back from %d to %d", s.saved, st.Last)
	s.saved = st.Last
}

// subject returns the number of a subject, quickly if it is the same as last time.
func (s *Store) subject(name []byte) subjects.ID {
	if s.isRecent && bytes.Equal(s.subjects.Name(s.recent), name) {
		return s.recent
	}
	s.recent, _ = s.subjects.Add(name)
	s.isRecent = true
	return s.recent
}

func (s *Store) touch(id subjects.ID, e *subjects.Entry) {
	if e.Mark != s.epoch && s.opts.FS != nil {
		e.Mark = s.epoch
		s.changed = append(s.changed, id)
	}
}

// room returns the segment for the next record.
func (s *Store) room(seq uint64, size int) (*segment, error) {
	likely := 0 // the number of messages in the previous one
	if n := len(s.segments); n > 0 {
		g := s.segments[n-1]
		if !g.sealed && (g.n == 0 || g.size+size <= s.opts.SegmentBytes && g.n < s.opts.SegmentMsgs && seq-g.base < 1<<32) {
			return g, nil
		}
		if err := s.seal(g); disk.IsFull(err) && g.size+size <= recordMax && seq-g.base < 1<<32 {
			return g, nil // it continues to accept messages until there is space
		} else if err != nil {
			return nil, err
		}
		if seq-g.base < 1<<32 { // otherwise it is not full, and the next one may get only one message
			likely = g.n
		}
		if g.live == 0 {
			s.dropSegment(n - 1)
		}
	}
	g := s.spare
	if s.spare = nil; g == nil {
		g = &segment{index: &index{entries: make([]entry, 0, likely)}}
		if s.opts.FS == nil && likely > 0 { // growing would copy it over and over
			g.tail = make([]byte, 0, s.opts.SegmentBytes)
		}
	}
	s.number++
	g.number, g.base, g.last = s.number, seq, seq-1
	s.segments = append(s.segments, g)
	return g, nil
}

// locate finds the entry of an existing message.
func (s *Store) locate(seq uint64) (*segment, int, error) {
	if seq < s.state.First || seq > s.state.Last {
		return nil, 0, nil
	}
	at := s.segmentOf(seq)
	if at < 0 {
		return nil, 0, nil
	}
	g := s.segments[at]
	if err := s.load(g); err != nil {
		return nil, 0, err
	}
	i := g.at(seq)
	if i == g.n || g.seq(i) != seq || g.isDead(i) {
		return nil, 0, nil
	}
	return g, i, nil
}

// segmentOf is the index of the last segment that begins at or before seq; -1 if all begin later.
func (s *Store) segmentOf(seq uint64) int {
	if n := len(s.segments); n > 0 && s.segments[n-1].base <= seq {
		return n - 1
	}
	at, found := slices.BinarySearchFunc(s.segments, seq, func(g *segment, seq uint64) int { return cmp.Compare(g.base, seq) })
	if !found {
		at--
	}
	return at
}

// Held is the number of messages and their size.
func (s *Store) Held() (msgs, bytes uint64) { return s.state.Msgs, s.state.Bytes }

// Skip makes the next sequence last+1, without messages in between.
func (s *Store) Skip(time int64, last uint64) {
	if last > s.state.Last {
		s.state.Last, s.state.LastTime = last, time
	}
	if s.state.Msgs == 0 {
		s.state.First = s.state.Last + 1
	}
}

// Remove removes one message. ok is false if it does not exist.
func (s *Store) Remove(seq uint64) (ok bool, err error) {
	g, i, err := s.locate(seq)
	if g == nil || err != nil {
		return false, err
	}
	return true, s.remove(g, i)
}

func (s *Store) remove(g *segment, i int) error {
	seq, header, id := g.seq(i), g.entries[i].at&hasHeader != 0, g.entries[i].id
	_, size := g.span(i)
	e := s.subjects.Entry(id)
	if e.Count > 1 && e.Last == seq {
		last, err := s.lastOf(id, seq) // this may unload g's index
		if err != nil {
			return err
		}
		e.Last = last
	}
	if seq != s.state.First {
		s.removed.note(seq, s.subjects.Name(id))
		for _, w := range s.watches {
			w.note(seq)
		}
	}
	if invariant.Enabled {
		invariant.Check(g.live > 0 && g.bytes >= uint64(size) && e.Count > 0 && s.state.Msgs > 0 && s.state.Bytes >= s.counted(size, header),
			"message %d of %d bytes is removed from %d messages of its subject, a segment with %d (%d bytes) and %+v", seq, size, e.Count, g.live, g.bytes, s.state)
	}
	g.kill(i)
	g.bytes -= uint64(size)
	s.state.Msgs--
	s.state.Bytes -= s.counted(size, header)
	s.touch(id, e)
	switch e.Count--; {
	case e.Count == 0:
		s.isRecent = s.isRecent && s.recent != id
		s.subjects.Remove(id)
	case e.Count == 1:
		e.First = e.Last
	case e.First == seq:
		e.First++ // at the earliest
	}
	switch last := s.segments[len(s.segments)-1]; {
	case g == last:
	case g.live == 0:
		s.dropSegment(slices.Index(s.segments, g))
	case s.opts.FS == nil && s.sparse(g): // with files, the next checkpoint does that
		r := s.rewriteFrom(slices.Index(s.segments, g))
		s.finishRewrite(r, r.run(&s.opts))
	}
	if seq == s.state.First {
		return s.findFirst()
	}
	return nil
}

// Unused is how many bytes the next checkpoint will free on the disk.
func (s *Store) Unused() int64 { return s.unused }

// findFirst updates the state after the first message was removed.
func (s *Store) findFirst() error {
	if s.state.Msgs == 0 {
		s.state.First = s.state.Last + 1
		return nil
	}
	g := s.segments[0]
	if err := s.load(g); err != nil {
		return err
	}
	s.state.First = g.seq(g.head)
	return nil
}

// dropSegment removes a segment without any remaining messages, and keeps its memory for the next one.
func (s *Store) dropSegment(at int) {
	g := s.segments[at]
	s.segments = slices.Delete(s.segments, at, at+1)
	if g.sealed && g.index != nil {
		s.indexed -= g.n
	}
	g.live, g.head = 0, g.n
	for i := range s.windows {
		if s.windows[i].of == g {
			s.windows[i].of = nil
		}
	}
	s.notOpen(g)
	if g.file != nil && s.log.busy { // the checkpoint may be syncing it
		s.closing = append(s.closing, g.file)
	} else if g.file != nil {
		g.file.Close()
	}
	if shared := g.number < s.copy; !shared && (g.file != nil || g.wrote > 0) { // the store next to a copy still uses it
		s.gone, s.unused = append(s.gone, s.path(g.number)), s.unused+int64(g.stored)
	}
	if s.spare == nil && g.index != nil && !g.held {
		x := g.index
		x.entries, x.moments, x.order, x.frames = x.entries[:0], x.moments[:0], x.order[:0], nil
		clear(g.dead)
		*g = segment{index: x, tail: g.tail[:0], dead: g.dead[:0]}
		s.spare = g
	}
}
