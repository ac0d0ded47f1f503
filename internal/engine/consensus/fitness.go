package consensus

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A replica is unfit if it cannot store or apply commands now. It hands the leadership to one that is fit, and lets the
// others campaign first. It may still lead if nobody else does: it may be the only one with the last entries, or all
// disks may be full, and only a leader can delete messages.

const (
	unfitTicks = 20 // without a leader, until an unfit replica asks for votes
	// leadMin is how long an unfit leader stays, so that it can finish the change of members that has made it lead.
	leadMin = time.Second
	// A successor was heard from within successorHeard, and lacks at most successorLacks entries.
	successorHeard = time.Second
	successorLacks = 100
)

// SetUnfit reports whether the owner is unable to apply commands.
func (l *Log) SetUnfit(unfit bool) {
	l.step(func() (Effects, error) {
		if l.ownerUnfit != unfit {
			l.ownerUnfit = unfit
			l.group.wake()
		}
		return Effects{}, nil
	})
}

// SetUnfit reports which servers, possibly including this one, have a disk that fails, hangs or is full. The map must
// not change afterwards. SetUnfit does not wait.
func (gs *Groups) SetUnfit(servers map[Node]bool) {
	if old := gs.unfit.Swap(&servers); maps.Equal(*old, servers) {
		return
	}
	gs.o.Tasks.Go("consensus fitness", func(context.Context) {
		for _, l := range gs.all() {
			l.step(func() (Effects, error) {
				if l.hasUnfitLeader() {
					l.group.wake()
				}
				return Effects{}, nil
			})
		}
	})
}

// isUnfit reports whether a replica is unfit. The caller holds the lock.
func (l *Log) isUnfit(replica Node) bool {
	return replica == l.self && l.ownerUnfit || l.heard[replica].unfit || (*l.groups.unfit.Load())[l.Server(replica)]
}

// hasUnfitLeader keeps a group awake: its leader has to hand over, and its followers have to notice if that server has
// stopped answering instead.
func (l *Log) hasUnfitLeader() bool { return l.group.leader != 0 && l.isUnfit(l.group.leader) }

// tickFitness is called before each tick of the group.
func (l *Log) tickFitness() {
	g := l.group
	if g.leaderless++; g.leader != 0 {
		g.leaderless = 0
	}
	if g.unfit = l.isUnfit(l.self); !l.hasUnfitLeader() {
		return
	}
	g.wake()
	if !g.leads || time.Since(l.ledAt) < leadMin || g.raft.BasicStatus().LeadTransferee != 0 {
		return
	}
	if next := l.fitSuccessor(); next != 0 {
		l.do(g.Transfer(next))
	}
}

// fitSuccessor is the fit voter that is furthest ahead, if it could take over at once; otherwise 0.
func (l *Log) fitSuccessor() (next Node) {
	g, most := l.group, uint64(0)
	commit := g.raft.BasicStatus().GetCommit()
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		n := Node(id)
		ready := p.Match+successorLacks >= commit && l.isUp(n) && time.Since(l.heard[n].at) < successorHeard
		if n != l.self && ready && g.outranks(n, p.Match, next, most) && slices.Contains(g.members.Voters, n) && !l.isUnfit(n) {
			next, most = n, p.Match
		}
	})
	return next
}

// withholds reports whether a message is not sent, because other replicas should campaign first.
func (g *Group) withholds(m *pb.Message) bool {
	return g.unfit && g.leaderless < unfitTicks && m.GetType() == pb.MsgPreVote
}

// resign ends the leadership of a log that has failed. The followers may be asleep, and would not notice.
func (l *Log) resign() {
	g := l.group
	if g.leads {
		var next Node
		for _, n := range g.members.Voters { // Raft itself may have failed, so it is not asked
			if n != l.self && !l.isUnfit(n) && l.isUp(n) && (next == 0 || l.heard[n].at.After(l.heard[next].at)) {
				next = n
			}
		}
		if next != 0 {
			l.send(&pb.Message{Type: pb.MsgTimeoutNow.Enum(), From: new(uint64(l.self)), To: new(uint64(next)), Term: new(g.log.saved.Vote.Term)})
		}
	}
	if g.ready != 0 {
		l.owner.Leads(0)
	}
	g.leads, g.ready = false, 0
}
