package consensus

import (
	"bytes"
	"errors"

	"go.etcd.io/raft/v3"

	"dunlin/internal/engine/journal"
)

// journalDisk is a group's log in the journal. A record contains the entry's kind and its body; for entries of Raft
// itself it is empty.
type journalDisk struct {
	journal *journal.Journal
	id      journal.ID
	applied journal.Position // in the checkpoint; earlier entries may be gone
	fresh   bool             // there was no entry after that when the log was opened
}

func diskBody(e *Entry) []byte {
	if len(e.Body) == 0 && e.Kind != kindMembers {
		return nil
	}
	return toRaft(e.Kind, e.Body)
}

// Bounds implements Disk. Only the position of the first entry is used, with which Raft can check what follows.
func (d *journalDisk) Bounds() (before, last journal.Position) {
	first, last := d.journal.Bounds(d.id)
	switch {
	case d.fresh:
		d.fresh = false
		return d.applied, d.applied
	case last.Index < d.applied.Index || last.Index == 0:
		return d.applied, d.applied
	case first.Index == d.applied.Index+1: // none that the checkpoint already includes
		return d.applied, last
	case first.Index == 1:
		return journal.Position{}, last
	}
	return first, last
}

// Term implements Disk.
func (d *journalDisk) Term(index uint64) (uint64, error) {
	if term := d.journal.Term(d.id, index); term != 0 {
		return term, nil
	}
	if index == d.applied.Index && d.applied.Term != 0 { // released, but a follower may continue from it
		return d.applied.Term, nil
	}
	return 0, raft.ErrCompacted
}

// Read implements Disk.
func (d *journalDisk) Read(from, to uint64, size int) (list []Entry, err error) {
	err = d.journal.ReadFrom(d.id, from, func(at journal.Position, _ journal.Kind, body []byte) bool {
		if at.Index != from+uint64(len(list)) || at.Index >= to || len(list) > 0 && len(body) > size {
			return false
		}
		if len(body) > 0 && body[0] == 0 { // it was erased, so a follower that lacks it needs a copy of the state
			return false
		}
		size -= len(body)
		e := Entry{At: at, Kind: journal.Control}
		if len(body) > 0 {
			e.Kind, e.Body = journal.Kind(body[0]), bytes.Clone(body[1:])
		}
		list = append(list, e)
		return true
	})
	if err != nil && errors.Is(d.journal.Refusing(), journal.ErrClosed) {
		return nil, journal.ErrClosed // and so are its files
	}
	if err == nil && len(list) == 0 {
		err = raft.ErrCompacted
	}
	return list, err
}
