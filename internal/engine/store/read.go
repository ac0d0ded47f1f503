package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"dunlin/internal/core/stream"
)

// DamageError means that a file does not contain what was written to it.
type DamageError struct {
	File   string
	Offset int64
	Err    error
}

func (e *DamageError) Error() string {
	var fault *fs.PathError
	if errors.As(e.Err, &fault) { // the disk could not read it, perhaps only temporarily
		return fmt.Sprintf("%s cannot be read at byte %d: %v; check the disk and start the server again", e.File, e.Offset, fault.Err)
	}
	return fmt.Sprintf("%s is damaged at byte %d: %v; restore the file, or delete the stream and fetch it again", e.File, e.Offset, e.Err)
}

func (e *DamageError) Unwrap() error { return e.Err }

// window is a part of a segment's file that is in memory.
type window struct {
	of     *segment // nil: of none
	source int      // used instead in a rewrite
	at     int
	data   []byte
	used   uint64
}

const (
	readAhead = 128 << 10
	readSome  = 4 << 10
)

// Load returns a message. Its slices are valid until the next call of any method.
func (s *Store) Load(seq uint64) (m stream.Message, ok bool, err error) {
	g, i, err := s.locate(seq)
	if g == nil || err != nil {
		return m, false, err
	}
	at, size := g.span(i)
	record, err := s.view(g, at, size)
	if err != nil {
		return m, false, err
	}
	m, got, err := parseRecord(record)
	switch {
	case err != nil:
		return m, false, s.damage(g, at, err)
	case got != size || m.Seq != seq:
		return m, false, s.damage(g, at, fmt.Errorf("found message %d of %d bytes instead of message %d of %d bytes", m.Seq, got, seq, size))
	}
	return m, true, nil
}

func (s *Store) damage(g *segment, at int, err error) error {
	if s.opts.FS == nil {
		return fmt.Errorf("memory is damaged: %w", err)
	}
	found := &DamageError{s.path(g.number), int64(at), err}
	if s.damaged == nil {
		s.damaged = found
	}
	return found
}

// Damaged is the first damage that was found since Open, nil if there was none.
func (s *Store) Damaged() error { return s.damaged }

// view returns the bytes of a record, from memory if possible. For a client that continues to read at the end of a
// window, it reads the whole next part of the file.
func (s *Store) view(g *segment, at, size int) ([]byte, error) {
	if at >= g.wrote {
		return g.tail[at-g.wrote : at-g.wrote+size], nil
	}
	s.clock++
	oldest, length := &s.windows[1], readSome
	for i := range s.windows {
		w := &s.windows[i]
		if w.of == g && at >= w.at && at <= w.at+len(w.data) {
			if at+size <= w.at+len(w.data) {
				w.used = s.clock
				return w.data[at-w.at : at-w.at+size], nil
			}
			if length = readAhead; i > 0 {
				oldest = w
				break
			}
		} else if i > 0 && w.used < oldest.used {
			oldest = w
		}
	}
	oldest.of, oldest.used = nil, s.clock
	x, err := s.extent(g)
	if err != nil {
		return nil, err
	}
	if err := x.fill(oldest, at, max(length, size)); err != nil {
		s.damaged = cmp.Or(s.damaged, err)
		return nil, err
	}
	oldest.of = g
	return oldest.data[at-oldest.at : at-oldest.at+size], nil
}
