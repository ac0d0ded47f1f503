package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/packed"
)

// An unfinished copy survives a restart. Its file NUMBER.copy then has the format of a state with one block, whose only
// part names the owner of the copy. Unlike a checkpoint, it does not replace the store next to the copy.

// Progress is what an unfinished copy has so far.
type Progress struct {
	s     *Store
	added int // bytes of messages since it was last saved
	size  int // of what was written then
}

// Progress is only for a store from Beside, Onto or Resume.
func (s *Store) Progress() *Progress {
	s.progress.s = s
	return &s.progress
}

// progressShare is how many times larger than the saved state the messages between two saves are, at least.
const progressShare = 8

// Due reports whether enough was added to a copy to call Save: a segment, or more with many subjects.
func (p *Progress) Due() bool {
	return p.added >= max(p.s.opts.SegmentBytes, progressShare*p.size)
}

// Save makes the messages of a copy durable, so that Resume finds them. After an error, the copy has to be
// discarded.
func (p *Progress) Save(owner, since uint64) error {
	s := p.s
	for _, g := range s.segments {
		err := s.flush(g)
		if err == nil && g.unsync {
			err = g.file.SyncInPieces()
		}
		if err != nil {
			return fmt.Errorf("segment %s: %w", s.path(g.number), err)
		}
		g.unsync = false
	}
	if err := s.syncDir(); err != nil {
		return err
	}
	body := packed.AppendBytes(s.save(binary.AppendUvarint(nil, since), true), binary.AppendUvarint(nil, owner))
	text := append([]byte(stateMagic), encodeBlock(body)...)
	p.added, p.size = 0, len(text)
	return disk.Replace(s.opts.FS, s.copyPath(), text)
}

// Resume opens the unfinished copy in a folder as of its last [Progress.Save]. It returns nil if there is none. A copy that
// has another owner, or whose files are incomplete, is removed.
func Resume(opts Options, owner uint64) (_ *Store, since uint64, err error) {
	list, err := opts.FS.List(opts.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	begin := uint64(0)
	for _, f := range list {
		if number, kind, _ := parseName(f.Name); kind == copyKind {
			begin = max(begin, number)
		}
	}
	if err != nil || begin == 0 {
		return nil, 0, err
	}
	state, segments := indexFiles(list)
	if state > begin { // it was finished
		return nil, 0, nil
	}
	if opts.SegmentBytes, err = segmentSize(&opts); err != nil {
		return nil, 0, err
	}
	s, saved := newStore(opts), &Saved{}
	s.copy = begin
	if err = readBlocks(s, s.copyPath(), saved); err == nil {
		err = s.openSegments(segments)
	}
	switch {
	case err != nil && !errors.As(err, new(*DamageError)):
		return nil, 0, err
	case err != nil || len(saved.Parts) == 0 || !bytes.Equal(saved.Parts[0][0], binary.AppendUvarint(nil, owner)):
		return nil, 0, s.Discard()
	}
	s.log = stateLog{number: begin}
	for number := range segments { // the remaining ones were begun later, or have no messages left
		if number > begin {
			err = cmp.Or(err, opts.FS.Remove(s.path(number)))
		}
	}
	if err != nil {
		return nil, 0, err
	}
	return s, saved.Applied, nil
}

// Shares reports whether a copy uses segments of the store next to it.
func (p *Progress) Shares() bool {
	return slices.ContainsFunc(p.s.segments, func(g *segment) bool { return g.number < p.s.copy })
}

// Superseded lists the segments of the store next to a copy that the copy does not use.
func (p *Progress) Superseded() (names []string, err error) {
	s := p.s
	list, err := s.opts.FS.List(s.opts.Dir)
	_, segments := indexFiles(list)
	for _, g := range s.segments {
		delete(segments, g.number)
	}
	for number := range segments {
		if number < s.copy {
			names = append(names, s.path(number))
		}
	}
	return names, err
}
