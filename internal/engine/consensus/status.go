package consensus

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Status is what a server knows about a group.
type Status struct {
	Leader  Node // 0 if none is known
	Term    uint64
	Members Members
	// Committed is what this server knows, and Last is the last entry that it has.
	Committed, Applied, Last uint64
	// Settled is set by the leader: no change of members is in progress, and removed replicas may be deleted. Before
	// that, the others may still need them to elect a leader.
	Settled  bool
	Impaired bool            // this member has stopped or is unfit, so the rest may be out of date
	Stays    bool            // this server leads, and has begun no transfer
	Replicas []ReplicaStatus // by number; only on the leader
}

// ReplicaStatus is the progress of a member.
type ReplicaStatus struct {
	Replica Node
	Learner bool
	Unfit   bool      // it should not lead
	Match   uint64    // the last entry that it is known to have
	Lacks   uint64    // how many entries it lacks after that
	Heard   time.Time // its last message; zero if there was none
}

// Status returns the state of the group.
func (l *Log) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.group.status()
	s.Impaired = l.stopped || l.isUnfit(l.self)
	for i := range s.Replicas {
		r := &s.Replicas[i]
		r.Unfit = l.isUnfit(r.Replica)
		if r.Heard = l.heard[r.Replica].at; r.Replica == l.self || l.asleep && l.isUp(r.Replica) {
			r.Heard = time.Now()
		}
	}
	return s
}

func (g *Group) status() Status {
	basic := g.raft.BasicStatus()
	s := Status{Leader: Node(basic.Lead), Term: basic.GetTerm(), Members: g.members, Committed: basic.GetCommit(), Applied: basic.Applied, Last: g.log.last.Index, Settled: g.settled()}
	if !g.leads {
		return s
	}
	s.Stays = basic.LeadTransferee == 0
	last := uint64(0)
	g.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		s.Replicas = append(s.Replicas, ReplicaStatus{Replica: Node(id), Learner: kind == raft.ProgressTypeLearner, Match: p.Match})
		last = max(last, p.Match)
	})
	for i := range s.Replicas {
		s.Replicas[i].Lacks = last - s.Replicas[i].Match
	}
	slices.SortFunc(s.Replicas, func(a, b ReplicaStatus) int { return cmp.Compare(a.Replica, b.Replica) })
	return s
}
