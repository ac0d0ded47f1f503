package quota

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"dunlin/internal/base/clock"
	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

// Disk watches the free space and the directory of the streams.
type Disk struct {
	FS    disk.FS
	Dir   string
	Lock  disk.Lock // of Dir
	Log   *slog.Logger
	Clock *clock.Clock
	// Filled is called when the disk has become full, and Reclaim whenever it is found to be full.
	Filled, Reclaim func()

	full         atomic.Bool               // the result of the last check
	spaceChecked atomic.Int64              // when the free space was last checked
	dirChecked   atomic.Int64              // when the directory was last checked
	gone         atomic.Pointer[goneError] // nil while the directory exists
}

type goneError struct{ error }

// reserveMax is how much of a disk is reserved, or an eighth of a small one: acknowledgements, deletions, and the
// checkpoints that free space continue when messages can no longer be stored. The journal needs half of it for its next
// file.
const reserveMax = 128 << 20

func (d *Disk) reserve() int64 {
	size, err := d.FS.Size(d.Dir)
	if err != nil {
		return reserveMax
	}
	return min(reserveMax, size/8)
}

const (
	// spaceCheckEvery limits how often the free space is checked; the reserve does not fill up that quickly.
	spaceCheckEvery = int64(10 * time.Millisecond)
	// dirCheckEvery is how long the directory is assumed to exist after a check.
	dirCheckEvery = int64(time.Second)
)

// isFull reports whether there is no space for messages. If another program has used up the rest, messages accepted
// earlier wait in memory until they can be written to their segment.
func (d *Disk) isFull() bool {
	now := d.Clock.Now()
	if now < d.spaceChecked.Load()+spaceCheckEvery && !d.full.Load() {
		return false
	}
	d.spaceChecked.Store(now)
	free, err := d.FS.Free(d.Dir)
	full := err == nil && free < reserveMax && free < d.reserve() // the next write will return the same error
	if d.full.Swap(full) != full {
		if full {
			d.Log.Error(fmt.Sprintf("The disk of %s is full: streams accept no messages until more than %s are free; now %s are. "+
				"Delete messages or other files, or enlarge the disk. Reading, acknowledging and deleting still work", d.Dir, megabytes(d.reserve()), megabytes(free)))
			d.Filled()
		} else {
			d.Log.Info("The disk has free space again; streams accept messages")
		}
	}
	if full {
		d.Reclaim()
	}
	return full
}

// Space returns how much of the disk is free, and its size; zeros if that is unknown.
func (d *Disk) Space() (free, size int64) {
	free, err := d.FS.Free(d.Dir)
	if err != nil {
		return 0, 0
	}
	if size, err = d.FS.Size(d.Dir); err != nil {
		return 0, 0
	}
	return free, size
}

// Stalled logs that the journal is waiting for space or, if full is nil, that it continues. With a quota, the disk
// itself may have space all the time.
func (d *Disk) Stalled(full error) {
	if full != nil {
		d.Log.Error(fmt.Sprintf("The journal is waiting for disk space; published messages are neither stored nor acknowledged until then: %v", full))
	} else {
		d.Log.Info("The journal has space again")
	}
}

// dirGone reports whether the streams' directory was removed, or hidden by a mount. Writes to open files still succeed
// then, but the next start would not find them.
func (d *Disk) dirGone() bool {
	now := d.Clock.Now()
	last := d.dirChecked.Load()
	if now < last+dirCheckEvery || !d.dirChecked.CompareAndSwap(last, now) {
		return d.gone.Load() != nil
	}
	err := d.Lock.Held()
	if err == nil {
		if d.gone.Swap(nil) != nil {
			d.Log.Info(fmt.Sprintf("The folder %s is back; streams accept messages", d.Dir))
		}
		return false
	}
	if d.gone.Swap(&goneError{err}) == nil {
		d.Log.Error(fmt.Sprintf("The folder %s is gone; streams accept no messages until it is back. Messages acknowledged in the last second may be lost: %v", d.Dir, err))
	}
	return true
}

// Refusing returns the reason why streams with files accept no messages; nil if they do. failed is the
// journal's reason, if it has one.
func (d *Disk) Refusing(failed error) error {
	switch {
	case failed != nil && !errors.Is(failed, journal.ErrFull):
		return failed
	case d.dirGone():
		return fmt.Errorf("the folder of the streams is gone: %w", d.gone.Load())
	case d.isFull():
		free, _ := d.FS.Free(d.Dir) // isFull has just succeeded in reading it
		return fmt.Errorf("the disk of %s is full: %s are free, and %s are kept for acknowledgements and deletes", d.Dir, megabytes(free), megabytes(d.reserve()))
	}
	return failed
}

// WarnOfSpace warns at startup if the disk is full, or soon will be.
func (d *Disk) WarnOfSpace() {
	free, err := d.FS.Free(d.Dir)
	if err != nil || d.isFull() { // isFull logs a full disk itself
		return
	}
	if reserve := d.reserve(); free < 2*reserve {
		d.Log.Warn(fmt.Sprintf("The disk of %s is nearly full: %s are free, and streams accept no messages once less than %s are. "+
			"Delete messages or other files, or enlarge the disk", d.Dir, megabytes(free), megabytes(reserve)))
	}
}

// megabytes formats a size for people.
func megabytes(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/(1<<20)) }

// WasFull reports whether the disk was full at the last check.
func (d *Disk) WasFull() bool { return d.full.Load() }

// Accepts reports whether streams may write messages to files.
func (d *Disk) Accepts() bool { return !d.isFull() && !d.dirGone() }

// Gone reports whether the directory was missing at the last check.
func (d *Disk) Gone() bool { return d.gone.Load() != nil }
