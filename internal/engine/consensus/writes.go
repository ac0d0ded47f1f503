package consensus

import (
	"context"
	"errors"
	"slices"

	"dunlin/internal/engine/journal"
)

// pending is a write on its way to the disk.
type pending struct {
	last   journal.Position // of its entries; zero if it has none
	bytes  int64            // the memory of its entries, for as long as it counts as unapplied
	synced bool
	then   func() (Effects, error)
}

// store passes a step's writes to the journal. Votes come first, so a sync that includes the entries also includes the
// vote.
func (l *Log) store(e *Effects) error {
	if e.Vote == nil && len(e.Append) == 0 && e.Stored == nil {
		return nil
	}
	p := &pending{then: e.Stored}
	if n := len(e.Append); n > 0 {
		p.last = e.Append[n-1].At
	}
	for i := range e.Append {
		p.bytes += int64(len(e.Append[i].Body)) + entryOverhead
	}
	l.unapplied.add(p.bytes)
	nothing := e.Vote == nil && len(e.Append) == 0 // only waits for earlier writes
	p.synced = nothing
	l.queue.Lock()
	l.queue.writes = append(l.queue.writes, p)
	l.queue.Unlock()
	if nothing {
		l.finish(func(*pending) bool { return false })
		return nil
	}
	l.backlog = append(l.backlog, unwritten{p, e.Vote, e.Append})
	return l.flush()
}

// unwritten is what the journal has not accepted yet.
type unwritten struct {
	*pending
	vote    *Vote
	entries []Entry
}

// nextSize is the size of the record that has to be written next.
func (w *unwritten) nextSize() int {
	if w.vote != nil {
		return voteSize
	}
	return 1 + len(w.entries[0].Body)
}

// flush passes writes to the journal, in order. They never wait for the journal here: the caller may be the reader
// of a connection, or the clock of all groups. If the journal has no space left, not even in its reserve, they stay in
// the backlog until a later tick.
func (l *Log) flush() error {
	if l.awaitsRoom {
		return nil
	}
	for i := range l.backlog {
		switch err := l.write(&l.backlog[i]); {
		case err == nil:
			continue
		case errors.Is(err, journal.ErrBusy):
			l.flushLater(l.backlog[i].nextSize())
		case errors.Is(err, journal.ErrFull):
			l.outOfSpace = true
		default:
			return err
		}
		l.backlog = slices.Delete(l.backlog, 0, i)
		return nil
	}
	clear(l.backlog)
	l.backlog, l.outOfSpace = l.backlog[:0], false
	return nil
}

// flushLater calls flush as soon as the journal has room for an entry of a size. The caller holds the lock.
func (l *Log) flushLater(size int) {
	group := l.journal
	l.awaitsRoom = l.groups.o.Tasks.Go("consensus backlog", func(context.Context) {
		group.AwaitRoom(journal.Control, size)
		l.mu.Lock()
		l.awaitsRoom = false
		l.mu.Unlock()
		l.step(func() (Effects, error) { return Effects{}, l.flush() })
	})
}

// abandonWrites stops counting the writes of a log that has stopped: the journal may never report them. The caller
// holds the lock.
func (l *Log) abandonWrites() {
	l.queue.Lock()
	defer l.queue.Unlock()
	for _, w := range l.queue.writes {
		l.unapplied.add(-w.bytes)
		w.bytes = 0
	}
	l.backlog = nil
}

func (l *Log) write(w *unwritten) error {
	if w.vote != nil {
		done := func() {}
		if len(w.entries) == 0 {
			p := w.pending
			done = func() { l.finish(func(w *pending) bool { return w == p }) }
		}
		if err := l.groups.o.Votes.tryPut(l.id, promise{l.self, *w.vote}, done); err != nil {
			return err
		}
		w.vote = nil
	}
	for len(w.entries) > 0 {
		if err := l.journal.TryAppend(w.entries[0].At, journal.Control, diskBody(&w.entries[0])); err != nil {
			return err
		}
		w.entries = w.entries[1:]
	}
	return nil
}

// refusing is the reason why most replicas would not store a message.
func (l *Log) refusing() error {
	if err := l.groups.o.Journal.Refusing(); err != nil {
		return err
	}
	if full, voters := l.fullVoters(), len(l.group.members.Voters); full > 0 && 2*(voters-full) <= voters {
		return journal.ErrFull
	}
	return nil
}

// fullVoters counts the followers whose journals refuse messages.
func (l *Log) fullVoters() (full int) {
	for _, n := range l.group.members.Voters {
		if l.heard[n].full {
			full++
		}
	}
	return full
}

// finish records that a write is synced, and starts a goroutine that steps the group for each write whose predecessors
// are all synced.
func (l *Log) finish(which func(*pending) bool) {
	q := &l.queue
	q.Lock()
	defer q.Unlock()
	for _, w := range q.writes {
		if which(w) {
			w.synced = true
			break
		}
	}
	for len(q.writes) > 0 && q.writes[0].synced {
		if then := q.writes[0].then; then != nil {
			q.ready = append(q.ready, then)
		}
		l.unapplied.add(-q.writes[0].bytes)
		q.writes[0] = nil // otherwise its entries would stay in memory
		q.writes = q.writes[1:]
	}
	if len(q.ready) > 0 && !q.active {
		q.active = l.groups.o.Tasks.Go("consensus", func(context.Context) { l.respond() })
	}
}

func (l *Log) respond() {
	q := &l.queue
	for {
		q.Lock()
		ready := q.ready
		q.ready = nil
		q.active = len(ready) > 0
		q.Unlock()
		if len(ready) == 0 {
			return
		}
		for _, then := range ready {
			l.step(then)
		}
	}
}

// synced receives the calls of the journal.
type synced Log

func (s *synced) Committed(at journal.Position, _ []byte) {
	if at.Index > s.before {
		(*Log)(s).finish(func(w *pending) bool { return w.last == at && !w.synced })
	}
}

func (s *synced) Failed(err error) {
	l := (*Log)(s)
	l.groups.o.Tasks.Go("consensus", func(context.Context) {
		l.step(func() (Effects, error) { return Effects{}, err })
	})
}
