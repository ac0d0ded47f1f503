package consensus

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// slowdownMax limits the back-off: an election gets at most 8 to 16 seconds.
const slowdownMax = 8

// backoff gives elections the time that they need. Votes take a round trip and a sync, and any member that asks for
// votes again in the meantime cancels the election. So the first election gets Raft's usual time-out, and each further
// one twice as long as the one before. All members count the same terms, and therefore back off together.
//
// Pre-votes do not count: they cancel nothing while there is no election, so a group that has been without a majority
// for long elects a leader as quickly as any other.
type backoff struct {
	voting   bool   // an election has begun, and this member has neither seen its winner nor given up on it
	slowdown int    // ticks per tick of Raft while voting; 0 if there was no election since a leader last committed
	skipped  int    // ticks since the last one of Raft
	answered []Node // the voters that have answered this member's request for votes

	yielded  bool // it has given way to another member since the last leader or election
	yielding int  // ticks for which it still does
}

// yieldTicks is how long a member gives way. The other one needs a round trip to begin its election.
const yieldTicks = 7

// yields reports whether a message is dropped, so that this member does not become a candidate. Between distant servers,
// requests for pre-votes cross, all of them are granted, and the votes are split. So a member gives way to one with a
// longer log, or with the same log and a smaller number. It does that only once, because the other one may be unable to win.
func (g *Group) yields(m *pb.Message) bool {
	b, last := &g.backoff, g.log.last
	if m.GetType() == pb.MsgPreVote && !b.yielded && g.leader == 0 &&
		cmp.Or(cmp.Compare(m.GetLogTerm(), last.Term), cmp.Compare(m.GetIndex(), last.Index), cmp.Compare(g.self, Node(m.GetFrom()))) > 0 {
		b.yielded, b.yielding = true, yieldTicks
	}
	return b.yielding > 0 && m.GetType() == pb.MsgPreVoteResp && !m.GetReject()
}

// noteElection follows the progress of elections. newTerm reports that the term has risen in this step.
func (g *Group) noteElection(status *raft.BasicStatus, newTerm bool) {
	b := &g.backoff
	switch {
	case status.Lead != 0:
		b.voting, b.yielded, b.yielding = false, false, 0
		if g.log.applied.Term == status.GetTerm() { // a leader that is deposed before it commits counts as a failure
			b.slowdown = 0
		}
	case status.RaftState == raft.StatePreCandidate:
		b.voting = false
	case newTerm:
		*b = backoff{voting: true, slowdown: min(max(1, 2*b.slowdown), slowdownMax)}
		g.turn = 0 // a turn would interrupt this election
	}
}

// noteAnswer records a voter's answer in the current election.
func (g *Group) noteAnswer(m *pb.Message) {
	b, from := &g.backoff, Node(m.GetFrom())
	if b.voting && m.GetTerm() == g.log.saved.Vote.Term && !slices.Contains(b.answered, from) {
		b.answered = append(b.answered, from)
	}
}

// splitVote reports whether this member cannot win the first election, because all voters that are up have answered.
// There is nothing to wait for then. After later elections the candidates wait anyway, or they might collide forever.
func (g *Group) splitVote() bool {
	b := &g.backoff
	awaited := func(n Node) bool { return n != g.self && g.up(n) && !slices.Contains(b.answered, n) }
	return b.voting && b.slowdown == 1 && g.storing == 0 && len(b.answered) > 0 && !slices.ContainsFunc(g.members.Voters, awaited)
}

// skipsTick reports whether a tick is withheld from Raft, because an election needs more time. The time that this
// server's own disk takes does not count at all.
func (g *Group) skipsTick() bool {
	b := &g.backoff
	switch {
	case !b.voting:
		return false
	case g.storing > 0:
		return true
	}
	b.skipped = (b.skipped + 1) % b.slowdown
	return b.skipped != 0
}

// Campaign asks the other members for their votes, unless there is a leader or an election is in progress.
func (g *Group) Campaign() (Effects, error) {
	return g.step(func() error {
		if g.backoff.voting || g.Leader() != 0 {
			return nil
		}
		return g.raft.Campaign()
	})
}
