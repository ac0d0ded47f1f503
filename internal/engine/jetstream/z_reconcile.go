package jetstream

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// reconciler makes the replicas on this server match the metadata. It is the meta group's host.
type reconciler struct {
	*Engine
	sync.Locker                           // Engine.changing
	unopened    map[journal.ID]*Partition // partitions that could not be opened, and are tried again; guarded by the lock
}

// Joined implements metagroup.Host.
func (rc *reconciler) Joined(g *Group, tasks *task.Group) {
	tasks.Go("maintain streams", func(ctx context.Context) { rc.maintain(ctx, g) })
	tasks.Go("rescue streams", func(ctx context.Context) { rc.rescueStreams(ctx, g) })
	tasks.Go("audit", func(ctx context.Context) {
		for task.Sleep(ctx, auditEvery) {
			rc.env.Audit()
		}
	})
}

// maintainEvery is how often a server looks for groups whose members have to change.
const maintainEvery = 200 * time.Millisecond

// maintain gives the groups of streams the members that the metadata specifies, and registers this server's own streams.
func (rc *reconciler) maintain(ctx context.Context, g *Group) {
	advisedTerm, unknown := uint64(0), time.Now()
	for {
		rc.reconcileMembers(ctx, g)
		advisedTerm = rc.adviseLeader(g, advisedTerm)
		rc.env.WatchLeaders()
		if err := rc.registerOwn(ctx, g); err == nil {
			unknown = time.Now()
		} else if ctx.Err() == nil && time.Since(unknown) > enterMax {
			unknown = time.Now()
			rc.log.Warn(fmt.Sprintf("The other servers do not know yet which streams this one has: %v", err))
		}
		if !task.Sleep(ctx, maintainEvery) {
			return
		}
	}
}

// rescueStreams makes streams continue that have lost most of their replicas for good. Any server that has one of the
// remaining replicas does that.
func (rc *reconciler) rescueStreams(ctx context.Context, g *Group) {
	since := map[*Partition]time.Time{}
	lost := func(p *Partition) bool { return g.Losses.QuorumLost(p.Assignment(), p.Log()) }
	for task.Sleep(ctx, rescuePoll) {
		if !g.HasRemovals() {
			continue
		}
		maps.DeleteFunc(since, func(p *Partition, _ time.Time) bool { return !lost(p) })
		for _, p := range rc.env.Select(func(p *Partition) bool { return !p.IsLeader() && p.Log() != nil }) {
			if since[p].IsZero() && lost(p) {
				since[p] = time.Now()
			}
		}
		for p, at := range since {
			if time.Since(at) < rescueAfter {
				continue
			}
			if next := g.Losses.WithoutLost(p.Assignment(), p.Log()); next != nil {
				_ = g.Propose(ctx, &Command{Stream: next}) // it is tried again soon, unless another server was faster
			}
			delete(since, p)
		}
	}
}
