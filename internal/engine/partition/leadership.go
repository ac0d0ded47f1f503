package partition

import (
	"slices"
	"sync/atomic"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// Group is a replicated partition as a member of its Raft group: it knows who leads, moves the leadership, and changes
// the members. Any goroutine may use it.
type Group struct {
	p         *Partition
	ledIn     atomic.Uint64 // the last term in which this server led
	settledAt atomic.Uint64 // the revision of the assignment whose replicas the group has, plus one
}

// LedLast reports whether this server led the stream in the current or the previous term.
func (g *Group) LedLast() bool {
	led := g.ledIn.Load()
	return led > 0 && g.p.Log().Term() <= led+1
}

// LedElsewhere reports whether another server leads a replicated stream, as far as this server knows.
func (g *Group) LedElsewhere() bool {
	p := g.p
	at := p.Assignment().Locations()[p.Log().Leader()]
	return at != 0 && at != p.env.Net.Self && p.env.Net.IsUp(at)
}

// LeaderChanged implements consensus.Watcher.
func (p *Partition) LeaderChanged() {
	p.listing.noteChange()
	p.Changes.Notify()
}

// Accepts reports whether this server leads the partition, and is not handing it over.
func (p *Partition) Accepts() bool { return p.IsLeader() && !p.handingOver.Load() }

// TransferLeadership makes another server lead the stream. It returns false if that is not possible now.
func (g *Group) TransferLeadership(node consensus.Node) bool {
	p := g.p
	log := p.Log()
	servers := p.Assignment().Locations()
	for _, r := range log.Status().Replicas {
		if servers[r.Replica] != node || r.Learner || r.Unfit || !peerrpc.IsCurrent(r) {
			continue
		}
		if p.IsIdle() {
			log.HandOverTo(r.Replica)
		} else {
			p.enqueue(nil, op{run: func() { p.leader.handOver(func() { log.HandOverTo(r.Replica) }) }, refuse: func(*jsapi.Error) {}})
		}
		return true
	}
	return false
}

// HandOverTo is the last step of a hand-over to a replica that may be in another cluster. The leader has stopped storing
// messages, and continues if copies of them may still be on their way to that cluster.
func (g *Group) HandOverTo(next consensus.Node) {
	if p := g.p; p.env.Net.DrainGateways(p.Assignment().Locations()[next]) {
		p.Log().HandOverTo(next)
	}
}

// hasSuccessor reports whether another server could lead the stream now.
func (g *Group) hasSuccessor() bool {
	p := g.p
	log, servers := p.Log(), p.Assignment().Locations()
	return slices.ContainsFunc(log.Status().Replicas, func(r consensus.ReplicaStatus) bool {
		node := servers[r.Replica]
		return node != p.env.Net.Self && p.env.Net.IsUp(node) && !r.Learner && peerrpc.IsCurrent(r)
	})
}

// HandOver begins to make another server lead the partition. It returns false if this server does not lead it, or no
// other one could.
func (g *Group) HandOver() bool {
	p := g.p
	log := p.Log()
	if log == nil || !p.IsLeader() || !g.hasSuccessor() {
		return false
	}
	if p.IsIdle() {
		log.HandOver()
	} else {
		p.ask(func() { p.leader.handOver(log.HandOver) }, func(*jsapi.Error) {})
	}
	return true
}

// HandOverMax is how long a leader waits for another server to take over.
const HandOverMax = 2 * time.Second

// ReconcileMembers takes the next step towards the wanted replicas, and reports whether there is nothing left to do.
// This server must be the leader. The group only loses working replicas once intact reports that this one is.
func (g *Group) ReconcileMembers(want []meta.ReplicaRef, intact func() bool) (done bool, err error) {
	p := g.p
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
			Voter:   !r.Learner, Current: peerrpc.IsCurrent(r) && (!r.Learner || r.Match > 0 && r.Lacks <= votesWithin),
		}
	}
	step := placement.Next(list, members, uint64(status.Leader))
	unfit := slices.ContainsFunc(status.Replicas, func(r consensus.ReplicaStatus) bool { return uint64(r.Replica) == step.HandOver && r.Unfit })
	switch {
	case unfit: // it would hand back at once, and the changes of leader would keep interrupting its repair
	case step.HandOver != 0 && p.env.Net.GatewaysStall(servers[consensus.Node(step.HandOver)]):
	case step.HandOver != 0:
		p.Do(func() {
			if p.leader != nil {
				p.leader.handOver(func() { g.HandOverTo(consensus.Node(step.HandOver)) })
			}
		})
	case len(want) < len(status.Members.Voters) && len(step.Remove) > len(step.Promote) && g.hasSuccessor() && !intact():
	case !step.Done():
		return false, log.Change(peerrpc.ChangeOf(step))
	case !votersMatch(status.Members.Voters, want): // learners are still catching up
	default:
		return status.Settled, nil
	}
	return false, nil
}

// MembersSettled reports whether the partition's group is known to have the replicas of its assignment.
func (g *Group) MembersSettled() bool { return g.settledAt.Load() == g.p.Assignment().Revision+1 }

// SetMembersSettled records that the group has the replicas of a revision.
func (g *Group) SetMembersSettled(revision uint64) { g.settledAt.Store(revision + 1) }

// votesWithin is how many entries a learner may lack when it becomes a voter: each may have many megabytes, and a
// majority may have to wait for them.
const votesWithin = 10

// votersMatch reports whether the voters are exactly the wanted replicas. Until then, the only copy of the data may be on
// replicas that are leaving.
func votersMatch(voters []consensus.Node, want []meta.ReplicaRef) bool {
	return len(voters) == len(want) && !slices.ContainsFunc(want, func(c meta.ReplicaRef) bool { return !slices.Contains(voters, c.Number) })
}
