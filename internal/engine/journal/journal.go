package journal

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/invariant"
	"dunlin/internal/base/task"
)

// Options say where a journal is, and how much space it may use. Sizes of 0 have the default in brackets. Unless
// FileSize is set, a file has at most a 16th of the disk; the other defaults then shrink as well.
type Options struct {
	FS    disk.FS
	Dir   string // created if it does not exist; used only for the journal
	Tasks *task.Group

	// SyncInterval is for groups that are joined as Relaxed: their entries are committed once written, and synced after
	// this time at the latest.
	SyncInterval time.Duration // [2 min]

	// Pinned is called, on the journal's goroutine, with a group that holds the oldest file while the journal is longer
	// than Long: its owner should write a checkpoint.
	Pinned func(id ID, last uint64)

	// Stalled is called, on the journal's goroutine, with the reason why nothing is written or accepted: the disk is
	// full. It is called with nil when that is over.
	Stalled func(full error)
	// Losing is called by Open before it removes the only sign that entries may be lost: it sets a file aside, or begins
	// a new journal. An error ends Open.
	Losing func(why error) error

	FileSize int64 // [64 MiB]
	Total    int64 // of all files; new messages are refused at 90 % [4 GiB]
	Long     int64 // [256 MiB]
	Reserve  int64 // only for Control [8 MiB]
	Batch    int   // written and synced at once [4 MiB]
	Part     int   // a larger body is written in parts, with other entries in between [1 MiB]
	Waiting  int64 // accepted but not yet written: above that, Propose waits [64 MiB]

	// Older is for repairs: if an entry of a group is missing, the journal keeps the entries before it instead of those
	// after it.
	Older bool

	zeroBelow int // smaller batches are written over zeros [128 KiB]
}

// BodyMax is the largest body of an entry.
const BodyMax = 128 << 20

const (
	fileSizeMin = 1 << 20
	fileSizeMax = 64 << 20
)

// setDefaults uses the size of the disk.
func (o *Options) setDefaults(disk int64) {
	scale := int64(1) // by which a small disk divides the sizes
	if o.FileSize == 0 {
		for o.FileSize = fileSizeMax; o.FileSize > disk/16 && o.FileSize > fileSizeMin; o.FileSize /= 2 {
			scale *= 2
		}
	}
	o.Total = cmp.Or(o.Total, 4<<30/scale)
	o.Long = cmp.Or(o.Long, 256<<20/scale)
	o.Reserve = cmp.Or(o.Reserve, min(8<<20/scale, o.FileSize))
	o.Batch = cmp.Or(o.Batch, 4<<20/int(scale))
	o.Part = cmp.Or(o.Part, 1<<20/int(scale))
	o.Waiting = cmp.Or(o.Waiting, 64<<20)
	o.zeroBelow = cmp.Or(o.zeroBelow, 128<<10)
	o.SyncInterval = cmp.Or(o.SyncInterval, 2*time.Minute)
	if o.Stalled == nil {
		o.Stalled = func(error) {}
	}
	if o.Losing == nil {
		o.Losing = func(error) error { return nil }
	}
	if o.Pinned == nil {
		o.Pinned = func(ID, uint64) {}
	}
}

func (o *Options) check() error {
	switch {
	case o.FileSize < 16*blockSize || o.FileSize > 1<<31 || o.FileSize%blockSize != 0:
		return fmt.Errorf("a journal file of %d bytes: take a multiple of 4 KiB from 64 KiB to 2 GiB", o.FileSize)
	case o.Total < 4*o.FileSize:
		return fmt.Errorf("a journal of %d bytes: it needs at least four files of %d", o.Total, o.FileSize)
	case o.Part < blockSize || o.Batch < 2*o.Part || int64(o.Batch) > o.FileSize/4:
		return fmt.Errorf("batches of %d bytes, parts of %d: a part has 4 KiB, a batch two parts, a file four batches", o.Batch, o.Part)
	}
	return nil
}

var (
	// ErrFull refuses an entry because the disk or the journal is full. Entries that were already accepted are not
	// affected, and those of kind Control are accepted for longer.
	ErrFull = errors.New("no space left in the journal")
	// ErrBusy refuses an entry for which TryAppend would have to wait.
	ErrBusy = errors.New("the journal is busy")
	// ErrClosed refuses an entry after Close.
	ErrClosed = errors.New("the journal is closed")
)

// Journal is an open journal.
type Journal struct {
	o     Options
	lock  disk.Lock
	tasks *task.Group
	table table
	w     writer

	queue queue
	wake  chan struct{} // has one place; filled when the writer is idle

	progress  Progress
	syncs     atomic.Int64
	syncTime  atomic.Int64
	Stopwatch Stopwatch
}

