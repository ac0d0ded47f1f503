package consensus

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"dunlin/internal/engine/journal"
)

// Source is an owner that can send its state to a replica that needs entries which the journal no longer has. The
// replicas of other owners stay behind.
type Source interface {
	// Behind reports such a replica. It has to be followed by a call of [Log.Copied], whatever the result.
	Behind(l *Log, replica Node)
}

// Copied reports that a replica has everything that was done up to an index, from a copy of the state. 0 means that it
// does not, and may need another one.
func (g *Group) Copied(to Node, upTo uint64) (Effects, error) {
	return g.step(func() error {
		if upTo == 0 {
			g.raft.ReportSnapshot(uint64(to), raft.SnapshotFailure)
			return nil
		}
		term := g.raft.BasicStatus().GetTerm()
		err := g.raft.Step(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(to)), To: new(uint64(g.self)), Term: &term, Index: &upTo})
		if errors.Is(err, raft.ErrStepPeerNotFound) {
			return nil // it was removed
		}
		g.raft.ReportSnapshot(uint64(to), raft.SnapshotFailure) // has an effect only if the next entry is already gone
		return err
	})
}

// feed makes the owner send its state to replicas that are too far behind. The caller holds the lock.
func (l *Log) feed(behind []Node) {
	for _, replica := range behind {
		if source, ok := l.owner.(Source); ok {
			source.Behind(l, replica)
		}
	}
}

// Rest calls take for the commands after an index that this server has, whether they are committed or not. It is for a
// group that will never have a leader again.
func (l *Log) Rest(after uint64, take func(at journal.Position, body []byte)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for from, last := after+1, l.group.log.last.Index; from <= last; {
		list, err := l.group.log.Entries(from, last+1, entriesBytes)
		if err != nil {
			return err
		}
		for _, e := range list {
			if entry := toDisk(e); e.GetType() == pb.EntryNormal && len(entry.Body) > 0 {
				take(entry.At, entry.Body)
			}
		}
		from += uint64(len(list))
	}
	return nil
}

// Replay calls take for the commands after one index and up to another, which were applied and not released. The group
// continues in the meantime.
func (l *Log) Replay(after, upTo uint64, take func(body []byte) error) error {
	disk := journalDisk{journal: l.groups.o.Journal, id: l.id}
	for after < upTo {
		list, err := disk.Read(after+1, upTo+1, entriesBytes)
		if err != nil {
			return err
		}
		for _, e := range list {
			if e.Kind == kindMembers || len(e.Body) == 0 {
				continue
			}
			if err := take(e.Body); err != nil {
				return err
			}
		}
		after += uint64(len(list))
	}
	return nil
}

// Last is the last entry that this server has.
func (l *Log) Last() journal.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.group.log.last
}

// Copied tells the group the result of a copy. See [Group.Copied].
func (l *Log) Copied(to Node, upTo uint64) {
	l.step(func() (Effects, error) { return l.group.Copied(to, upTo) })
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.kept.copies, to)
}

// suspendLook is how often Suspend checks whether the disk is done.
const suspendLook = 10 * time.Millisecond

// Suspend stops this server from taking part until the group is opened again, which returns the same Log. It is for a
// state that was copied up to a position. If the log has already reached that position, it continues, and the result is
// false: the copy is not needed, and its sender may assume that this server has it.
func (l *Log) Suspend(ctx context.Context, at journal.Position) (needed bool, err error) {
	l.suspending.Add(1) // under load, there would always be another write to wait for
	defer l.suspending.Add(-1)
	for ctx.Err() == nil {
		done, needed, err := l.suspend(at)
		if done {
			return needed, err
		}
		time.Sleep(suspendLook)
	}
	return false, ctx.Err()
}

var errStopped = errors.New("this server takes no part in the group")

