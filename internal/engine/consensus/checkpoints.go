package consensus

import "dunlin/internal/engine/journal"

// Once the journal has released the entries of a replica, only the replica's own files show that it ever had them. If
// those are deleted or replaced by older ones, it would take part in elections with less than it has confirmed. So the
// index of its last checkpoint is also kept with the votes, under a key of its own that earlier versions never look up.
func checkpointKey(id journal.ID) journal.ID { return ^id }

// Checkpointed is the highest index that a replica on this server has passed to [Log.NoteCheckpoint], or 0.
func (gs *Groups) Checkpointed(id journal.ID, replica Node) uint64 {
	return gs.o.Votes.Checkpointed(id, replica)
}

// Checkpointed is [Groups.Checkpointed] before there are any groups.
func (v *Votes) Checkpointed(id journal.ID, replica Node) uint64 {
	vote, _ := v.Of(checkpointKey(id), replica)
	return vote.Changed.Index
}

// NoteCheckpoint records that a checkpoint up to an index is durable. It has to precede Release, so that the record
// reaches the journal before the entries leave it.
func (l *Log) NoteCheckpoint(index uint64) {
	l.mu.Lock()
	self, stopped := l.self, l.stopped
	l.mu.Unlock()
	if stopped || index <= l.groups.Checkpointed(l.id, self) {
		return
	}
	p := promise{self, Vote{Changed: journal.Position{Index: index}}}
	_ = l.groups.o.Votes.put(checkpointKey(l.id), p, func() {}) // a full journal needs the release more than the record
}
