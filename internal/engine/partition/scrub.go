package partition

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

const (
	scrubFirst = time.Hour // after the start
	scrubEvery = 7 * 24 * time.Hour
	scrubBytes = 1 << 20 // at a time
	scrubPause = 200 * time.Millisecond
)

// Scrub reads every stream with files once a week, slowly, so that a failing disk is noticed before its data is needed,
// and while other replicas still have it.
func (e *Env) Scrub(ctx context.Context) {
	read := map[journal.ID]time.Time{}
	for task.Sleep(ctx, scrubFirst) {
		maps.DeleteFunc(read, func(id journal.ID, _ time.Time) bool { return e.Partition(id) == nil })
		due := e.Select(func(p *Partition) bool {
			hasFiles := p.Assignment().Config.Storage == jsapi.FileStorage || p.Replicated()
			return hasFiles && time.Since(read[p.ID]) >= scrubEvery
		})
		slices.SortFunc(due, func(a, b *Partition) int { return cmp.Compare(a.ID, b.ID) })
		for _, p := range due {
			if p.scrub(ctx); ctx.Err() != nil {
				return
			}
			read[p.ID] = time.Now()
		}
	}
}

// scrub reads all messages of a stream. The loop repairs damage in a replicated stream. A stream that is offline has
// already reported why.
func (p *Partition) scrub(ctx context.Context) {
	type result struct {
		next   uint64
		damage error
	}
	for next := uint64(1); next > 0 && task.Sleep(ctx, scrubPause); {
		done := make(chan result, 1)
		p.enqueue(nil, op{run: func() {
			next, damage := p.replica.Store.CheckSome(next, scrubBytes)
			done <- result{next, damage}
		}, refuse: func(*jsapi.Error) { done <- result{} }, anywhere: true})
		select {
		case r := <-done:
			if next = r.next; r.damage != nil {
				p.env.Log.Error(fmt.Sprintf("Stream %q of account %q: %v", p.Name, p.Tenant.Account.Name, r.damage))
			}
		case <-ctx.Done():
			return
		}
	}
}
