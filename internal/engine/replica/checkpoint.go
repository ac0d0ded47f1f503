package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/store"
)

// writing is a checkpoint that is being written.
type writing struct {
	*store.Checkpoint
	done chan struct{}
	err  error // once it is done
}

// Unsaved is approximately how much space of the log or the files a checkpoint would free.
func (r *Replica) Unsaved() int64 { return max(r.unsaved, r.Store.Unused()) }

// Dirty reports whether there were commands since the last checkpoint.
func (r *Replica) Dirty() bool { return r.unsaved > 0 }

// Saving reports that a checkpoint is being written.
func (r *Replica) Saving() bool { return r.writing != nil }

// Checkpoint writes the state, so that the log need not keep what led to it. It returns before that is done.
func (r *Replica) Checkpoint() {
	if r.writing != nil {
		r.again = true
		return
	}
	if !r.Durable() || r.unsaved == 0 || r.state > ReadOnly || r.state == Idle || !r.copying.allowsCheckpoint() {
		return
	}
	c, err := r.checkpoint()
	if disk.IsFull(err) {
		r.postpone(err)
		return
	} else if err != nil {
		r.Fence(err)
		return
	}
	w := &writing{Checkpoint: c, done: make(chan struct{})}
	started := r.o.Tasks.Go("checkpoint", func(ctx context.Context) {
		defer close(w.done)
		select {
		case r.o.Writers <- struct{}{}:
		case <-ctx.Done():
			w.err = ctx.Err()
			return
		}
		w.err = c.Write()
		<-r.o.Writers
		r.host.Do(func() { r.saved(w) })
	})
	if started {
		r.writing, r.unsaved = w, 0
	}
}

var errUnsaved = errors.New("its checkpoint cannot be written")

// Flush returns once the replica's files contain every command that it has applied, so that they can be opened without
// its log. A stream in memory is written to files. If the disk is full, the replica continues as it is.
func (r *Replica) Flush() error {
	if r.Ended() {
		return fmt.Errorf("it is %s", r.state)
	}
	if !r.Durable() {
		return r.writeFiles()
	}
	r.postponed = errUnsaved
	r.Checkpoint()
	for r.Saving() && !r.Ended() { // a checkpoint that had begun earlier is followed by another one
		r.AwaitCheckpoint()
	}
	if r.Ended() {
		return fmt.Errorf("it is %s", r.state)
	}
	if r.Dirty() {
		return r.postponed
	}
	return nil
}

func (r *Replica) checkpoint() (*store.Checkpoint, error) {
	for _, c := range r.Consumers.ByName {
		c.State.Trim(r.Store.First())
	}
	return r.Store.Checkpoint(r.applied.Index, r.parts()...)
}

// AwaitCheckpoint returns when the checkpoint that is being written is done.
func (r *Replica) AwaitCheckpoint() {
	if w := r.writing; w != nil {
		<-w.done
		r.saved(w)
	}
}

// settleFiles waits until no checkpoint is writing to the stream's files.
func (r *Replica) settleFiles() {
	if w := r.writing; w != nil {
		<-w.done
		r.writing = nil
		if r.Store.Finish(w.Checkpoint, w.err) == nil {
			release(r, w.Applied)
		} else {
			r.unsaved = max(r.unsaved, 1) // so that Close tries again
		}
	}
}

func (r *Replica) saved(w *writing) {
	if r.writing != w || r.Ended() { // settleFiles has waited for it, or will do so
		return
	}
	r.writing = nil
	c, err := w.Checkpoint, r.Store.Finish(w.Checkpoint, w.err)
	if broken := r.Store.Err(); broken != nil {
		if disk.IsFull(broken) {
			broken = r.rebuild(broken)
		}
		if broken != nil {
			r.Fence(broken)
		}
		return
	}
	if r.o.Join != nil && errors.Is(err, fs.ErrNotExist) { // files were deleted, and the other replicas have them
		r.Fence(err)
		return
	}
	if err != nil {
		r.postpone(err)
		return
	}
	release(r, c.Applied)
	r.dropKept()
	r.scrub(c.Applied)
	if r.again { // the journal may have requested it, and does so only once
		r.again = false
		r.Checkpoint()
	}
}

// release lets the log forget the commands of a durable checkpoint.
func release(r *Replica, upTo uint64) {
	noteCheckpoint(r, upTo)
	r.Log.Release(upTo)
}

// noteCheckpoint remembers a durable checkpoint outside the replica's files, so that their loss is noticed.
func noteCheckpoint(r *Replica, upTo uint64) {
	r.o.Checkpointed = max(r.o.Checkpointed, upTo)
	if log, ok := r.Log.(*consensus.Log); ok {
		log.NoteCheckpoint(upTo)
	} else if r.o.Ledger != nil && upTo > 0 && r.Durable() {
		r.o.Ledger.NoteCheckpoint(r.o.ID)
	}
}

// postpone handles a checkpoint that could not be written: the log still has everything.
func (r *Replica) postpone(err error) {
	r.unsaved, r.postponed = max(r.unsaved, 1), err
	r.host.Postponed(err, false)
	r.DelayErasing(err)
}
