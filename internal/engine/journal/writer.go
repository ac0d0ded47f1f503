package journal

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/invariant"
)

// How long an idle journal waits before it records that everything is synced, and how long a full one waits before it
// looks for space again.
const (
	idleAfter  = time.Second
	retryAfter = time.Second
)

// writer is the state of the goroutine that writes.
type writer struct {
	file    *file // the last of table.files
	at      int64 // where the next batch begins
	synced  int64
	since   time.Time // of the oldest write that was not synced
	told    bool      // a synced mark records that everything before it is synced
	head    uint32    // number of the oldest file that is needed, according to a synced mark
	waiting []entry   // taken from the queue, in order
	done    []entry   // complete after this batch
	batch   output
	number  uint64 // of the current batch
	before  batch  // the last one with entries, for the next mark
	kept    []byte // batches that are not synced, except for the last one,
	keptAt  int64  // and where they begin; -1: there were too many
	moving  []ID   // groups that have to be copied
	erase   []erasure
	stalled bool // the owner has been told that the journal is waiting for space
	timer   *time.Timer
	spare   []*file
	retry   time.Time // when to try again to grow
	settled int64     // cost of what was written since the queue was last updated
}

// run writes until the journal is closed, and everything that was accepted is written.
func (j *Journal) run(ctx context.Context) {
	var err error
	for more := true; more && err == nil; {
		more = j.take(ctx)
		syncs := j.syncs.Load()
		j.Stopwatch.start()
		if more && len(j.w.waiting)+len(j.w.moving) > 0 {
			err = j.commit(ctx)
		} else {
			err = j.tidy(ctx, !more)
		}
		if err == nil {
			err = j.eraseAll(ctx)
		}
		if err == nil {
			err = j.resize()
		}
		j.Stopwatch.stop(j.syncs.Load() != syncs)
	}
	if err != nil {
		j.fail(fmt.Errorf("cannot write the journal; no stream accepts changes until the disk works again (a single server must then be restarted): %w", err))
	}
}

// take gets what proposers have queued. If there is nothing, it waits until there is, or until something else is due.
// It returns false at the end.
func (j *Journal) take(ctx context.Context) bool {
	q, w := &j.queue, &j.w
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.entries)+len(q.erase)+len(w.waiting)+len(w.moving) == 0 && q.demand == 0 {
		if q.closed != nil {
			return false
		}
		q.idle = true
		wait := j.untilDue(q.full)
		q.mu.Unlock()
		w.pause(ctx, wait, j.wake)
		q.mu.Lock()
		if !q.idle { // somebody has woken the writer, or is about to
			select {
			case <-j.wake:
			default:
			}
		}
		q.idle = false
		if ctx.Err() != nil && q.closed == nil {
			q.closed = ErrClosed
		}
	}
	w.erase, q.erase = append(w.erase, q.erase...), nil
	if len(w.waiting) == 0 {
		w.waiting, q.entries = q.entries, w.waiting
		return true
	}
	w.waiting = append(w.waiting, q.entries...)
	clear(q.entries)
	q.entries = q.entries[:0]
	return true
}

// untilDue is how long an idle journal has nothing to do; 0 means for ever.
func (j *Journal) untilDue(full bool) time.Duration {
	switch {
	case full:
		return retryAfter
	case !j.w.since.IsZero():
		return max(1, j.o.SyncInterval-time.Since(j.w.since))
	case !j.w.told:
		return idleAfter
	}
	return 0
}

// pause waits until the writer is woken, but only for a time; 0 means for ever.
func (w *writer) pause(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	if w.timer == nil {
		w.timer = time.NewTimer(time.Hour)
	}
	w.timer.Stop()
	if d > 0 {
		w.timer.Reset(d)
	}
	select {
	case <-wake:
	case <-w.timer.C:
	case <-ctx.Done():
	}
}

// commit writes one batch of what is waiting, and reports it to the owners.
func (j *Journal) commit(ctx context.Context) error {
	w, first := &j.w, 0
	if len(w.waiting) > 0 {
		first = min(len(w.waiting[0].body)-w.waiting[0].written, j.o.Part)
	}
	if len(w.moving) > 0 {
		first = max(first, j.moveMax())
	}
	if err := j.makeRoom(ctx, first); err != nil {
		return err
	}
	strict := j.gather()
	if err := j.write(ctx); err != nil {
		return err
	}
	w.told = false
	if strict || time.Since(w.since) >= j.o.SyncInterval {
		if err := j.sync(ctx); err != nil {
			return err
		}
	}
	invariant.Check(!strict || w.synced == w.at, "entries up to byte %d are reported as durable, and %d are synced", w.at, w.synced)
	j.table.mu.Lock()
	for i := range w.batch.records {
		j.table.add(w.batch.records[i].record, w.batch.records[i].place)
	}
	j.table.mu.Unlock()
	for i := range w.done {
		e := &w.done[i]
		w.settled += j.o.cost(len(e.body))
		if invariant.Enabled {
			e.group.follow(Position{e.index, e.term})
		}
		if !e.group.left.Load() {
			e.group.owner.Committed(Position{e.index, e.term}, e.body)
		}
	}
	clear(w.done)
	w.done = w.done[:0]
	return nil
}

