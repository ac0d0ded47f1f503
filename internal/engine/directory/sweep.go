package directory

import (
	"context"
	"time"

	"dunlin/internal/base/task"
)

// sweepEvery is how often the directory looks for unused accounts. Accounts that are unused twice in a row are dropped.
const sweepEvery = 5 * time.Minute

// Sweep drops accounts that are no longer in use, until ctx ends. They are loaded again when somebody logs in,
// or another server has interest in them.
func (d *Directory) Sweep(ctx context.Context, used func(id string) bool) {
	idle := make(map[string]bool)
	for range task.Ticks(ctx, sweepEvery) {
		before := idle
		idle = make(map[string]bool)
		var gone []string
		for _, id := range d.Loaded() {
			switch {
			case d.imported(id) || used(id):
			case before[id]:
				gone = append(gone, id)
			default:
				idle[id] = true
			}
		}
		if len(gone) > 0 {
			d.change(nil, gone, false)
		}
	}
}

func (d *Directory) imported(id string) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.importers[id]) > 0
}
