package jetstream

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// reconciler makes the replicas on this server match the metadata. It is the meta group's host.
type reconciler struct {
	*Engine
	sync.Locker                                     // Engine.changing
	unopened    map[journal.ID]*partition.Partition // partitions that could not be opened, and are tried again; guarded by the lock
}

// auditEvery is how often the leader of a stream compares its replicas, if anything has changed.
const auditEvery = 10 * time.Second

const (
	rescuePoll  = time.Second
	rescueAfter = 5 * time.Second // a server that was removed may be restarting, and still have the stream
)

// Joined implements metagroup.Host.
func (rc *reconciler) Joined(g *metagroup.Group, tasks *task.Group) {
	tasks.Go("maintain streams", func(ctx context.Context) { rc.maintain(ctx, g) })
	tasks.Go("rescue streams", func(ctx context.Context) { rc.rescueStreams(ctx, g) })
	tasks.Go("audit", func(ctx context.Context) {
		for task.Sleep(ctx, auditEvery) {
			rc.env.Audit()
		}
	})
}

// Limits implements metagroup.Host.
func (rc *reconciler) Limits(account string) *jsapi.AccountLimits {
	if t := rc.env.Tenant(account); t != nil {
		return t.Limits()
	}
	return nil
}

// Reconcile makes a stream on this server match the metadata.
func (rc *reconciler) Reconcile(ctx context.Context, g *metagroup.Group, id journal.ID) error {
	if err := rc.claim(ctx, g, id); err != nil {
		return err
	}
	rc.changing.Lock() // otherwise Enable may open the stream at the same time
	if rc.member.Group() != g {
		rc.changing.Unlock()
		return nil // the server belongs to another group now
	}
	removed, err := rc.reconcile(g, id)
	rc.changing.Unlock()
	if removed != nil && err == nil {
		err = g.Propose(ctx, &meta.Command{Gone: &meta.Gone{Stream: id, Server: rc.env.Net.Self, Replicas: removed}})
	}
	return err
}

// reconcile is Reconcile without the proposal that reports the removed replicas. The caller holds changing.
func (rc *reconciler) reconcile(g *metagroup.Group, id journal.ID) (removed []consensus.Node, err error) {
	want, have, self := g.Stream(id), rc.catalog.Get(id), rc.env.Net.Self
	if rc.isInherited(have) {
		var done bool
		if have, done, err = rc.inherit(g, have, want); done || err != nil {
			return nil, err
		}
	}
	if have != nil && have.IsUnrelatedTo(want, self, g.Upgraded() && !g.IsRemoved(self)) {
		if err := rc.renumber(have); err != nil {
			return nil, err
		}
		have = nil
	}
	switch {
	case want == nil && have != nil && have.Replicas != nil && g.Wrote(have):
		return nil, rc.removeLocal(have) // it was created, deleted and forgotten while this server caught up
	case want == nil || have != nil && want.Revision < have.Revision:
		return nil, nil // this server has seen something newer, before it was restarted
	}
	mine := want.ReplicaOn(self)
	rescued := have != nil && want.ContinuesFrom(have, self)
	if have != nil && !rescued && (want.Deleted || mine == nil || have.ReplicaOn(self) != nil && *have.ReplicaOn(self) != *mine) {
		if err := rc.removeLocal(have); err != nil {
			return nil, err
		}
		have = nil
	}
	removed = want.PendingRemovals(self)
	if want.Deleted || mine == nil {
		return removed, nil
	}
	if have != nil && have.SameRevision(want) && rc.unopened[id] == nil {
		return removed, nil
	}
	if err := rc.recordAssignment(g, have, want, rescued); err != nil || want.Aside != "" {
		return removed, err
	}
	return removed, rc.serveStream(g, have, want, rescued)
}

// recordAssignment writes a stream's new assignment to the catalog. If the stream must be opened in another way, it is
// closed.
func (rc *reconciler) recordAssignment(g *metagroup.Group, have, want *meta.Assignment, rescued bool) error {
	if have != nil && !have.Deleted && have.InitialVoters == nil && want.InitialVoters != nil {
		if err := rc.convertToGroup(have, g.Stamp(*want)); err != nil || want.Aside == "" {
			return err
		}
	}
	if want.Aside != "" {
		return rc.setAside(want)
	}
	if rescued {
		rc.closeStream(want.ID) // its replica gets another number
	}
	return rc.catalog.Put(g.Stamp(*want))
}

// convertToGroup prepares a stream whose log is the journal for a group of servers, and closes it. The group begins with
// the stream's files and an empty log. So the catalog gets the next assignment only when the files are complete, and the
// stream accepts nothing in between. After an error, the stream continues as it was. The caller holds changing.
func (rc *reconciler) convertToGroup(have, next *meta.Assignment) error {
	err := rc.closeAfter(have, func(r *replica.Replica) error {
		if err := r.Flush(); err != nil {
			return err
		}
		return rc.catalog.Put(next)
	})
	if err != nil {
		return fmt.Errorf("stream %q of account %q cannot move or get more replicas yet, and stays on this server with all its messages; the server retries every %s: %w",
			have.Config.Name, have.Account, metagroup.ReconcileRetry, err)
	}
	return nil
}

