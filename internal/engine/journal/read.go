package journal

import (
	"errors"
	"fmt"
	"io"
	"slices"
)

// Replay calls do for each entry that was not released, in order. After a restart, these are the entries that the
// owner's checkpoint lacks. The body is valid until do returns.
//
// It leaves out entries of a previous owner that were still being written at Join, because proposals replace them.
func (g *Group) Replay(do func(at Position, kind Kind, body []byte) error) error {
	return g.j.Replay(g.id, func(at Position, kind Kind, body []byte) error {
		if at.Index >= g.first {
			return nil
		}
		return do(at, kind, body)
	})
}

// Replay is for a group that has not been joined.
func (j *Journal) Replay(id ID, do func(at Position, kind Kind, body []byte) error) error {
	return j.read(id, func(r record, body []byte) error {
		return do(Position{r.index, r.term}, r.kind, body)
	})
}

// Has reports whether the journal has an entry of a group that was not released.
func (j *Journal) Has(id ID, index uint64) bool {
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	e := j.table.groups[id]
	return e != nil && index > e.released && index >= e.first && index < e.next()
}

// read calls do for each entry that a group needs, with the head of a whole entry, even if the journal contains it in
// parts.
func (j *Journal) read(id ID, do func(r record, body []byte) error) error {
	return j.readFrom(id, 0, do)
}

// readFrom starts at an index; 0 means the first entry that was not released.
func (j *Journal) readFrom(id ID, index uint64, do func(r record, body []byte) error) error {
	var buf []byte
	var from []part
	for ; ; index++ {
		from, index = j.find(id, index, from[:0])
		if len(from) == 0 {
			return nil
		}
		var r record
		var err error
		if r, buf, err = readParts(id, index, from, buf[:0]); err != nil {
			if now, _ := j.find(id, index, nil); !slices.Equal(now, from) {
				index-- // it was released or copied, and its file was reused
				continue
			}
			return err
		}
		if err := do(r, buf); err != nil {
			return err
		}
	}
}

// readParts reads an entry, and returns the head that it would have as a single record.
func readParts(id ID, index uint64, from []part, buf []byte) (r record, _ []byte, err error) {
	for _, p := range from {
		if r, buf, err = p.read(buf); err != nil {
			return r, buf, err
		}
		if r.group != id || r.index != index {
			return r, buf, p.damaged()
		}
	}
	if len(from) > 1 {
		r.size, r.sum, r.flags, r.part = uint32(len(buf)), checksum(buf), 0, 0
	}
	return r, buf, nil
}

// part is a record that can be read without the table.
type part struct {
	place
	file *file
	seed uint32
}

// find returns the parts of the first needed entry, starting at an index.
func (j *Journal) find(id ID, index uint64, to []part) ([]part, uint64) {
	t := &j.table
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.groups[id]
	if e == nil {
		return to, index
	}
	if index == 0 {
		index = max(e.first, e.released+1)
	}
	if index < e.next() && index >= e.first {
		e.each(index, func(p place) {
			f := t.file(p.file)
			to = append(to, part{p, f, f.seed})
		})
	}
	return to, index
}

// read appends the body to buf.
func (p *part) read(buf []byte) (record, []byte, error) {
	start := len(buf)
	buf = slices.Grow(buf, recordHead+int(p.size))
	raw := buf[start : start+recordHead+int(p.size)]
	if n, err := p.file.f.ReadAt(raw, int64(p.at)); n < len(raw) {
		if errors.Is(err, io.EOF) {
			err = p.damaged()
		}
		return record{}, buf, err
	}
	r, ok := parseRecord(raw, p.seed, p.at)
	body := raw[recordHead:]
	if !ok || r.size != p.size || r.sum != checksum(body) {
		return r, buf, p.damaged()
	}
	return r, buf[:start+copy(raw, body)], nil
}

func (p *part) damaged() error {
	return fmt.Errorf("the journal is damaged: %s at byte %d", p.file.name, p.at)
}

// Bounds are the first and the last position of a group's readable entries, including recently released ones. They are
// zero if there are none.
func (j *Journal) Bounds(id ID) (first, last Position) {
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	if e := j.table.groups[id]; e != nil && len(e.places) > 0 {
		end := e.next() - 1
		return Position{e.first, e.term(e.first)}, Position{end, e.term(end)}
	}
	return first, last
}

// Term is the term of an entry within the bounds, otherwise 0.
func (j *Journal) Term(id ID, index uint64) uint64 {
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	if e := j.table.groups[id]; e != nil && index >= e.first && index < e.next() {
		return e.term(index)
	}
	return 0
}

// ReadFrom calls do for the entries starting at an index, until it returns false. The body is valid during the call.
func (j *Journal) ReadFrom(id ID, index uint64, do func(at Position, kind Kind, body []byte) bool) error {
	err := j.readFrom(id, index, func(r record, body []byte) error {
		if !do(Position{r.index, r.term}, r.kind, body) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

var errEnough = errors.New("the reader has what it wants")
