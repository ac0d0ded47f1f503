package consensus

import (
	"dunlin/internal/base/raftid"
	"dunlin/internal/engine/journal"
)

// Node is the number of a replica in its group, or of a server. A replica's number is never reused, not even by a
// server that has lost its data.
type Node = raftid.Node

// Entry is a command with its position. Entries without a body belong to Raft itself.
type Entry struct {
	At      journal.Position
	Kind    journal.Kind
	Body    []byte
	Members *Members // from this entry on, once it is applied; nil: unchanged
}

// Vote is what a replica must not forget about elections.
type Vote struct {
	Term    uint64
	For     Node
	Changed journal.Position // the last entry that has changed the members and is known to be committed
}

// Disk is where a group reads what was stored. It is called while the group takes a step, and may have to wait for the
// disk.
type Disk interface {
	// Bounds are the position before the first entry, and that of the last one.
	Bounds() (before, last journal.Position)
	// Term is the term of an index within the bounds.
	Term(index uint64) (uint64, error)
	// Read returns entries starting at an index, as many as fit into bytes, but at least one.
	Read(from, to uint64, bytes int) ([]Entry, error)
}
