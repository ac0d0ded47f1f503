package jetstream

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
)

const (
	watchEvery = 100 * time.Millisecond
	// The disk hangs if an operation takes longer than slowMin, and slowFactor times as long as on the fastest other server.
	// If all disks are slow, another leader would not help. A message may wait for several writes, so slowTwice is enough
	// for two in a row. An idle server forgets them after slowFor.
	slowMin    = time.Second
	slowTwice  = 400 * time.Millisecond
	slowFor    = 10 * time.Second
	slowFactor = 3
	probeEvery = 5 * time.Second
	probeBytes = 1 << 20
)

// watchdog checks the disk of a server in a cluster. While it cannot store messages, other servers lead.
type watchdog struct {
	*Engine
	size    int64     // of the disk at the start
	probeAt time.Time // zero unless only a restart helps
	warned  bool      // that the operator has to do the restart

	refusing atomic.Pointer[error] // the last result of Refusing
}

// run never uses the disk, so that it continues when that hangs.
func (w *watchdog) run(ctx context.Context) {
	w.refusing.Store(new(error))
	w.tasks.Go("inspect the disk", w.inspect)
	for task.Sleep(ctx, watchEvery) {
		unfit, fastest := map[consensus.Node]bool{}, time.Duration(0)
		for _, p := range w.env.Net.Peers() {
			if p.Unfit {
				unfit[p.Node] = true
			} else if p.WriteTime > 0 && (fastest == 0 || p.WriteTime < fastest) {
				fastest = p.WriteTime
			}
		}
		why := w.checkDisk(fastest)
		if w.report(why); why != nil {
			unfit[w.env.Net.Self] = true
		}
		w.env.Net.Groups.SetUnfit(unfit)
	}
}

// inspect does the checks that use the disk.
func (w *watchdog) inspect(ctx context.Context) {
	_, w.size = w.env.Quota.Disk.Space()
	for task.Sleep(ctx, watchEvery) {
		w.refusing.Store(new(w.Refusing()))
		w.recover()
	}
}

// writeTime is how long the journal's last write took, or how long any operation has been waiting for the disk.
func (e *Engine) writeTime() time.Duration {
	return max(e.journal.Stopwatch.WriteTime(), e.timed.Waiting())
}

// recover has the streams opened again when the journal has failed or its directory is gone, as soon as the disk works.
// It does not if that would lose the messages of streams in memory.
func (w *watchdog) recover() {
	failed := w.journal.Refusing()
	switch {
	case errors.Is(failed, journal.ErrClosed):
	case (failed == nil || errors.Is(failed, journal.ErrFull)) && !w.env.Quota.Disk.Gone():
		w.probeAt = time.Time{}
	case w.probeAt.IsZero():
		w.probeAt = time.Now().Add(probeEvery)
	case time.Now().After(w.probeAt):
		w.probeAt = time.Now().Add(probeEvery)
		inMemory := w.env.Select(func(p *partition.Partition) bool {
			return !p.Replicated() && p.Assignment().Config.Storage == jsapi.MemoryStorage && p.Usage.Bytes.Load() > 0
		})
		switch {
		case w.probe() != nil:
		case len(inMemory) == 0:
			w.restart()
		case !w.warned:
			w.warned = true
			w.log.Warn(fmt.Sprintf("The disk works again, but the streams are not reopened, because stream %q has its only messages in memory. Save them, and restart the server", inMemory[0].Name))
		}
	}
}

var errOtherDisk = errors.New("the disk is no longer mounted")

// probe writes a file to see whether the disk works. A directory that is gone is only created again on a disk of the
// same size, because otherwise its disk was probably unmounted, and will come back.
func (w *watchdog) probe() error {
	for dir := w.o.Dir; w.env.Quota.Disk.Gone(); dir = filepath.Dir(dir) {
		size, err := w.o.FS.Size(dir)
		if err == nil && size == w.size {
			break
		}
		if err == nil || dir == filepath.Dir(dir) {
			return errOtherDisk
		}
	}
	name := filepath.Join(w.o.Dir, "probe")
	if err := w.o.FS.MakeDir(w.o.Dir); err != nil {
		return err
	}
	return errors.Join(disk.Replace(w.o.FS, name, make([]byte, probeBytes)), disk.Remove(w.o.FS, name))
}

var errSlowDisk = errors.New("the disk hangs, or is much slower than those of the other servers")

// checkDisk returns the reason why this server should not lead. fastest is the best WriteTime of the others.
func (w *watchdog) checkDisk(fastest time.Duration) error {
	took, twice := w.journal.Stopwatch.RecentWrites(slowFor)
	if w.journal.Refusing() != nil { // its writer may be waiting for space, not for the disk
		took, twice = 0, 0
	}
	if took = max(took, w.timed.Waiting()); took > max(slowMin, slowFactor*fastest) || twice > max(slowTwice, slowFactor*fastest) {
		return fmt.Errorf("%w: an operation in %s takes more than %s", errSlowDisk, w.o.Dir, took.Truncate(watchEvery))
	}
	return *w.refusing.Load()
}

// report records the result of a check, and logs a change. Other causes than a slow disk have been logged already.
func (w *watchdog) report(why error) {
	was := w.Unfit()
	w.unfit.Store(&why)
	switch slow, wasSlow := errors.Is(why, errSlowDisk), errors.Is(was, errSlowDisk); {
	case slow && !wasSlow:
		w.log.Error(fmt.Sprintf("Other servers lead the replicated streams for now, because %v. Check the disk", why))
	case wasSlow && why == nil:
		w.log.Info("The disk completes writes in time again")
	}
}

// Unfit returns the reason why a server of a cluster leaves the leadership of streams to others; nil if it does not.
func (e *Engine) Unfit() error {
	if why := e.unfit.Load(); why != nil {
		return *why
	}
	return nil
}
