package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// Saved is what a server has stored about a group.
type Saved struct {
	Self    Node             // the replica's number
	Members Members          // in the checkpoint; without a checkpoint, those with which the group began
	Applied journal.Position // the position in the checkpoint of the state machine
	Vote    Vote
	Servers map[Node]Node // see [Log.Locate]
	// Was are the numbers that the replica had before its group lost most others for good, and continued with new ones.
	// Changes of members up to the term Void are no longer valid, because they are about replicas that are gone.
	Was  []Node
	Void uint64
}

const (
	electionTicks = 10 // without hearing from the leader, after which a follower tries to lead
	entriesBytes  = 1 << 20
	inFlightBytes = 32 << 20
	inFlightMax   = 256
	appliedBytes  = 64 << 20 // committed but not applied yet
)

// Group is one Raft group on this server.
type Group struct {
	self   Node
	raft   *raft.RawNode
	log    *log
	leads  bool
	leader Node   // 0 for none
	ready  uint64 // the term in which it has told its owner to lead
	broken error
	tasks  *task.Group // counts and logs panics

	members Members
	changes []uint64         // indexes of entries that change them and are not applied yet
	changed uint64           // the last one that was applied, 0 if there was none since the start
	confirm journal.Position // an entry after that from this leader; its index is 0 until it is stored

	up       func(Node) bool // whether a replica's server is up
	asleep   bool
	quiet    int    // ticks since something last happened
	turn     int    // ticks until it campaigns, because the leader is gone; 0: normal elections
	storing  int    // writes that are not synced yet
	appended uint64 // the last entry in any of these writes, or in an earlier one
	backoff  backoff

	unfit      bool // see tickFitness
	leaderless int  // ticks
}

// Effects are the results of a call. They have to be carried out in this order: store, send, apply.
type Effects struct {
	Vote   *Vote   // to store before the entries; nil if unchanged
	Append []Entry // to store; they may replace existing entries, and all after these
	// Stored has to be called once all of this, and everything before it, is synced. It is nil if the group does not
	// need to know.
	Stored func() (Effects, error)
	Send   []*pb.Message // to other servers; they may get lost
	Behind []Node        // replicas that need a copy of the state, because the log no longer has all entries
	Apply  []Entry       // committed, and synced here
	// Applied has to be called once they are applied.
	Applied func() (Effects, error)
	// Leads is not nil if the server leads from now on, in this term, after all entries of earlier terms were in an
	// Apply; or if it no longer leads, which 0 means.
	Leads *uint64
	// Reads are answers to ReadIndex.
	Reads []raft.ReadState
}

// ErrNotLeader refuses a command: another server leads, or none.
var ErrNotLeader = errors.New("this server does not lead the group")

// Open begins to take part in a group, with what the disk has of it. up reports whether the server of another replica
// is up.
func Open(saved Saved, disk Disk, budget *Budget, up func(Node) bool, logger *slog.Logger) (g *Group, err error) {
	defer contain(&err)
	g = &Group{self: saved.Self, log: newLog(disk, saved, budget), members: saved.Members, up: up}
	g.raft, err = raft.NewRawNode(&raft.Config{
		ID: uint64(saved.Self), Applied: saved.Applied.Index, Storage: g.log, Logger: raftLogger{logger},
		ElectionTick: electionTicks, HeartbeatTick: 1, AsyncStorageWrites: true, PreVote: true, CheckQuorum: true, StepDownOnRemoval: true,
		DisableProposalForwarding: true, MaxSizePerMsg: entriesBytes, MaxInflightMsgs: inFlightMax, MaxInflightBytes: inFlightBytes,
		MaxCommittedSizePerReady: appliedBytes,
	})
	return g, err
}

// contain turns a panic of Raft into an error: one broken group must not end the server. Raft panics on
// purpose if its log is wrong or cannot be read. A runtime error is a bug instead, which is left to task.Group.Contain.
func contain(err *error) {
	switch r := recover().(type) {
	case nil:
	case runtime.Error:
		panic(r)
	case error:
		*err = fmt.Errorf("raft: %w", r)
	default:
		*err = fmt.Errorf("raft: %v", r)
	}
}

