package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
)

const (
	scrubFirst = time.Hour // after the start
	scrubEvery = 7 * 24 * time.Hour
	scrubBytes = 1 << 20 // at a time
	scrubPause = 200 * time.Millisecond
)

// scrub reads every stream with files once a week, slowly, so that a failing disk is noticed before its data is needed,
// and while other replicas still have it.
func (e *Engine) scrub(ctx context.Context) {
	read := map[journal.ID]time.Time{}
	for task.Sleep(ctx, scrubFirst) {
		maps.DeleteFunc(read, func(id journal.ID, _ time.Time) bool { return e.env.Partition(id) == nil })
		due := e.env.Select(func(p *partition.Partition) bool {
			hasFiles := p.Assignment().Config.Storage == jsapi.FileStorage || p.Replicated()
			return hasFiles && time.Since(read[p.ID]) >= scrubEvery
		})
		slices.SortFunc(due, func(a, b *partition.Partition) int { return cmp.Compare(a.ID, b.ID) })
		for _, p := range due {
			if e.scrubStream(ctx, p); ctx.Err() != nil {
				return
			}
			read[p.ID] = time.Now()
		}
	}
}

// scrubStream reads all messages of a stream. Its loop repairs damage if there are other replicas.
func (e *Engine) scrubStream(ctx context.Context, p *partition.Partition) {
	for next := uint64(1); next > 0 && task.Sleep(ctx, scrubPause); {
		var damage error
		if next, damage = p.CheckSome(next, scrubBytes); damage != nil {
			e.log.Error(fmt.Sprintf("Stream %q of account %q: %v", p.Name, p.Tenant.Account.Name, damage))
		}
	}
}
