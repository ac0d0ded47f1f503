package jetstream

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// ledgerDelay lets one write of the catalog record the first checkpoints of many streams.
const ledgerDelay = 5 * time.Second

// ledger records in the catalog which streams have a checkpoint, so that the loss of a whole directory is noticed. It
// implements replica.Ledger.
type ledger struct {
	e       *Engine
	unsaved atomic.Bool
}

func (l *ledger) HasCheckpoint(id journal.ID) bool { return l.e.catalog.HasCheckpoint(id) }

func (l *ledger) NoteCheckpoint(id journal.ID) {
	if l.e.catalog.NoteCheckpoint(id) && !l.unsaved.Swap(true) {
		l.e.tasks.Go("save", func(ctx context.Context) {
			if task.Sleep(ctx, ledgerDelay) {
				l.save()
			}
		})
	}
}

// save writes the catalog if it has news. After an error, they wait for its next Save.
func (l *ledger) save() {
	if !l.unsaved.Swap(false) {
		return
	}
	if err := l.e.catalog.Save(); err != nil {
		l.e.log.Warn(fmt.Sprintf("Cannot record which streams have files; no message is lost: %v", err))
	}
}