// step makes one call of Raft, and collects its effects. After an error, the group has ended.
func (g *Group) step(do func() error) (e Effects, err error) {
	if g.broken != nil {
		return e, g.broken
	}
	defer func() {
		if err != nil && !errors.Is(err, ErrNotLeader) {
			g.broken = err
		}
	}()
	panicked := g.tasks.Contain(task.Stream, func() string { return "Raft group" }, func() {
		defer contain(&err)
		if err = do(); err == nil && g.raft.HasReady() {
			err = g.collect(&e)
		}
	})
	if panicked != nil {
		err = fmt.Errorf("raft: %v", panicked) // not wrapped: the log has failed, and the owner's state is intact
	}
	return e, err
}

// Propose proposes a command, and returns the position at which it is applied. If another one is applied at that index,
// this one never will be.
func (g *Group) Propose(kind journal.Kind, body []byte) (at journal.Position, e Effects, err error) {
	e, err = g.step(func() error {
		g.wake()
		if err := g.raft.Propose(toRaft(kind, body)); err != nil {
			return fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
		return nil
	})
	if err == nil {
		at = e.Append[len(e.Append)-1].At
	}
	return at, e, err
}

// Receive handles a message of another server.
func (g *Group) Receive(m *pb.Message) (Effects, error) {
	if m.GetType() == pb.MsgReadIndex && g.broken == nil {
		if answer := g.confirmed(m); answer != nil {
			return Effects{Send: []*pb.Message{answer}}, nil
		}
		if g.premature() {
			return Effects{}, nil // the follower will ask again
		}
	}
	e, err := g.step(func() error {
		if g.hasForgotten(m) {
			return ErrForgotten
		}
		if err := g.noteMessage(m); err != nil {
			return err
		}
		if g.yields(m) {
			return nil
		}
		if bytes.Equal(m.GetContext(), decided) {
			return g.learn(m)
		}
		if err := g.raft.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) && !errors.Is(err, raft.ErrProposalDropped) {
			return err
		}
		if g.asleep && !g.rests() {
			g.wake()
		}
		return nil
	})
	g.inform(&e, m)
	return e, err
}

// Tick tells the group that a tenth of a second has passed. If the group is asleep afterwards, it needs no more ticks.
func (g *Group) Tick() (Effects, error) {
	return g.step(func() error {
		if err := g.passTime(); err != nil {
			return err
		}
		g.asleep = g.rests()
		g.shrinkTail()
		if g.asleep || g.skipsTick() {
			return nil
		}
		g.raft.Tick()
		return g.finishChange()
	})
}

// Transfer makes another server lead, if it soon has all entries.
func (g *Group) Transfer(to Node) (Effects, error) {
	return g.step(func() error {
		g.wake()
		g.raft.TransferLeader(uint64(to))
		return nil
	})
}

// Successor is the follower that is furthest ahead and may lead, 0 if none answers.
func (g *Group) Successor() (next Node) {
	most := uint64(0)
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if Node(id) != g.self && p.RecentActive && g.outranks(Node(id), p.Match, next, most) && slices.Contains(g.members.Voters, Node(id)) {
			next, most = Node(id), p.Match
		}
	})
	return next
}

// outranks reports whether n, whose log matches up to index, is a better successor than best. Among equals, the next
// number after this server's wins, so that repeated hand-overs reach every replica.
func (g *Group) outranks(n Node, index uint64, best Node, bestIndex uint64) bool {
	return index > bestIndex || index == bestIndex && best != 0 && n-g.self < best-g.self // the differences wrap around
}

// Leader is the server that leads, as far as this one knows; 0 for none.
func (g *Group) Leader() Node { return Node(g.raft.BasicStatus().Lead) }

