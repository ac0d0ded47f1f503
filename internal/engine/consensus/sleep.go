package consensus

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// An idle group sleeps: it has no ticks and no heartbeats. Its members rely on being told when a server is gone. Times
// are in ticks.
const (
	leaderQuiet   = 5                 // until a leader sleeps: by then, its heartbeats have told all followers what is committed
	followerQuiet = electionTicks - 2 // without hearing from the leader, until a follower sleeps
	turnTicks     = 4                 // from one replica's turn to become leader to the next one's
	againTicks    = 3                 // until it repeats its pre-vote, because others may notice later that the leader is gone
)

// Asleep reports whether the group needs no ticks. Any call may wake it.
func (g *Group) Asleep() bool { return g.asleep }

func (g *Group) wake() { g.asleep, g.quiet = false, 0 }

// rests reports whether there is nothing left to do, as far as the other members are concerned, too.
func (g *Group) rests() bool {
	s, last := g.raft.BasicStatus(), g.log.last.Index
	if g.storing > 0 || s.Lead == 0 || s.LeadTransferee != 0 || s.Applied != last {
		return false
	}
	if !g.leads {
		return g.quiet >= followerQuiet && g.up(Node(s.Lead))
	}
	there, complete := 0, true
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		self := Node(id) == g.self
		if !self && !g.up(Node(id)) {
			return
		}
		complete = complete && p.Match == last && (self || p.RecentActive)
		if slices.Contains(g.members.Voters, Node(id)) {
			there++
		}
	})
	return complete && g.quiet >= leaderQuiet && g.settled() && 2*there > len(g.members.Voters)
}

// passTime does the part of a tick that Raft itself does not handle.
func (g *Group) passTime() error {
	g.quiet++
	g.backoff.yielding = max(0, g.backoff.yielding-1)
	if g.turn == 0 && g.splitVote() {
		g.takeTurn(0)
	}
	if g.turn > 0 {
		if g.Leader() != 0 {
			g.turn = 0
		} else if g.turn--; g.turn == 0 {
			g.turn = againTicks
			return g.raft.Campaign()
		}
	}
	return nil
}

// noteMessage wakes the group, unless the message is just an answer to one of its own.
func (g *Group) noteMessage(m *pb.Message) error {
	switch m.GetType() {
	case pb.MsgHeartbeatResp, pb.MsgAppResp, pb.MsgPreVoteResp, pb.MsgReadIndexResp:
		return nil
	case pb.MsgVoteResp:
		g.noteAnswer(m)
		return nil
	case pb.MsgVote, pb.MsgPreVote:
		if g.wake(); Node(m.GetFrom()) == g.Leader() { // the leader has restarted
			return g.raft.ForgetLeader()
		}
	}
	g.wake()
	return nil
}

// Lost reports that the server of another replica is gone. If that replica was the leader, the others elect a new one:
// the replica with the smallest number is the first to ask for votes, after a few ticks.
func (g *Group) Lost(n Node, after int) (Effects, error) {
	return g.step(func() error {
		if g.asleep && !g.rests() {
			g.wake()
		}
		if g.leads && Node(g.raft.BasicStatus().LeadTransferee) == n {
			g.raft.TransferLeader(uint64(g.self)) // ends the transfer
		}
		if g.leads || g.Leader() != n {
			return nil
		}
		g.wake()
		g.takeTurn(n)
		g.turn += after
		return g.raft.ForgetLeader()
	})
}

// takeTurn schedules a campaign, after those of the voters with smaller numbers, except for one that is gone.
func (g *Group) takeTurn(gone Node) {
	g.turn = 1
	for _, other := range g.members.Voters {
		if other < g.self && other != gone && g.up(other) {
			g.turn += turnTicks
		}
	}
}

// Back reports that the server of another replica is up again. The replica may be missing entries.
func (g *Group) Back(n Node) {
	if g.leads && g.members.Has(n) {
		g.wake()
	}
	g.shrinkTail()
}

// Doubt wakes a sleeping group whose leader turns out not to lead it.
func (g *Group) Doubt() (Effects, error) {
	return g.step(func() error {
		g.wake()
		return g.raft.ForgetLeader()
	})
}
