package consensus

import (
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"dunlin/internal/engine/journal"
)

const (
	// budgetBytes limits the tails of all groups of a server together. Entries that are already applied may only fill
	// half of it, which leaves room for those that are about to be applied.
	budgetBytes = 64 << 20
	tailBytes   = 4 << 20 // limits the tail of one group
	// entryOverhead is the memory that an entry takes in addition to its data.
	entryOverhead = 128
	// chargeBytes is by how much a tail has to grow or shrink before it updates the budget between two ticks. This keeps
	// busy groups from writing to a shared counter for every entry.
	chargeBytes = 32 << 10
)

// Budget counts the memory in the tails of a server's groups. The zero value is ready to use.
type Budget struct{ used atomic.Int64 }

// tail caches the last entries of a group, because followers and the state machine read them soon after they are
// stored. They are all synced, so any of them may be dropped: they are then read from the disk, and a follower that
// needs one that the disk has released gets a copy of the state.
type tail struct {
	budget  *Budget
	entries []*pb.Entry      // without a gap
	before  journal.Position // the last entry that was dropped: a follower that has it can continue with the cached ones
	bytes   int64
	charged int64 // what the budget counts for this tail
}

func entrySize(e *pb.Entry) int64 { return int64(len(e.GetData())) + entryOverhead }

// from returns the entries starting at an index, or nil if that entry is not cached. The result is valid until the tail
// changes.
func (t *tail) from(index uint64) []*pb.Entry {
	if len(t.entries) == 0 {
		return nil
	}
	if first := t.entries[0].GetIndex(); index >= first && index-first < uint64(len(t.entries)) {
		return t.entries[index-first:]
	}
	return nil
}

// term returns the term of an entry, or 0 if the tail does not know it.
func (t *tail) term(index uint64) uint64 {
	if list := t.from(index); list != nil {
		return list[0].GetTerm()
	}
	if index == t.before.Index {
		return t.before.Term
	}
	return 0
}

// read returns the entries from one index up to another, as many as fit into most bytes, but at least one. It returns
// nil if the first one is not cached.
func (t *tail) read(from, to, most uint64) []*pb.Entry {
	list := t.from(from)
	if list == nil {
		return nil
	}
	size, n := uint64(0), 0
	for ; n < int(to-from); n++ {
		if size += uint64(len(list[n].GetData())); n > 0 && size > most {
			break
		}
	}
	return slices.Clone(list[:n])
}

// add appends entries. They may replace existing ones, and all after these.
func (t *tail) add(entries []*pb.Entry, applied uint64) {
	first := entries[0].GetIndex()
	if first <= t.before.Index {
		t.before = journal.Position{}
	}
	replaced := t.from(first)
	if n := len(t.entries); replaced == nil && n > 0 && t.entries[n-1].GetIndex()+1 != first {
		replaced = t.entries
	}
	t.forget(replaced)
	t.entries = append(t.entries[:len(t.entries)-len(replaced)], entries...)
	for _, e := range entries {
		t.bytes += entrySize(e)
	}
	t.trim(applied)
	if change := t.bytes - t.charged; change >= chargeBytes || change <= -chargeBytes {
		t.charge()
	}
}

// trim drops the oldest entries until the group and the server are within their limits.
func (t *tail) trim(applied uint64) {
	others := t.budget.used.Load() - t.charged
	for len(t.entries) > 0 {
		limit := int64(budgetBytes)
		if t.entries[0].GetIndex() <= applied {
			limit /= 2
		}
		if others+t.bytes <= limit && (t.bytes <= tailBytes || len(t.entries) == 1) {
			return
		}
		t.before = position(t.entries[0])
		t.forget(t.entries[:1])
		t.entries = t.entries[1:]
	}
	t.entries = nil
}

// forget frees some of the entries for the garbage collector. The caller removes their slots.
func (t *tail) forget(entries []*pb.Entry) {
	for _, e := range entries {
		t.bytes -= entrySize(e)
	}
	clear(entries)
}

// charge brings the budget up to date.
func (t *tail) charge() {
	if t.bytes != t.charged {
		t.budget.used.Add(t.bytes - t.charged)
		t.charged = t.bytes
	}
}

// release drops all entries.
func (t *tail) release() {
	if n := len(t.entries); n > 0 {
		t.before = position(t.entries[n-1])
	}
	t.entries, t.bytes = nil, 0
	t.charge()
}

// shrinkTail gives back the memory that the group can spare. A sleeping group needs no entries, unless the server of a
// member is down: when that returns, the entries may save it a copy of the whole state.
func (g *Group) shrinkTail() {
	t, m := &g.log.tail, &g.members
	if len(t.entries) == 0 {
		t.charge()
		return
	}
	away := func(n Node) bool { return n != g.self && !g.up(n) }
	if g.asleep && !slices.ContainsFunc(slices.Concat(m.Voters, m.Outgoing, m.Learners), away) {
		t.release()
		return
	}
	t.trim(g.log.applied.Index)
	t.charge()
}
