package jetstream

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// witnessDelay lets one write of the catalog record the first checkpoints of many streams.
const witnessDelay = 5 * time.Second

// witness records in the catalog which streams have a checkpoint, so that the loss of a whole directory is noticed. It
// implements replica.Witness.
type witness struct {
	e       *Engine
	unsaved atomic.Bool
}

func (w *witness) HasCheckpoint(id journal.ID) bool { return w.e.catalog.HasCheckpoint(id) }

func (w *witness) NoteCheckpoint(id journal.ID) {
	if w.e.catalog.NoteCheckpoint(id) && !w.unsaved.Swap(true) {
		w.e.tasks.Go("save", func(ctx context.Context) {
			if task.Sleep(ctx, witnessDelay) {
				w.save()
			}
		})
	}
}

// save writes the catalog if it has news. After an error, they wait for its next Save.
func (w *witness) save() {
	if !w.unsaved.Swap(false) {
		return
	}
	if err := w.e.catalog.Save(); err != nil {
		w.e.log.Warn(fmt.Sprintf("Cannot record which streams have files; no message is lost: %v", err))
	}
}
