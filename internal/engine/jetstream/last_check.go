package jetstream

import (
	"context"
	"slices"
	"sync/atomic"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/partition"
)

// lastChecks read the streams that are about to have fewer replicas. Damage that nobody has noticed can still be repaired
// from the replicas that are leaving: a leader that finds some hands over to one of them.
type lastChecks struct {
	tasks *task.Group
	of    map[*partition.Partition]*lastCheck
}

// lastCheck is the reading of all messages by the leader of a term.
type lastCheck struct {
	term              uint64
	passed, abandoned atomic.Bool
}

// passed reports whether this server has read all messages of a stream in its present term. The first call begins that.
func (cs lastChecks) passed(p *partition.Partition) bool {
	term, c := p.Log().Term(), cs.of[p]
	if c != nil && c.term == term {
		return c.passed.Load()
	}
	cs.abandon(p)
	c = &lastCheck{term: term}
	cs.of[p] = c
	cs.tasks.Go("check before scaling down", func(ctx context.Context) {
		for next := uint64(1); next > 0; {
			var damage error
			if next, damage = p.CheckSome(next, scrubBytes); damage != nil || ctx.Err() != nil || c.abandoned.Load() {
				return
			}
		}
		c.passed.Store(true)
	})
	return false
}

// keep abandons the checks of all other streams.
func (cs lastChecks) keep(changing []*partition.Partition) {
	for p := range cs.of {
		if !slices.Contains(changing, p) {
			cs.abandon(p)
		}
	}
}

func (cs lastChecks) abandon(p *partition.Partition) {
	if c := cs.of[p]; c != nil {
		c.abandoned.Store(true)
		delete(cs.of, p)
	}
}