// Syncs returns how many syncs there were since the start, and how long they took in total. Work that can wait leaves
// the disk to them.
func (j *Journal) Syncs() (n int64, took time.Duration) {
	return j.syncs.Load(), time.Duration(j.syncTime.Load())
}

// queue is shared by proposers and the writer. Its lock is held while an entry is appended.
type queue struct {
	mu       sync.Mutex
	room     sync.Cond
	entries  []entry
	bytes    int64 // accepted but not written, including overhead
	publish  int64 // how many bytes of kind Publish may be accepted,
	control  int64 // and of others
	limit    int64 // how many of kind Publish fit until the journal is too long
	demand   int64 // the most that a caller is waiting for
	full     bool  // the journal cannot grow now
	released bool  // there may be more room than these figures show,
	fresh    bool  // even more than the writer is about to find
	idle     bool  // the writer is waiting for wake
	erase    []erasure
	closed   error // why nothing is accepted any more
	groups   map[ID]*Group
}

// entry is an accepted entry.
type entry struct {
	group   *Group
	index   uint64
	term    uint64
	kind    Kind
	body    []byte
	written int // bytes of the body that have been written
}

// cost is an upper limit on the space for an entry: its parts, its entries in marks, and its share of the zeros after
// batches.
func (o *Options) cost(body int) int64 {
	parts := int64(body/o.Part + 1)
	return int64(body) + int64(body)/64 + parts*(recordHead+lastSize)
}

// Owner is told the results of a group's entries, in order. It is called from the journal's goroutine: it must not
// wait, and therefore must not propose.
type Owner interface {
	// Committed: the entry is durable. The journal no longer needs the body.
	Committed(at Position, body []byte)
	// Failed: nothing more will be committed until the next Open, which may or may not find the entries.
	Failed(err error)
}

// Group is a group that its owner has joined.
type Group struct {
	j       *Journal
	id      ID
	owner   Owner
	relaxed bool
	first   uint64 // index of the first entry that this owner proposes

	next uint64 // guarded by queue.mu
	term uint64 // same
	turn bool   // same; AwaitRoom has returned, so the next entry is accepted even if others have filled the queue again

	// Only the writer uses the following fields.
	held    uint64      // number of the batch in which an entry had to wait
	batch   uint64      // number of the last batch with an entry
	slot    int         // place in that batch's list
	done    Position    // the last one that was committed, for invariants
	appends atomic.Bool // another log decides the positions

	left    atomic.Bool
	dropped atomic.Bool // nothing more is written for it
}

// Position is an index of a group's log, with its term.
type Position struct{ Index, Term uint64 }

// Join takes part in a group. The owner's checkpoint includes everything up to applied, so the journal need not keep
// it. New entries get a higher term than all existing ones. The error is a *LostError if entries after applied are
// missing.
//
// Replay the journal's entries before proposing anything.
func (j *Journal) Join(id ID, applied Position, owner Owner, relaxed bool) (*Group, error) {
	j.table.mu.Lock()
	e := j.table.group(id)
	err := e.missing(applied.Index)
	next, term := applied.Index+1, applied.Term
	if err == nil {
		e.joined = true
		j.table.release(e, applied.Index)
		if len(e.places) > 0 {
			next, term = max(next, e.next()), max(term, e.terms[len(e.terms)-1].term)
		}
	}
	j.table.mu.Unlock()
	if err != nil {
		return nil, err
	}
	g := &Group{j: j, id: id, owner: owner, relaxed: relaxed, first: next, next: next, term: term + 1}
	j.queue.mu.Lock()
	defer j.queue.mu.Unlock()
	if j.queue.closed != nil {
		return nil, j.queue.closed
	}
	if j.queue.groups[id] != nil {
		return nil, errJoined(id)
	}
	j.queue.groups[id] = g
	return g, nil
}

// JoinEmpty is Join for a group whose entries in the journal may no longer be valid: the group continues after a
// position, even after a crash.
func (j *Journal) JoinEmpty(id ID, from Position, owner Owner, relaxed bool) (*Group, error) {
	j.queue.mu.Lock()
	joined := j.queue.groups[id] != nil
	j.queue.mu.Unlock()
	if joined {
		return nil, errJoined(id)
	}
	j.Drop(id)
	j.table.mu.Lock()
	if e := j.table.groups[id]; e != nil {
		j.table.dropParts(e)
		j.table.cut(e, e.first)
		e.released, e.lost = 0, 0
	}
	j.table.mu.Unlock()
	g, err := j.Join(id, from, owner, relaxed)
	if err != nil {
		return nil, err
	}
	g.appends.Store(true)
	if _, err = g.append(new(Position), Control, nil, true); err != nil { // the last entry written counts, so nothing before or after it remains
		g.Leave()
		return nil, err
	}
	j.queue.mu.Lock()
	defer j.queue.mu.Unlock()
	g.next, g.term = from.Index+1, from.Term
	return g, nil
}