// gather fills the batch, and returns whether it has to be synced before it is reported. A group's entries stay in
// order: if one has to wait, so do those after it.
func (j *Journal) gather() (strict bool) {
	w := &j.w
	w.number++
	j.beginBatch()
	strict = j.moveGroups()
	kept, full := 0, false
	for i := range w.waiting {
		e := &w.waiting[i]
		if e.group.dropped.Load() {
			j.giveUp(e)
			continue
		}
		if !full && e.group.held != w.number {
			var complete bool
			complete, full = j.put(e)
			strict = strict || !e.group.relaxed && e.kind != Passing
			if complete {
				continue
			}
			e.group.held = w.number
		}
		w.waiting[kept] = w.waiting[i]
		kept++
	}
	clear(w.waiting[kept:])
	w.waiting = w.waiting[:kept]
	return strict
}

// giveUp handles an entry of a dropped group.
func (j *Journal) giveUp(e *entry) {
	j.w.settled += j.o.cost(len(e.body))
	if e.written > 0 {
		j.table.mu.Lock()
		j.table.dropParts(j.table.group(e.group.id))
		j.table.mu.Unlock()
	}
}

func (j *Journal) beginBatch() {
	w := &j.w
	w.keep(j.o.Batch)
	j.table.mu.Lock()
	head := j.table.head()
	j.table.mu.Unlock()
	w.batch.begin(w.file, w.at, mark{uint32(w.synced), head, w.before})
}

// put adds an entry, or its next part, to the batch.
func (j *Journal) put(e *entry) (complete, full bool) {
	b, g := &j.w.batch, e.group
	rest := e.body[e.written:]
	n := min(len(rest), j.o.Part)
	if len(b.records) > 0 && len(b.buf)+recordHead+n > j.o.Batch || b.room(n) > j.w.file.size {
		return false, true
	}
	r := record{
		sum: checksum(rest[:n]), group: g.id, index: e.index, term: e.term, kind: e.kind, part: uint16(e.written / j.o.Part),
	}
	if n < len(rest) {
		r.flags |= flagMore
	}
	b.add(r, rest[:n])
	e.written += n
	if n < len(rest) {
		return false, false
	}
	if g.batch != j.w.number {
		g.batch, g.slot = j.w.number, len(b.last)
	}
	b.complete(g.slot, g.id, e.index)
	j.w.done = append(j.w.done, *e)
	return true, false
}

// write writes the batch. If the disk is full, it waits: there already is space for everything that was accepted,
// except on file systems that never write in place.
func (j *Journal) write(ctx context.Context) error {
	w := &j.w
	bytes, next := w.batch.pad()
	for {
		err := w.file.prepare(int64(w.batch.at), next, j.o.zeroBelow)
		if err == nil {
			_, err = w.file.f.WriteAt(bytes, int64(w.batch.at)-int64(w.batch.skip))
		}
		if err == nil {
			break
		}
		if !disk.IsFull(err) || ctx.Err() != nil {
			return err
		}
		j.waitForSpace(ctx, err)
	}
	w.at = next
	if len(w.batch.last) > 0 {
		unused := w.before.last
		w.before = batch{w.file.number, w.batch.at, w.batch.last}
		w.batch.last = unused
	}
	if w.since.IsZero() {
		w.since = time.Now()
	}
	return nil
}

// waitForSpace pauses the writer. Nothing is accepted in the meantime.
func (j *Journal) waitForSpace(ctx context.Context, full error) {
	if !j.w.stalled {
		j.w.stalled = true
		j.o.Stalled(full)
	}
	q := &j.queue
	q.mu.Lock()
	q.full, q.released, q.publish, q.control = true, false, 0, 0
	q.room.Broadcast()
	q.mu.Unlock()
	j.w.pause(ctx, retryAfter, nil)
}

// tidy does what is due while there are no proposals.
func (j *Journal) tidy(ctx context.Context, end bool) error {
	w := &j.w
	if !w.since.IsZero() && (end || time.Since(w.since) >= j.o.SyncInterval) {
		if err := j.sync(ctx); err != nil {
			return err
		}
	}
	if !w.since.IsZero() {
		return nil
	}
	if w.told {
		j.table.mu.Lock()
		head := j.table.head()
		j.table.mu.Unlock()
		if end || head == w.head {
			return nil
		}
		// A caller is waiting for space, and something that was released since has some.
		if err := j.makeRoom(ctx, 0); err != nil {
			return err
		}
	}
	// After a busy time, an idle journal needs no large buffers.
	w.batch, w.done, w.waiting, w.kept = output{}, nil, nil, nil
	return j.tell(ctx)
}

// tell writes a batch without entries, whose mark records that everything is synced. Each batch has left space for it.
func (j *Journal) tell(ctx context.Context) error {
	j.beginBatch()
	if err := j.write(ctx); err != nil {
		return err
	}
	j.w.told = true
	return j.sync(ctx)
}

// fail ends the journal for all groups.
func (j *Journal) fail(err error) {
	j.stop(err)
	j.queue.mu.Lock()
	erase := append(j.w.erase, j.queue.erase...)
	groups := make([]*Group, 0, len(j.queue.groups))
	for _, g := range j.queue.groups {
		groups = append(groups, g)
	}
	j.queue.mu.Unlock()
	for _, e := range erase {
		e.done <- err
	}
	for _, g := range groups {
		g.owner.Failed(err)
	}
}
