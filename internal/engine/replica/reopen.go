package replica

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"syscall"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/store"
)

// IsDamage reports whether a replica is offline because its files do not contain what was written to them, or its log
// does not continue from them. A copy repairs that.
func IsDamage(err error) bool {
	return errors.As(err, new(*store.DamageError)) || errors.As(err, new(*journal.LostError)) || errors.Is(err, errMadeRoom)
}

// IsFault reports whether a replica is offline because an operation on a file has failed. It may succeed later.
func IsFault(err error) bool {
	return errors.As(err, new(*fs.PathError)) || errors.As(err, new(syscall.Errno))
}

var errPending = errors.New("the journal is still writing its commands")

// SuspendLog stops the log of an offline replica, once all its writes are done, so that the replica can be reopened.
func SuspendLog(ctx context.Context, log Log) (err error) {
	switch l := log.(type) {
	case *consensus.Log:
		_, err = l.Suspend(ctx, journal.Position{Index: math.MaxUint64, Term: math.MaxUint64})
	case *journalLog:
		if l.committed.Load() < l.proposed.Load() { // after the next Join, other commands would get their indexes
			return errPending
		}
		l.Leave()
	}
	return err
}

// Reopen closes the replica and opens it again, as after a restart: from a copy, if one was installed. Its log
// has been suspended.
func (r *Replica) Reopen() error {
	r.dropCopy()
	if r.state == Closed {
		return errClosed
	}
	if err := closeStore(r); err != nil {
		r.Fence(err)
		return err
	}
	r.become(Opening, nil)
	before := r.applied.Index
	*r = Replica{o: r.o, host: r.host, Log: r.Log}
	if err := r.begin(); err != nil {
		return err
	}
	if !r.wiped.knows(before) || len(r.wiped.since(before)) > 0 { // the copy has skipped commands that erase
		r.erasing = append(r.erasing, erasing{index: r.applied.Index, unknown: true})
	}
	r.EraseOn()
	return nil
}

// closeStore closes the files, once no checkpoint is writing to them.
func closeStore(r *Replica) error {
	if r.settleFiles(); r.Store == nil {
		return nil
	}
	return r.Store.Close()
}