// Reset forgets all entries of a group, which starts again at index 1. It may have been joined.
func (j *Journal) Reset(id ID) error {
	j.Drop(id)
	done := make(resetOwner, 1)
	g, err := j.JoinEmpty(id, Position{}, done, false)
	if err != nil {
		return err
	}
	defer g.Leave()
	return <-done
}

// resetOwner receives the result of the entry that empties a group.
type resetOwner chan error

func (o resetOwner) Committed(Position, []byte) { o.Failed(nil) }

func (o resetOwner) Failed(err error) {
	select {
	case o <- err:
	default:
	}
}

func errJoined(id ID) error {
	return fmt.Errorf("group %x of the journal is joined already", uint64(id))
}

// LostError means that a damaged journal is missing entries of a group.
type LostError struct {
	Group    ID
	From, To uint64
}

func (e *LostError) Error() string {
	return fmt.Sprintf("the journal is damaged: entries %d to %d of group %x are lost", e.From, e.To, uint64(e.Group))
}

// missing checks that the journal has everything that was written after applied.
func (e *entries) missing(applied uint64) error {
	switch {
	case len(e.places) > 0 && e.next() > applied+1 && e.first > applied+1:
		return &LostError{e.id, applied + 1, e.first - 1}
	case e.lost > applied && e.lost >= e.next():
		return &LostError{e.id, max(e.next(), applied+1), e.lost}
	}
	return nil
}

// Propose queues a command, and returns its future position. The body must not be modified until Committed returns it.
// If a lot is waiting to be written, Propose waits, too.
func (g *Group) Propose(kind Kind, body []byte) (Position, error) {
	return g.append(nil, kind, body, true)
}

// TryPropose is Propose for a small, urgent command whose caller must not wait. It does not count against Waiting. After
// ErrBusy, AwaitRoom tells when to try again.
func (g *Group) TryPropose(body []byte) (Position, error) {
	g.j.queue.mu.Lock()
	g.turn = true
	g.j.queue.mu.Unlock()
	return g.append(nil, Control, body, false)
}

// Append queues an entry whose position was decided by another log. It may replace an existing entry, and all after it.
func (g *Group) Append(at Position, kind Kind, body []byte) error {
	g.appends.Store(true)
	_, err := g.append(&at, kind, body, true)
	return err
}

// TryAppend is Append for a caller that must not wait. After ErrBusy, AwaitRoom tells when to try again.
func (g *Group) TryAppend(at Position, kind Kind, body []byte) error {
	g.appends.Store(true)
	_, err := g.append(&at, kind, body, false)
	return err
}

// AwaitRoom returns when an entry of a size is likely to be accepted, or to be refused for another reason than ErrBusy.
func (g *Group) AwaitRoom(kind Kind, size int) {
	j := g.j
	j.queue.mu.Lock()
	defer j.queue.mu.Unlock()
	g.turn = j.admit(kind, j.o.cost(size), true, false) == nil
}

// append queues an entry at a position, or at the next one.
func (g *Group) append(to *Position, kind Kind, body []byte, wait bool) (at Position, err error) {
	if kind == 0 || kind > kindUserMax || len(body) > BodyMax {
		return at, fmt.Errorf("an entry of kind %d with %d bytes: the journal takes kinds 1 to %d and %d bytes", kind, len(body), kindUserMax, BodyMax)
	}
	j, q := g.j, &g.j.queue
	cost := j.o.cost(len(body))
	q.mu.Lock()
	if err := j.admit(kind, cost, wait, g.turn); err != nil {
		q.mu.Unlock()
		return at, err
	}
	if at = (Position{g.next, g.term}); to != nil {
		at = *to
	}
	g.next, g.term, g.turn = at.Index+1, at.Term, false
	q.entries = append(q.entries, entry{group: g, index: at.Index, term: at.Term, kind: kind, body: body})
	q.bytes += cost
	j.wakeWriter()
	q.mu.Unlock()
	return at, nil
}

// wakeWriter never waits: the channel has a place, and only one caller sees that the writer is idle. The caller holds
// queue.mu.
func (j *Journal) wakeWriter() {
	if j.queue.idle {
		j.queue.idle = false
		j.wake <- struct{}{}
	}
}