// serveStream opens a stream that the catalog lists, or passes it the assignment if it is open.
func (rc *reconciler) serveStream(g *metagroup.Group, have, want *meta.Assignment, rescued bool) error {
	t := rc.env.Tenant(want.Account)
	if t == nil || t.Limits() == nil || rc.member.HasAbandoned(want.ID) {
		return nil
	}
	if p := rc.env.Partition(want.ID); p != nil && p == rc.unopened[want.ID] && p.Fault() != nil {
		rc.closeStream(want.ID)
	}
	delete(rc.unopened, want.ID)
	p := t.Partition([]byte(want.Config.Name))
	if p != nil && p.ID != want.ID { // the name has been reused
		if _, err := rc.reconcile(g, p.ID); err != nil { // the old stream has to go first
			return err
		}
		if p = t.Partition([]byte(want.Config.Name)); p != nil {
			return fmt.Errorf("stream %q of account %q is not served here: this server has another one of that name", p.Name, want.Account)
		}
	}
	if p != nil {
		p.Reassign(want)
		return nil
	}
	p, err := t.Load(want, nil)
	t.Add(p) // if it is offline, it reports what is wrong, as after a restart
	if err != nil {
		if !replica.IsDamage(err) { // otherwise a snapshot repairs it
			rc.unopened[want.ID] = p
		}
		return fmt.Errorf("stream %q of account %q is offline: %w", want.Config.Name, want.Account, err)
	}
	t.RestartSources(p.Name)
	if rescued {
		rc.tasks.Go("what is left", p.Group.LogRescue)
	}
	begins := want.Revision == 0 || have != nil && have.InitialVoters == nil // the stream's Raft group is new
	if l := p.Log(); l != nil && begins && want.InitialVoters[uint64(want.ID)%uint64(len(want.InitialVoters))] == *want.ReplicaOn(rc.env.Net.Self) {
		rc.tasks.Go("first election", l.Campaign) // clients are waiting for it
	}
	return nil
}

// removeLocal removes everything that this server has of a stream. It is only for a replica that the metadata has
// listed, and that a command has deleted or moved away: see IsUnrelatedTo.
func (rc *reconciler) removeLocal(have *meta.Assignment) error {
	delete(rc.unopened, have.ID)
	deleted := *have
	if !have.Deleted {
		deleted.Deleted = true
		if err := rc.catalog.Put(rc.member.Group().Stamp(deleted)); err != nil {
			return err
		}
		rc.log.Info(fmt.Sprintf("Removing stream %q of account %q from this server: it was deleted, or has moved to other servers", have.Config.Name, have.Account))
	}
	if p := rc.env.Partition(have.ID); p != nil {
		rc.drop(p)
		return nil
	}
	return rc.discard(&deleted)
}

// Abandon implements metagroup.Host. This server was considered lost and removed, but has come back.
func (rc *reconciler) Abandon(lost []journal.ID) {
	for _, id := range lost {
		p := rc.env.Partition(id)
		if p == nil {
			continue
		}
		rc.tasks.Go("leave a stream", func(context.Context) {
			rc.changing.Lock()
			defer rc.changing.Unlock()
			if rc.env.Partition(id) != p {
				return
			}
			rc.closeStream(id)
			rc.log.Error(fmt.Sprintf("Stream %q of account %q is not served by this server, which was removed from the cluster: others have gone on without it. Its messages are kept in %s", p.Name, p.Tenant.Account.Name, catalog.MessagesDir(rc.o.Dir, id)))
		})
	}
}

// rescueStreams lets streams continue that have lost their majority for good. Any server that has one of the remaining
// replicas does that.
func (rc *reconciler) rescueStreams(ctx context.Context, g *metagroup.Group) {
	since := map[*partition.Partition]time.Time{}
	lost := func(p *partition.Partition) bool { return g.Losses.QuorumLost(p.Assignment(), p.Log()) }
	for task.Sleep(ctx, rescuePoll) {
		if !g.HasRemovals() {
			continue
		}
		maps.DeleteFunc(since, func(p *partition.Partition, _ time.Time) bool { return !lost(p) })
		for _, p := range rc.env.SelectUnsettled(func(p *partition.Partition) bool { return !p.IsLeader() && p.Log() != nil }) {
			if since[p].IsZero() && lost(p) {
				since[p] = time.Now()
			}
		}
		for p, at := range since {
			if time.Since(at) < rescueAfter {
				continue
			}
			if next := g.Losses.WithoutLost(p.Assignment(), p.Log()); next != nil {
				_ = g.Propose(ctx, &meta.Command{Stream: next}) // it is tried again soon, unless another server was faster
			}
			delete(since, p)
		}
	}
}
