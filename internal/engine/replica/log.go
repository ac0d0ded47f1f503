package replica

import (
	"cmp"
	"errors"
	"sync/atomic"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// Log orders the commands of one stream and makes them durable. For a stream with a single replica, this server's
// journal is the log. The caller cannot tell the difference.
type Log interface {
	// Propose queues a command, and returns the position at which the owner will receive it, committed. If another
	// command is committed at that index, under a different term, this one never will be. The body must not be modified
	// until then. The kind says whether the command must be accepted when there is no space left for messages, and
	// whether it may get lost in a crash.
	Propose(body []byte, kind journal.Kind) (journal.Position, error)
	// Release reports that a checkpoint includes everything up to an index.
	Release(upTo uint64)
	// Replay calls take for the commands after one index and up to another, which were applied and not released.
	Replay(after, upTo uint64, take func(body []byte) error) error
	// Erase overwrites the matching commands up to an index, and returns when that is durable. They have been released.
	Erase(upTo uint64, matches func(command []byte) bool) error
	// Leave ends the owner's part. It is no longer called.
	Leave()
	// Drop forgets everything, because the stream was deleted.
	Drop()
}

// Owner is called by a log, in order, from any goroutine. It must not wait.
type Owner interface {
	// Committed passes on a command to apply.
	Committed(at journal.Position, body []byte)
	// Members passes on a command that has changed the replicas of the stream.
	Members(at journal.Position, m consensus.Members)
	// Leads reports that this server leads the stream in a term, after all commands of earlier terms were passed on.
	// Term 0 means that it follows.
	Leads(term uint64)
	// Failed: nothing more is committed until the log is opened again.
	Failed(err error)
}

// journalLog is the log of a stream with a single replica. It always leads.
type journalLog struct {
	journal *journal.Journal
	group   *journal.Group
	id      journal.ID
	owner   Owner

	proposed  atomic.Uint64 // the index of a replica's last command; the catalog proposes concurrently, and does not read it
	committed atomic.Uint64
}

// Committed implements journal.Owner.
func (l *journalLog) Committed(at journal.Position, body []byte) {
	l.owner.Committed(at, body)
	l.committed.Store(at.Index)
}

// Failed implements journal.Owner.
func (l *journalLog) Failed(err error) { l.owner.Failed(err) }

// JoinJournal joins a group of the journal whose commands up to applied are in a checkpoint, and calls replay for each
// of the others. When it returns, the owner leads.
func JoinJournal(j *journal.Journal, id journal.ID, applied uint64, owner Owner, relaxed bool, replay func(at journal.Position, body []byte) error) (Log, error) {
	l := &journalLog{journal: j, id: id, owner: owner}
	group, err := j.Join(id, journal.Position{Index: applied}, l, relaxed)
	if err != nil {
		return nil, err
	}
	l.group = group
	err = group.Replay(func(at journal.Position, _ journal.Kind, body []byte) error { return replay(at, body) })
	if err == nil {
		owner.Leads(group.Term())
	}
	return l, err
}

func (l *journalLog) Propose(body []byte, kind journal.Kind) (journal.Position, error) {
	at, err := l.group.Propose(kind, body)
	if err == nil {
		l.proposed.Store(at.Index)
	}
	return at, err
}

func (l *journalLog) Replay(after, upTo uint64, take func(body []byte) error) (failed error) {
	err := l.journal.ReadFrom(l.id, after+1, func(at journal.Position, _ journal.Kind, body []byte) bool {
		if at.Index <= upTo && len(body) > 0 {
			failed = take(body)
		}
		return at.Index < upTo && failed == nil
	})
	return cmp.Or(err, failed)
}

func (l *journalLog) Release(upTo uint64) { l.group.Release(upTo) }
func (l *journalLog) Erase(upTo uint64, matches func([]byte) bool) error {
	return l.journal.Erase(l.id, upTo, matches)
}

func (l *journalLog) Leave() {
	if l.group != nil {
		l.group.Leave()
	}
}
func (l *journalLog) Drop() { l.journal.Drop(l.id) }

// memoryLog is the log of a stream in memory: proposals are committed immediately.
type memoryLog struct {
	owner Owner
	last  journal.Position
}

func newMemoryLog(owner Owner) *memoryLog {
	owner.Leads(1)
	return &memoryLog{owner: owner, last: journal.Position{Term: 1}}
}

func (l *memoryLog) Propose(body []byte, _ journal.Kind) (journal.Position, error) {
	l.last.Index++
	l.owner.Committed(l.last, body)
	return l.last, nil
}

func (l *memoryLog) Replay(_, _ uint64, _ func([]byte) error) error { return errors.ErrUnsupported }

func (l *memoryLog) Release(uint64)                        {}
func (l *memoryLog) Erase(uint64, func([]byte) bool) error { return nil }
func (l *memoryLog) Leave()                                {}
func (l *memoryLog) Drop()                                 {}