// admit waits until there is space for an entry, or refuses it. Without wait, it returns ErrBusy instead of waiting. An
// entry that has waited for its turn does not count against Waiting again. The caller holds queue.mu.
func (j *Journal) admit(kind Kind, cost int64, wait, turn bool) error {
	q := &j.queue
	for {
		size := q.bytes + cost
		long := kind == Publish && size > q.limit
		room := q.control
		if kind == Publish {
			room = q.publish
		}
		switch {
		case q.closed != nil:
			return q.closed
		case q.bytes >= j.o.Waiting && !turn:
		case size <= room && !long:
			return nil
		case (q.full || long) && !q.released:
			return ErrFull
		default:
			q.demand = max(q.demand, size)
		}
		j.wakeWriter()
		if !wait {
			return ErrBusy
		}
		q.room.Wait()
	}
}

// Refusing is the reason why a message would not be accepted now: ErrFull, or the error that has ended the journal. It
// is nil if it would be accepted.
func (j *Journal) Refusing() error {
	q := &j.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if !q.released && (q.bytes >= q.limit || q.full && q.bytes >= q.publish) {
		return ErrFull
	}
	return nil
}

// follow checks that entries are committed in order. Another log may repeat an entry, or replace it by one of any term.
func (g *Group) follow(at Position) {
	invariant.Check(g.appends.Load() || at.Term > g.done.Term || at.Term == g.done.Term && at.Index >= g.done.Index, "group %x: %+v is committed after %+v", uint64(g.id), at, g.done)
	g.done = at
}

// Term is the term of the entries that Propose queues.
func (g *Group) Term() uint64 {
	g.j.queue.mu.Lock()
	defer g.j.queue.mu.Unlock()
	return g.term
}

// Release reports that a checkpoint includes everything that the group did up to an index.
func (g *Group) Release(upTo uint64) {
	if invariant.Enabled {
		g.j.queue.mu.Lock()
		next := g.next
		g.j.queue.mu.Unlock()
		invariant.Check(upTo < next, "group %x releases entries up to %d, and the next one is %d", uint64(g.id), upTo, next)
	}
	g.j.Release(g.id, upTo)
}

// Release is for a group that has not been joined, such as an idle stream whose checkpoint is newer than the result of
// Groups.
func (j *Journal) Release(id ID, upTo uint64) { j.letGo(id, upTo, false) }

func (j *Journal) letGo(id ID, upTo uint64, left bool) {
	j.table.mu.Lock()
	if e := j.table.groups[id]; e != nil {
		e.joined = e.joined && !left
		j.table.release(e, upTo)
	}
	j.table.mu.Unlock()
	j.queue.mu.Lock()
	j.queue.released, j.queue.fresh = true, true
	j.queue.mu.Unlock()
}

// Leave is for a stream that is closed while it is idle. It can be joined again. Pending entries are still written, but
// the owner is no longer called.
func (g *Group) Leave() { g.j.leave(g.id, 0) }

// Drop forgets a deleted group, including pending entries. Its owner is no longer called.
func (j *Journal) Drop(id ID) {
	j.queue.mu.Lock()
	if g := j.queue.groups[id]; g != nil {
		g.dropped.Store(true)
	}
	j.queue.mu.Unlock()
	j.leave(id, math.MaxUint64)
}

func (j *Journal) leave(id ID, release uint64) {
	j.queue.mu.Lock()
	if g := j.queue.groups[id]; g != nil {
		g.left.Store(true)
		delete(j.queue.groups, id)
	}
	j.queue.mu.Unlock()
	j.letGo(id, release, true)
}

// Found is a group with entries in the journal.
type Found struct {
	Group       ID
	First, Last uint64
}

// Groups lists them in no particular order. After Open, each of them has to be joined, released, or dropped if it is
// not in the catalog: until then, it holds its files.
func (j *Journal) Groups() []Found {
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	list := make([]Found, 0, len(j.table.groups))
	for id, e := range j.table.groups {
		last := e.lost
		if len(e.places) > 0 {
			last = max(last, e.next()-1)
		}
		if last > e.released {
			list = append(list, Found{id, max(e.first, e.released+1), last})
		}
	}
	return list
}

// Close writes everything that was accepted, and ends. If the journal has failed before, it returns the reason.
func (j *Journal) Close() error {
	j.stop(ErrClosed)
	j.tasks.Close()
	err := j.release()
	if why := j.queue.closed; why != ErrClosed {
		err = errors.Join(why, err)
	}
	return err
}

// stop refuses new entries and wakes everybody.
func (j *Journal) stop(why error) {
	q := &j.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = why
	}
	q.room.Broadcast()
	j.wakeWriter()
}

func (j *Journal) release() error {
	var errs []error
	j.table.mu.Lock()
	defer j.table.mu.Unlock()
	for _, f := range append(j.table.files, j.w.spare...) {
		errs = append(errs, f.f.Close())
	}
	return errors.Join(append(errs, j.lock.Close())...)
}