func (l *Log) suspend(at journal.Position) (done, needed bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue.Lock()
	defer l.queue.Unlock()
	switch {
	case l.suspended: // the group could not be opened again yet
		return true, true, nil
	case l.stopped:
		return true, false, errStopped
	case l.group.raft.BasicStatus().GetCommit() >= at.Index, l.groups.o.Journal.Term(l.id, at.Index) == at.Term:
		return true, false, nil
	case len(l.queue.writes) > 0 || l.queue.active:
		return false, false, nil
	}
	l.stopped, l.suspended = true, true
	l.noReads()
	l.group.log.tail.release()
	return true, true, nil
}

// resumed returns the log of a group that was suspended, or a new one.
func (gs *Groups) resumed(id journal.ID) *Log {
	gs.mu.RLock()
	l := gs.byID[id]
	gs.mu.RUnlock()
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.suspended {
			l.journal.Leave()
			return l
		}
	}
	return &Log{groups: gs, id: id}
}

// stale reports that the journal's entries did not lead to a state, because that was copied.
func (gs *Groups) stale(id journal.ID, state journal.Position) bool {
	term := gs.o.Journal.Term(id, state.Index)
	return term != 0 && state.Term != 0 && term != state.Term
}

// How long the journal keeps entries that only followers still need: reading them costs less than a copy.
const (
	keptFor  = 5 * time.Minute
	absentIn = 2 * time.Second // a follower that is silent for that long is away
)

// kept is what the journal keeps for other replicas.
type kept struct {
	wanted   uint64             // the owner no longer needs entries up to here,
	released uint64             // and the log has released them up to here
	since    time.Time          // when the two began to differ
	heard    map[Node]time.Time // followers, since then
	copies   map[Node]uint64    // by replica: the index up to which its copy will go
}

// Keep makes the journal keep everything after an index, for a replica that is receiving a copy up to there. It ends
// with [Log.Copied].
func (l *Log) Keep(replica Node, after uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kept.copies == nil {
		l.kept.copies = map[Node]uint64{}
	}
	l.kept.copies[replica] = after
}

// Release reports that a checkpoint includes everything up to an index.
func (l *Log) Release(upTo uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept.wanted = max(l.kept.wanted, upTo)
	l.release()
	if l.holds() && !l.stopped {
		l.group.wake()
		l.noteSleep()
	}
}

// holds reports whether the journal keeps something for others that the owner no longer needs. The caller holds the
// lock.
func (l *Log) holds() bool { return l.kept.wanted > l.kept.released }

// release releases the journal entries that no follower will need soon. The caller holds the lock.
func (l *Log) release() {
	k := &l.kept
	if !l.holds() {
		return
	}
	now := time.Now()
	if k.since.IsZero() {
		k.since, k.heard = now, map[Node]time.Time{}
	}
	upTo := k.wanted
	if !l.stopped && now.Sub(k.since) < keptFor && !l.groups.o.Journal.Crowded() {
		upTo = min(upTo, l.slowest(now))
	}
	if upTo > k.released {
		k.released = upTo
		if term := l.groups.o.Journal.Term(l.id, upTo); term != 0 { // Raft needs it for as long as the next entry exists
			l.disk.applied = journal.Position{Index: upTo, Term: term}
		}
		l.journal.Release(upTo)
	}
	if upTo == k.wanted {
		k.since = time.Time{}
	}
}

// slowest is the index that all followers have reached, except for those that are away, or will reach with their
// copies.
func (l *Log) slowest(now time.Time) uint64 {
	k, index := &l.kept, l.kept.wanted
	for _, after := range k.copies {
		index = min(index, after)
	}
	if !l.group.leads {
		return index
	}
	l.group.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.RecentActive || k.heard[Node(id)].IsZero() {
			k.heard[Node(id)] = now
		}
		if Node(id) != l.group.self && p.State != tracker.StateSnapshot && now.Sub(k.heard[Node(id)]) < absentIn {
			index = min(index, p.Match)
		}
	})
	return index
}
