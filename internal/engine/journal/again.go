package journal

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"dunlin/internal/base/disk"
)

// On NFS, thin volumes and btrfs, and with some quotas, a full disk is only noticed by the sync. The pages that it
// should have written are then lost, even if they can still be read: the kernel may consider them clean, and a second
// sync succeeds without them. So they are written again, elsewhere:
//
//  1. Wait until there may be space. Nothing is accepted or committed in the meantime.
//  2. Begin a new file with everything that was written to the old one since its last sync. It comes from memory or,
//     if it is too much, from the file, provided that every checksum is correct.
//  3. Sync it, write its header, sync again, and record where the entries are now.
//  4. Truncate the old file to where it was last synced. The header of the new one records the same position.
//
// If the server crashes before the end of step 3, it finds the old file as the last one: nothing that was not synced
// had been confirmed.

// sync makes everything written durable.
func (j *Journal) sync(ctx context.Context) error {
	w := &j.w
	began := time.Now()
	err := w.file.f.Sync()
	j.syncTime.Add(int64(time.Since(began)))
	j.syncs.Add(1)
	if disk.IsFull(err) {
		err = j.writeAgain(ctx, err)
	}
	if err != nil {
		return err
	}
	w.synced, w.since, w.head = w.at, time.Time{}, w.batch.head
	w.kept, w.keptAt = w.kept[:0], w.at
	j.progress.synced.Store(progressAt(w.file, w.at))
	return nil
}

// keep remembers the last batch before another one reuses its buffer, unless it is synced, or more than most bytes are
// waiting for a sync.
func (w *writer) keep(most int) {
	if w.at == w.synced || w.keptAt < 0 || w.keptAt+int64(len(w.kept)) >= w.at {
		return
	}
	bytes := w.batch.buf[w.batch.skip:]
	if len(w.kept)+len(bytes) > most {
		w.kept, w.keptAt = nil, -1 // until the next sync
		return
	}
	if len(w.kept) == 0 {
		w.keptAt = int64(w.batch.at)
	}
	w.kept = append(w.kept, bytes...)
}

func (j *Journal) writeAgain(ctx context.Context, full error) error {
	w := &j.w
	w.keep(math.MaxInt)
	old, failed := w.file, w.batch
	t := tail{synced: max(w.synced, dataStart), end: w.at, head: failed.head}
	unsynced := func() *window {
		if w.keptAt < 0 {
			return &window{file: old}
		}
		return &window{file: old, buf: w.kept[:len(w.kept):len(w.kept)], from: w.keptAt}
	}
	if r, body, _, whole := unsynced().record(t.synced, int(t.end-t.synced)); whole && r.kind == kindMark {
		m, _ := parseMark(body) // its checksum is correct
		t.before = m.batch
	}
	moved := map[uint32]place{}
	for err := full; err != nil; {
		if !disk.IsFull(err) {
			return fmt.Errorf("after a sync without space: %w", err)
		}
		if j.waitForSpace(ctx, err); ctx.Err() != nil {
			return full
		}
		if w.synced == 0 { // the header may be missing on the disk, too
			if _, err = old.f.WriteAt(old.appendHeader(nil), 0); err == nil {
				err = old.f.Sync()
			}
			if err != nil {
				continue
			}
		}
		w.batch = output{}
		clear(moved)
		err = j.moveTail(unsynced(), t, old.number+1, moved)
	}
	for i := range failed.records {
		r := &failed.records[i]
		r.place = moved[r.at]
	}
	w.batch, w.told = failed, w.at == dataStart
	j.table.mu.Lock()
	j.table.files = append(j.table.files, w.file)
	j.table.relocate(old, uint32(t.synced), moved)
	j.table.mu.Unlock()
	if err := old.shorten(t.synced); !disk.IsFull(err) {
		return err
	}
	return nil
}

// moveTail begins a file with the tail of another one, read from src, and returns when it is durable. The header comes
// last, so half a copy never counts. moved receives the new positions, by the old ones; it may be nil.
func (j *Journal) moveTail(src *window, t tail, number uint32, moved map[uint32]place) error {
	w, old, end := &j.w, j.w.file, j.w.at
	f, err := j.emptyFile(2*dataStart + t.end - t.synced)
	if err != nil {
		return err
	}
	f.begin(number, uint32(t.synced), t.head)
	w.file, w.at, w.before = f, dataStart, t.before
	if err = j.copyTail(src, t, moved); err == nil {
		err = f.f.Sync()
	}
	if err == nil {
		_, err = f.f.WriteAt(f.appendHeader(nil), 0)
	}
	if err == nil {
		err = f.f.Sync()
	}
	if err != nil { // no later attempt may trust this file, and the next start must not find it
		w.file, w.at = old, end
		return errors.Join(err, f.f.Close(), j.o.FS.Remove(f.name), j.o.FS.SyncDir(j.o.Dir))
	}
	return nil
}

// relocate records that the entries after a position in a file have moved. The caller holds t.mu.
func (t *table) relocate(old *file, from uint32, moved map[uint32]place) {
	move := func(p *place, needed bool) {
		if p.file != old.number || p.at < from {
			return
		}
		*p = moved[p.at]
		if needed {
			old.live--
			t.file(p.file).live++
		}
	}
	for _, e := range t.groups {
		for i := range e.places {
			index := e.first + uint64(i)
			move(&e.places[i], index > e.released)
			for n := range e.parts[index] {
				move(&e.parts[index][n], index > e.released)
			}
		}
		for i := range e.open {
			move(&e.open[i], true)
		}
	}
	stays := old.left[:0]
	for _, c := range old.left {
		if c.at < from {
			stays = append(stays, c)
			continue
		}
		c.place = moved[c.at]
		last := t.files[len(t.files)-1]
		last.left = append(last.left, c)
	}
	old.left = stays
}

// patiently repeats do until it no longer fails because the disk is full.
func (j *Journal) patiently(ctx context.Context, do func() error) error {
	err := do()
	for disk.IsFull(err) && ctx.Err() == nil {
		j.waitForSpace(ctx, err)
		err = do()
	}
	return err
}
