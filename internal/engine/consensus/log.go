package consensus

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"dunlin/internal/engine/journal"
)

// log is the disk as Raft sees it. Raft itself remembers what is stored but not synced yet.
type log struct {
	disk   Disk
	saved  Saved
	before journal.Position // of the first entry
	last   journal.Position
	// applied is the last entry that was applied. The disk may have forgotten it, but the leader continues from there.
	applied journal.Position
	tail    tail
}

func newLog(disk Disk, saved Saved, budget *Budget) *log {
	l := &log{disk: disk, saved: saved, applied: saved.Applied, tail: tail{budget: budget}}
	l.before, l.last = disk.Bounds()
	return l
}

// stored adds entries that are synced. They may replace existing ones, and all after these.
func (l *log) stored(entries []*pb.Entry) {
	if len(entries) == 0 {
		return
	}
	l.tail.add(entries, l.applied.Index)
	l.last = position(entries[len(entries)-1])
}

func position(e *pb.Entry) journal.Position {
	return journal.Position{Index: e.GetIndex(), Term: e.GetTerm()}
}

// InitialState implements raft.Storage.
func (l *log) InitialState() (*pb.HardState, *pb.ConfState, error) {
	v := l.saved.Vote
	commit := max(l.saved.Applied.Index, v.Changed.Index)
	return &pb.HardState{Term: &v.Term, Vote: new(uint64(v.For)), Commit: &commit}, l.saved.Members.toRaft(), nil
}

// Entries implements raft.Storage.
func (l *log) Entries(from, to, most uint64) ([]*pb.Entry, error) {
	if from <= l.before.Index {
		return nil, raft.ErrCompacted
	}
	if list := l.tail.read(from, to, most); list != nil {
		return list, nil
	}
	read, err := l.disk.Read(from, to, int(min(most, 1<<30)))
	if err != nil {
		return nil, err
	}
	list := make([]*pb.Entry, len(read))
	for i := range read {
		list[i] = fromDisk(&read[i])
	}
	return list, nil
}

// Term implements raft.Storage.
func (l *log) Term(index uint64) (uint64, error) {
	switch {
	case index == l.last.Index:
		return l.last.Term, nil
	case index == l.before.Index:
		return l.before.Term, nil
	case index == l.applied.Index:
		return l.applied.Term, nil
	case index < l.before.Index:
		return 0, raft.ErrCompacted
	case index > l.last.Index:
		return 0, raft.ErrUnavailable
	}
	if term := l.tail.term(index); term != 0 {
		return term, nil
	}
	return l.disk.Term(index)
}

// LastIndex implements raft.Storage.
func (l *log) LastIndex() (uint64, error) { return l.last.Index, nil }

// FirstIndex implements raft.Storage.
func (l *log) FirstIndex() (uint64, error) { return l.before.Index + 1, nil }

// Snapshot implements raft.Storage. Raft requests one for a follower that needs what the disk no longer has. It only
// contains a position: the state is sent separately, see [Source].
func (l *log) Snapshot() (*pb.Snapshot, error) {
	l.before, _ = l.disk.Bounds()
	at, err := l.before, error(nil)
	if at.Index == 0 { // nothing is missing, but something was erased
		at.Index = 1
		if at.Term, err = l.Term(1); err != nil {
			return nil, raft.ErrSnapshotTemporarilyUnavailable
		}
	}
	_, members, err := l.InitialState()
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &at.Index, Term: &at.Term, ConfState: members}}, err
}

// An entry's data is its kind and its body. Entries of Raft itself have none.
func toRaft(kind journal.Kind, body []byte) []byte {
	return append(append(make([]byte, 0, 1+len(body)), byte(kind)), body...)
}

func toDisk(e *pb.Entry) Entry {
	at := position(e)
	if e.GetType() == pb.EntryConfChangeV2 {
		return Entry{At: at, Kind: kindMembers, Body: e.GetData()}
	}
	if data := e.GetData(); len(data) > 0 {
		return Entry{At: at, Kind: journal.Kind(data[0]), Body: data[1:]}
	}
	return Entry{At: at, Kind: journal.Control}
}

func fromDisk(e *Entry) *pb.Entry {
	out := &pb.Entry{Term: new(e.At.Term), Index: new(e.At.Index), Type: pb.EntryNormal.Enum()}
	if e.Kind == kindMembers {
		out.Type, out.Data = pb.EntryConfChangeV2.Enum(), e.Body
	} else if len(e.Body) > 0 {
		out.Data = toRaft(e.Kind, e.Body)
	}
	return out
}
