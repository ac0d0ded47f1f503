package jetstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
)

// A replica is current if it lacks at most currentWithin entries, and was heard from within heardWithin.
const (
	currentWithin = 100
	heardWithin   = 2 * time.Second
)

// votesWithin is how many entries a learner may lack when it becomes a voter: each may have many megabytes, and a
// majority may have to wait for them.
const votesWithin = 10

// reconcileMembers takes the next step towards giving a group the wanted replicas. This server leads the group. It reports
// whether there is nothing left to do.
func (p *Partition) reconcileMembers(want []ReplicaRef) (done bool, err error) {
	log := p.Log()
	status := log.Status()
	list := make([]placement.Replica, len(want))
	servers := map[consensus.Node]consensus.Node{}
	for i, c := range want {
		list[i] = placement.Replica{Number: uint64(c.Number), Server: uint64(c.Server)}
		servers[c.Number] = c.Server
	}
	members := make([]placement.Member, len(status.Replicas))
	for i, r := range status.Replicas {
		members[i] = placement.Member{
			Replica: placement.Replica{Number: uint64(r.Replica), Server: uint64(servers[r.Replica])},
			Voter:   !r.Learner, Current: current(r) && (!r.Learner || r.Lacks <= votesWithin),
		}
	}
	step := placement.Next(list, members, uint64(status.Leader))
	switch {
	case step.HandOver != 0:
		p.Do(func() {
			if p.leader != nil {
				p.leader.handOver(func() { log.HandOverTo(consensus.Node(step.HandOver)) })
			}
		})
	case !step.Done():
		return false, log.Change(changeOf(step))
	case !onlyVote(status.Members.Voters, want): // some are still catching up
	default:
		return status.Settled, nil
	}
	return false, nil
}

// onlyVote reports whether the voters are exactly the wanted replicas. Until then, the only copy of the data may be on
// replicas that are leaving.
func onlyVote(voters []consensus.Node, want []ReplicaRef) bool {
	return len(voters) == len(want) && !slices.ContainsFunc(want, func(c ReplicaRef) bool { return !slices.Contains(voters, c.Number) })
}

// current reports whether a replica could vote without delaying the others.
func current(r consensus.ReplicaStatus) bool {
	return r.Lacks <= currentWithin && time.Since(r.Heard) < heardWithin
}

func nodes(numbers []uint64) (list []consensus.Node) {
	for _, n := range numbers {
		list = append(list, consensus.Node(n))
	}
	return list
}

// Locations returns the servers of the stream's replicas.
func (a *Assignment) Locations() map[consensus.Node]consensus.Node {
	servers := map[consensus.Node]consensus.Node{}
	for _, list := range [...][]ReplicaRef{a.InitialVoters, a.Leaving, a.Replicas} {
		for _, c := range list {
			servers[c.Number] = c.Server
		}
	}
	return servers
}

// reconcileMembers changes the members of the groups that this server leads, if the roster wants different ones.
func (rc *reconciler) reconcileMembers(ctx context.Context, g *Group) {
	changing := rc.env.Select(func(p *Partition) bool { return p.IsLeader() && p.Replicated() && !p.MembersSettled() })
	silent := false // most servers cannot be reached
	for _, p := range changing {
		a := p.Assignment()
		done, err := p.reconcileMembers(a.Replicas)
		if err != nil || !done {
			continue // it is tried again soon
		}
		if len(a.Leaving) > 0 || a.Move != nil {
			if silent { // the others would only have to wait, too
				continue
			}
			if err := g.Propose(ctx, &Command{Settled: &Settled{a.ID, a.Revision}}); err != nil {
				silent = errors.Is(err, ErrNoQuorum)
				continue
			}
		}
		p.SetMembersSettled(a.Revision)
	}
}

// awayMax is how long a server may be down before another one votes instead.
const awayMax = time.Minute

// voters keeps the list of servers up to date, and chooses those that vote. Only the meta leader uses it.
type voters struct {
	g        *Group
	lastSeen map[consensus.Node]time.Time // when each member was last up
}

// reconcile makes all servers of the roster that are up members of the meta group, and chooses the voters among them.
func (v *voters) reconcile() {
	g := v.g
	status := g.log.Status()
	if !status.Settled {
		return
	}
	here := map[consensus.Node]bool{}
	for _, p := range g.member.present() {
		here[p.Node] = p.Meta == g.id
	}
	var change consensus.Change
	for _, s := range g.Servers() {
		if here[s.Node] && !status.Members.Has(s.Node) {
			change.Learn = append(change.Learn, s.Node)
		}
	}
	if change.Learn != nil {
		_ = g.log.Change(change) // it is tried again soon
		return
	}
	var deciders []placement.Decider
	var members []placement.Member
	for _, r := range status.Replicas {
		if _, known := v.lastSeen[r.Replica]; here[r.Replica] || !known {
			v.lastSeen[r.Replica] = time.Now()
		}
		n, voter := uint64(r.Replica), !r.Learner
		if !g.IsRemoved(r.Replica) {
			d := placement.Decider{Number: n, Voter: voter, Current: current(r), Away: time.Since(v.lastSeen[r.Replica]) > awayMax}
			if s := g.Server(r.Replica); s != nil { // otherwise it has never been up
				d.Cluster = s.Cluster
			}
			deciders = append(deciders, d)
		}
		members = append(members, placement.Member{Replica: placement.Replica{Number: n, Server: n}, Voter: voter, Current: current(r)})
	}
	voters := placement.Voters(deciders)
	members = slices.DeleteFunc(members, func(d placement.Member) bool { // those that are learners remain learners
		return !d.Voter && !slices.Contains(voters, d.Number) && !g.IsRemoved(consensus.Node(d.Number))
	})
	var want []placement.Replica
	for _, n := range voters {
		want = append(want, placement.Replica{Number: n, Server: n})
	}
	switch step := placement.Next(want, members, uint64(status.Leader)); {
	case step.HandOver != 0:
		g.log.HandOverTo(consensus.Node(step.HandOver))
	case !step.Done():
		_ = g.log.Change(changeOf(step))
	}
}

// IsRemoved reports whether a server must not come back.
func (g *Group) IsRemoved(node consensus.Node) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Removed[node]
}

// changeOf converts a step into a change of the group.
func changeOf(step placement.Step) consensus.Change {
	change := consensus.Change{Promote: nodes(step.Promote), Remove: nodes(step.Remove)}
	for _, r := range step.Learn {
		change.Learn = append(change.Learn, consensus.Node(r.Number))
	}
	return change
}
