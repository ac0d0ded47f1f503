package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/invariant"
	"dunlin/internal/base/packed"
	"dunlin/internal/core/subjects"

	"github.com/klauspost/compress/s2"
)

// The state of a stream is a file, NUMBER.state: stateMagic, then blocks. The first
// block has everything, each later one what has changed since. When the changes
// outgrow the first block, the next checkpoint begins a new file. A block, little
// endian:
//
//	0  "\xd0part"
//	5  length of the content      uint32
//	9  CRC-32C of the content     uint32
//	13 content, compressed by S2
//
// The content; numbers are varints where nothing else is said:
//
//	index of the last command in this state
//	number of the newest segment
//	messages, bytes, first sequence, last sequence, time of the last message
//	number of segments, and for each:
//	  number, first sequence, how many sequences it spans
//	  entries, bytes of records, dead entries at its front, entries that live, their bytes
//	  bytes of the records in the file, length of the index, CRC-32C of the index
//	  flags: 1 dead entries follow, 2 compressed, 4 to be erased   uint8
//	  with flag 1: number of words, a bit for each dead entry      uint64 each
//	number of records to overwrite, and for each: segment, offset, length
//	number of subjects, and for each:
//	  its number, messages
//	  unless it has none: first sequence, last - first, length and text
//	length and state of each Part
//
// Without flag 1, the dead entries are those of the block before.
const (
	stateMagic   = "dunlin stream state 2\n"
	firstMagic   = "dunlin stream state 1\n" // before there were stream.Rules, otherwise the same
	blockMagic   = "\xd0part"
	blockHead    = len(blockMagic) + 8
	changesSmall = 1 << 20 // for fewer changes, no new file is needed
)

// Flags after the numbers of a segment.
const (
	hasDead = 1 << iota
	isPacked
	isWipe
)

type stateLog struct {
	number uint64 // of the file
	size   int64  // how much of it is written
	first  int64  // the size of its first block
	whole  bool   // the next checkpoint has to be complete
	busy   bool
}

// Part is the state of another component, saved together with the store's.
type Part interface {
	// Save appends what has changed since the last call, or everything.
	Save(dst []byte, whole bool) []byte
}

// erasure is a record that has to be overwritten.
type erasure struct {
	number   uint64
	at, size int
}

// Checkpoint is the state at one moment, while it is being written.
type Checkpoint struct {
	Applied uint64

	s        *Store
	block    []byte
	fresh    bool // it begins a new file
	created  bool // there are segments that the last one did not contain
	sync     []namedFile
	gone     []string
	unused   int64
	leaving  bool // one of them contains something that was erased
	erasures []erasure
	into     []namedFile
	rewrite  *rewrite
	copied   error // the result of the rewrite
	lost     bool  // data that was written to a segment may be missing
}

type namedFile struct {
	disk.File
	name string
}

var errBusy = errors.New("the last checkpoint is not finished")

func (s *Store) statePath(number uint64) string {
	return filepath.Join(s.opts.Dir, fmt.Sprintf("%016x.state", number))
}

// Checkpoint records the state after the command with the index applied. The caller then calls Write on any goroutine,
// while the store is being used, and finally Finish. Only then may the journal forget the commands up to applied.
func (s *Store) Checkpoint(applied uint64, parts ...Part) (*Checkpoint, error) {
	if s.opts.FS == nil {
		return nil, errors.New("a store in memory has no checkpoints")
	}
	if s.log.busy {
		return nil, errBusy
	}
	if n := len(s.segments); n > 0 {
		if err := s.flush(s.segments[n-1]); err != nil {
			return nil, err
		}
	}
	if invariant.Enabled {
		s.verify()
	}
	l, c := &s.log, &Checkpoint{Applied: applied, s: s}
	for _, g := range s.segments {
		if err := s.prepare(c, g); err != nil {
			return nil, fmt.Errorf("segment %s: %w", s.path(g.number), err)
		}
	}
	whole := l.whole || l.first == 0 || l.size-l.first > max(l.first, changesSmall)
	c.fresh, c.created, c.gone, c.unused, c.leaving = whole, s.created, s.gone, s.unused, s.leaving
	s.gone, s.unused, s.leaving, s.created = nil, 0, false, false
	named := len(s.changed)
	if whole {
		named = s.subjects.Len()
	}
	// With a million subjects, a growing slice would leave more garbage than the stream takes up.
	body := binary.AppendUvarint(make([]byte, 0, 1<<10+named*(s.subjects.NameBytes()+16)), applied)
	body = s.save(body, whole)
	for _, p := range parts {
		body = packed.AppendBytes(body, p.Save(nil, whole))
	}
	c.block = encodeBlock(body)
	for _, g := range s.segments {
		if g.unsync {
			c.sync = append(c.sync, namedFile{g.file, s.path(g.number)})
			g.unsync, g.syncing = false, true
		}
	}
	s.erasures = s.erasures[:0]
	c.rewrite = s.planRewrite()
	l.busy, l.whole = true, false
	return c, nil
}

