package jetstream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// maintainEvery is how often a server looks for groups whose members have to change.
const maintainEvery = 200 * time.Millisecond

// maintain gives the groups of streams the members that the metadata specifies, and registers this server's own streams.
func (rc *reconciler) maintain(ctx context.Context, g *metagroup.Group) {
	advisedTerm, unknown := uint64(0), time.Now()
	checks := lastChecks{tasks: rc.tasks, of: map[*partition.Partition]*lastCheck{}}
	for {
		rc.reconcileMembers(ctx, g, checks)
		advisedTerm = rc.adviseLeader(g, advisedTerm)
		rc.env.WatchLeaders()
		if err := rc.registerOwn(ctx, g); err == nil {
			unknown = time.Now()
		} else if ctx.Err() == nil && time.Since(unknown) > registerWarnAfter {
			unknown = time.Now()
			rc.log.Warn(fmt.Sprintf("The other servers do not know yet which streams this one has: %v", err))
		}
		if !task.Sleep(ctx, maintainEvery) {
			return
		}
	}
}

// adviseLeader publishes that this server is the meta leader, unless it has done so in this term. It returns the last
// term that was announced.
func (rc *reconciler) adviseLeader(g *metagroup.Group, advised uint64) uint64 {
	if !g.IsLeader() {
		return advised
	}
	status, n := g.Log().Status(), rc.env.Net
	if status.Term != advised {
		rc.env.AdviseSystem(jsapi.SubjectDomainLeader, &jsapi.DomainLeader{
			Event: partition.NewEvent(jsapi.TypeDomainLeader), Leader: peerrpc.PeerID(n.Self), Replicas: n.DescribeMembers(status, nil), Cluster: n.ClusterName(), Domain: rc.o.Domain,
		})
	}
	return status.Term
}

// reconcileMembers changes the members of the groups that this server leads, if the metadata specifies others.
func (rc *reconciler) reconcileMembers(ctx context.Context, g *metagroup.Group, checks lastChecks) {
	changing := rc.env.SelectUnsettled(func(p *partition.Partition) bool { return p.IsLeader() && p.Replicated() && !p.Group.MembersSettled() })
	checks.keep(changing)
	noQuorum := false // the meta group has no majority
	for _, p := range changing {
		a := p.Assignment()
		done, err := p.Group.ReconcileMembers(a.Replicas, func() bool { return checks.passed(p) })
		if err != nil || !done {
			continue // it is tried again soon
		}
		if len(a.Leaving) > 0 || a.Move != nil {
			if noQuorum { // this proposal would time out, too
				continue
			}
			if err := g.Propose(ctx, &meta.Command{Settled: &meta.Settled{Stream: a.ID, Revision: a.Revision}}); err != nil {
				noQuorum = errors.Is(err, metagroup.ErrNoQuorum)
				continue
			}
		}
		p.Group.SetMembersSettled(a.Revision)
	}
}
