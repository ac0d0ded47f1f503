package jetstream

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/engine/journal"
)

// space is what is known about the disk.
type space struct {
	checkpoint int64 // after this many bytes, a checkpoint is due

	full   atomic.Bool                 // at the last check
	looked atomic.Int64                // the time of the last check
	held   atomic.Int64                // when the folder was last seen to exist
	gone   atomic.Pointer[vanishError] // nil while the folder exists
}

type vanishError struct{ error }

// sparedMax is how much of a disk is reserved, or an eighth of a small one: acknowledgements, deletions, and the
// checkpoints that free space continue when messages can no longer be stored. The journal needs half of it for its next
// file.
const sparedMax = 128 << 20

func (e *Engine) diskReserve() int64 {
	size, err := e.o.FS.Size(e.o.Dir)
	if err != nil {
		return sparedMax
	}
	return min(sparedMax, size/8)
}

const (
	// lookAgain is how long the free space is not checked again: the reserve does not fill up that quickly.
	lookAgain = int64(10 * time.Millisecond)
	// holdAgain is how long the folder is assumed to exist after a check.
	holdAgain = int64(time.Second)
)

// diskFull reports that there is no space for messages. If another program has used up the rest, messages accepted
// earlier wait in memory until they can be written to their segment.
func (e *Engine) diskFull() bool {
	now, s := e.clock.Now(), &e.space
	if now < s.looked.Load()+lookAgain && !s.full.Load() {
		return false
	}
	s.looked.Store(now)
	free, err := e.o.FS.Free(e.o.Dir)
	full := err == nil && free < sparedMax && free < e.diskReserve() // the next write will return the same error
	if s.full.Swap(full) != full {
		if full {
			e.log.Error(fmt.Sprintf("The disk of %s is full: streams accept no messages until more than %s are free; now %s are. "+
				"Delete messages or other files, or enlarge the disk. Reading, acknowledging and deleting still work", e.o.Dir, megabytes(e.diskReserve()), megabytes(free)))
			e.adviseDiskFull()
		} else {
			e.log.Info("The disk has free space again; streams accept messages")
		}
	}
	if full {
		e.reclaim()
	}
	return full
}

// disk returns how much of the disk is free, and its size; zeros if that is unknown.
func (e *Engine) disk() (free, size int64) {
	free, err := e.o.FS.Free(e.o.Dir)
	if err != nil {
		return 0, 0
	}
	if size, err = e.o.FS.Size(e.o.Dir); err != nil {
		return 0, 0
	}
	return free, size
}

// stalled logs that the journal is waiting for space or, if full is nil, that it continues. With a quota, the disk
// itself may have space all the time.
func (e *Engine) stalled(full error) {
	if full != nil {
		e.log.Error(fmt.Sprintf("The journal is waiting for disk space; published messages are neither stored nor acknowledged until then: %v", full))
	} else {
		e.log.Info("The journal has space again")
	}
}

// dirGone reports that the streams' folder was removed, or hidden by a mount. Writes to open files still succeed
// then, but the next start would not find them.
func (e *Engine) dirGone() bool {
	now, s := e.clock.Now(), &e.space
	last := s.held.Load()
	if now < last+holdAgain || !s.held.CompareAndSwap(last, now) {
		return s.gone.Load() != nil
	}
	err := e.lock.Held()
	if err == nil {
		if s.gone.Swap(nil) != nil {
			e.log.Info(fmt.Sprintf("The folder %s is back; streams accept messages", e.o.Dir))
		}
		return false
	}
	if s.gone.Swap(&vanishError{err}) == nil {
		e.log.Error(fmt.Sprintf("The folder %s is gone; streams accept no messages until it is back. Messages acknowledged in the last second may be lost: %v", e.o.Dir, err))
	}
	return true
}

// Refusing returns the reason why streams with files accept no messages; nil if they do.
func (e *Engine) Refusing() error {
	failed := e.journal.Refusing()
	switch {
	case failed != nil && !errors.Is(failed, journal.ErrFull):
		return failed
	case e.dirGone():
		return fmt.Errorf("the folder of the streams is gone: %w", e.space.gone.Load())
	case e.diskFull():
		free, _ := e.o.FS.Free(e.o.Dir) // diskFull has just succeeded in reading it
		return fmt.Errorf("the disk of %s is full: %s are free, and %s are kept for acknowledgements and deletes", e.o.Dir, megabytes(free), megabytes(e.diskReserve()))
	}
	return failed
}

// warnOfSpace warns at startup if the disk is full, or soon will be.
func (e *Engine) warnOfSpace() {
	free, err := e.o.FS.Free(e.o.Dir)
	if err != nil || e.diskFull() { // which has reported it
		return
	}
	if spared := e.diskReserve(); free < 2*spared {
		e.log.Warn(fmt.Sprintf("The disk of %s is nearly full: %s are free, and streams accept no messages once less than %s are. "+
			"Delete messages or other files, or enlarge the disk", e.o.Dir, megabytes(free), megabytes(spared)))
	}
}

// megabytes formats a size for people.
func megabytes(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/(1<<20)) }