// collect converts the requests of Raft into effects.
func (g *Group) collect(e *Effects) error {
	ready, termBefore := g.raft.Ready(), g.log.saved.Vote.Term
	for _, m := range ready.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			g.store(e, m)
		case raft.LocalApplyThread:
			for _, entry := range m.GetEntries() {
				e.Apply = append(e.Apply, toDisk(entry))
				if g.isVoid(entry) {
					e.Apply[len(e.Apply)-1] = Entry{At: e.Apply[len(e.Apply)-1].At, Kind: journal.Control}
				} else if entry.GetType() == pb.EntryConfChangeV2 {
					if err := g.applyMembers(e, entry); err != nil {
						return err
					}
				}
			}
			g.log.applied = e.Apply[len(e.Apply)-1].At
			e.Applied = func() (Effects, error) { return g.respond(m.GetResponses(), nil) }
		default:
			if m.GetType() == pb.MsgSnap {
				e.Behind = append(e.Behind, Node(m.GetTo()))
			} else if !g.withholds(m) {
				e.Send = append(e.Send, m)
			}
		}
	}
	e.Reads = ready.ReadStates
	status := g.raft.BasicStatus()
	g.leads, g.leader = status.RaftState == raft.StateLeader, Node(status.Lead)
	g.noteElection(&status, status.GetTerm() > termBefore)
	switch term := status.GetTerm(); {
	case !g.leads && g.ready != 0:
		g.ready, e.Leads = 0, new(uint64)
	case g.leads && g.ready != term && len(e.Apply) > 0 && e.Apply[len(e.Apply)-1].At.Term == term:
		g.ready, e.Leads = term, new(term)
	}
	return nil
}

func (g *Group) store(e *Effects, m *pb.Message) {
	for _, entry := range m.GetEntries() {
		e.Append, g.appended = append(e.Append, toDisk(entry)), entry.GetIndex()
	}
	g.noteChanges(m.GetEntries())
	if n := len(e.Append); n > 0 && g.confirm.Term != 0 && g.confirm.Index == 0 {
		g.confirm.Index = e.Append[n-1].At.Index
	}
	vote := &g.log.saved.Vote
	if m.Vote != nil && (m.GetTerm() != vote.Term || Node(m.GetVote()) != vote.For) {
		vote.Term, vote.For = m.GetTerm(), Node(m.GetVote())
		e.Vote = new(*vote)
	}
	if len(m.GetResponses()) > 0 || len(m.GetEntries()) > 0 {
		g.storing++
		e.Stored = func() (Effects, error) {
			g.storing--
			return g.respond(m.GetResponses(), m.GetEntries())
		}
	}
}

// respond delivers the messages that were waiting for a write, either to this group or to other servers.
func (g *Group) respond(responses []*pb.Message, stored []*pb.Entry) (Effects, error) {
	var send []*pb.Message
	e, err := g.step(func() error {
		g.log.stored(stored)
		for _, m := range responses {
			if m.GetTo() != uint64(g.self) {
				send = append(send, m)
			} else if err := g.raft.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) { // the receiver was removed
				return err
			}
		}
		return g.finishChange()
	})
	if e.Vote == nil || len(send) == 0 {
		e.Send = append(send, e.Send...)
		return e, err
	}
	// An answer about entries after a change proves that this server will not forget the change.
	next := e.Stored
	e.Stored = func() (then Effects, err error) {
		if next != nil {
			then, err = next()
		}
		then.Send = append(send, then.Send...)
		return then, err
	}
	return e, err
}

// raftLogger passes on the log of Raft. Elections are news, everything else is for debugging.
type raftLogger struct{ *slog.Logger }

func (l raftLogger) Debugf(format string, v ...any)   { l.Logger.Debug(fmt.Sprintf(format, v...)) }
func (l raftLogger) Debug(v ...any)                   { l.Logger.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any)    { l.Logger.Debug(fmt.Sprintf(format, v...)) }
func (l raftLogger) Info(v ...any)                    { l.Logger.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Warningf(format string, v ...any) { l.Logger.Debug(fmt.Sprintf(format, v...)) }
func (l raftLogger) Warning(v ...any)                 { l.Logger.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any)   { l.Logger.Warn(fmt.Sprintf(format, v...)) }
func (l raftLogger) Error(v ...any)                   { l.Logger.Warn(fmt.Sprint(v...)) }
func (l raftLogger) Fatalf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
func (l raftLogger) Fatal(v ...any)                   { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
func (l raftLogger) Panic(v ...any)                   { panic(fmt.Sprint(v...)) }