func encodeBlock(body []byte) []byte {
	block := make([]byte, blockHead+s2.MaxEncodedLen(len(body)))
	content := s2.Encode(block[blockHead:], body)
	copy(block, blockMagic)
	binary.LittleEndian.PutUint32(block[len(blockMagic):], uint32(len(content)))
	binary.LittleEndian.PutUint32(block[len(blockMagic)+4:], crc32.Checksum(content, castagnoli))
	return block[:blockHead+len(content)]
}

// prepare truncates a file to the length in the state, and opens it if something in it has to be erased.
func (s *Store) prepare(c *Checkpoint, g *segment) error {
	if end := g.stored + g.foot; g.beyond > end {
		f, err := s.fileOf(g)
		if err == nil {
			err = f.Truncate(int64(end))
		}
		if err != nil {
			return err
		}
	}
	g.beyond = 0
	for _, e := range s.erasures {
		if e.number != g.number {
			continue
		}
		f, err := s.fileOf(g)
		if err != nil {
			return err
		}
		g.syncing = true
		c.erasures = append(c.erasures, e)
		c.into = append(c.into, namedFile{f, s.path(g.number)})
	}
	return nil
}

// save appends the store's own state.
func (s *Store) save(b []byte, whole bool) []byte {
	st := &s.state
	for _, v := range []uint64{s.number, st.Msgs, st.Bytes, st.First, st.Last, uint64(st.LastTime), uint64(len(s.segments))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, g := range s.segments {
		for _, v := range []uint64{g.number, g.base, g.last - g.base + 1, uint64(g.n), uint64(g.size), uint64(g.head), uint64(g.live), g.bytes, uint64(g.stored), uint64(g.foot), uint64(g.sum)} {
			b = binary.AppendUvarint(b, v)
		}
		flags := byte(0)
		if g.packed {
			flags |= isPacked
		}
		if g.wipe {
			flags |= isWipe
		}
		if !whole && !g.dirty {
			b = append(b, flags)
			continue
		}
		g.dirty = false
		b = append(b, flags|hasDead)
		b = binary.AppendUvarint(b, uint64(len(g.dead)))
		for _, word := range g.dead {
			b = binary.LittleEndian.AppendUint64(b, word)
		}
	}
	if whole {
		s.changed = s.changed[:0]
		s.subjects.All(func(id subjects.ID) bool {
			s.changed = append(s.changed, id)
			return true
		})
	}
	b = binary.AppendUvarint(b, uint64(len(s.erasures)))
	for _, e := range s.erasures {
		for _, v := range []uint64{e.number, uint64(e.at), uint64(e.size)} {
			b = binary.AppendUvarint(b, v)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(s.changed)))
	for _, id := range s.changed {
		e := s.subjects.Entry(id)
		b = binary.AppendUvarint(b, uint64(id))
		b = binary.AppendUvarint(b, e.Count)
		if e.Count > 0 {
			b = binary.AppendUvarint(b, e.First)
			b = binary.AppendUvarint(b, e.Last-e.First)
			b = packed.AppendBytes(b, s.subjects.Name(id))
		}
	}
	if s.changed = s.changed[:0]; whole && cap(s.changed) > 1<<16 {
		s.changed = nil
	}
	s.epoch++
	return b
}

// Write makes the checkpoint durable. It may take long, and uses nothing that the store changes in the meantime.
func (c *Checkpoint) Write() error {
	s, l := c.s, &c.s.log
	for _, f := range c.sync {
		if err := f.SyncInPieces(); err != nil {
			c.lost = true
			return fmt.Errorf("segment %s: %w", f.name, err)
		}
	}
	if c.created { // the state must not name a file that could disappear in a crash
		if err := s.syncDir(); err != nil {
			return err
		}
	}
	if c.fresh {
		if err := c.begin(); err != nil {
			return err
		}
	} else if err := c.goOn(); err != nil {
		return fmt.Errorf("state %s: %w", s.statePath(l.number), err)
	}
	for i, e := range c.erasures {
		err := eraseIn(c.into[i], e)
		if err == nil {
			err = c.into[i].Sync()
			c.lost = err != nil // including newer data, and no later sync would report it
		}
		if err != nil {
			return fmt.Errorf("segment %s, erasing: %w", c.into[i].name, err)
		}
	}
	for _, name := range c.gone {
		if err := disk.Remove(s.opts.FS, name); err != nil {
			return err
		}
	}
	if r := c.rewrite; r != nil {
		c.copied = r.run(&s.opts)
		if f := r.into.file; c.copied != nil && f != nil { // the disk may be full because of it
			c.copied = errors.Join(c.copied, f.Close(), disk.Remove(s.opts.FS, r.name))
			r.into.file = nil
		}
	}
	return nil
}

// goOn appends the block to the existing ones.
func (c *Checkpoint) goOn() error {
	l := &c.s.log
	f, err := c.s.opts.FS.Open(c.s.statePath(l.number))
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(c.block, l.size); err == nil {
		err = f.Sync()
	}
	if err == nil {
		l.size += int64(len(c.block))
	} else {
		_ = f.Truncate(l.size) // if the store is opened again, it must not rely on a block that may only be in the cache
	}
	return errors.Join(err, f.Close())
}

// begin writes the block to a new file, and removes the previous one once that is durable. The file gets its final name
// when it is complete, so that damage to it cannot be mistaken for the result of a crash.
func (c *Checkpoint) begin() error {
	s, l := c.s, &c.s.log
	name := s.statePath(l.number + 1)
	text := append([]byte(stateMagic), c.block...)
	if err := disk.Replace(s.opts.FS, name, text); err != nil {
		return fmt.Errorf("state %s: %w", name, err)
	}
	old := s.statePath(l.number)
	l.number, l.size, l.first = l.number+1, int64(len(text)), int64(len(text))
	return disk.Remove(s.opts.FS, old)
}

func (s *Store) syncDir() error {
	if err := s.opts.FS.SyncDir(s.opts.Dir); err != nil {
		return fmt.Errorf("folder %s: %w", s.opts.Dir, err)
	}
	return nil
}

// Finish ends a checkpoint with the result of Write. After an error, the next one is complete again, unless [Store.Err]
// reports that the store has to be closed and reopened.
func (s *Store) Finish(c *Checkpoint, err error) error {
	s.log.busy = false
	for _, g := range s.segments {
		g.unsync = g.unsync || g.syncing && err != nil // Write may have failed before it got there
		g.syncing = false
	}
	if c.rewrite != nil {
		s.finishRewrite(c.rewrite, cmp.Or(err, c.copied))
	}
	if damage := new(DamageError); errors.As(c.copied, &damage) && s.damaged == nil {
		s.damaged = damage
	}
	for _, f := range s.closing {
		f.Close()
	}
	s.closing = nil
	if err == nil {
		return nil
	}
	if c.lost && s.err == nil {
		s.err = err
	}
	s.log.whole, s.created = true, true
	s.gone, s.unused, s.leaving = append(s.gone, c.gone...), s.unused+c.unused, s.leaving || c.leaving
	s.erasures = append(s.erasures, c.erasures...)
	return err
}

func eraseIn(f disk.File, e erasure) error {
	record := make([]byte, e.size)
	if _, err := f.ReadAt(record, int64(e.at)); err != nil {
		return err
	}
	eraseRecord(record)
	_, err := f.WriteAt(record, int64(e.at))
	return err
}
