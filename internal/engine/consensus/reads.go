package consensus

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// reads wait until this server has everything that was committed when they arrived. Only the leader knows what that is,
// and only if no other server has been elected while it was suspended. All waiting reads share one question.
type reads struct {
	next   []func(ok bool) // waiting for the next question
	asked  []func(ok bool) // waiting for the answer
	number uint64          // of that question
	of     leading         // who was asked
	since  int             // ticks since the question
	age    int             // ticks since the first one for these reads
	index  uint64          // everything up to here has to be applied first; 0 until there is an answer
	tended bool            // the group needs ticks

	askedAt time.Time             // of the question's first attempt
	lease   atomic.Pointer[lease] // needs no lock

	states  []raft.ReadState // answers
	brought uint64           // the last command that the owner has received
}

// leading is the leader of a group in a term; 0 for none.
type leading struct {
	leader Node
	term   uint64
}

func (g *Group) leading() leading {
	s := g.raft.BasicStatus()
	return leading{Node(s.Lead), s.GetTerm()}
}

const (
	readAgain = 5  // in ticks: a question may get lost
	readMax   = 20 // in ticks, after which there must be an answer
)

// Read calls then, from any goroutine, once everything that was committed before the call has been passed to the owner;
// with false if there is no answer from a leader for two seconds. then must not wait, or call the log.
func (l *Log) Read(then func(ok bool)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		then(false)
		return
	}
	if l.reads.next = append(l.reads.next, then); l.reads.asked == nil {
		l.reads.age = 0
		l.ask(false)
		l.serveReads()
	}
}

// ask sends one question for all waiting reads.
func (l *Log) ask(doubt bool) {
	r := &l.reads
	r.asked = append(r.asked, r.next...)
	r.next, r.index, r.since, r.tended, r.askedAt = nil, 0, 0, true, time.Now()
	if r.number++; r.number == 1 {
		r.number = rand.Uint64() // so that an answer from before a restart does not match
	}
	if r.of = l.group.leading(); r.of.leader == 0 {
		l.noteSleep()
		return // the next leader will be asked
	}
	l.do(l.group.Ask(r.number, doubt))
}

// Ask asks the leader what has been committed. The answer is in [Effects.Reads], or gets lost. With doubt, the whole
// group wakes up for it.
func (g *Group) Ask(number uint64, doubt bool) (Effects, error) {
	question := binary.LittleEndian.AppendUint64(nil, number)
	if doubt {
		question = append(question, 1) // see confirmed
	}
	return g.step(func() error {
		if doubt || g.leads {
			g.wake()
		}
		if !g.premature() {
			g.raft.ReadIndex(question)
		}
		return nil
	})
}

// premature reports whether Raft would answer a question too early: the only voter is leading, but does not know yet
// what it had committed before its restart.
func (g *Group) premature() bool {
	return g.leads && len(g.members.Voters) == 1 && g.ready != g.raft.BasicStatus().GetTerm()
}

// answered finds the answer to a question: everything up to that index has to be applied before a read.
func answered(states []raft.ReadState, number uint64) (index uint64, ok bool) {
	for _, s := range states {
		if len(s.RequestCtx) >= 8 && binary.LittleEndian.Uint64(s.RequestCtx) == number {
			return s.Index, true
		}
	}
	return 0, false
}

// serveReads completes the reads that are ready. The caller holds the lock.
func (l *Log) serveReads() {
	for r := &l.reads; len(r.asked) > 0 && !l.stopped; l.ask(false) {
		if index, ok := answered(r.states, r.number); ok && r.index == 0 {
			r.index = max(index, 1)
		}
		r.states = r.states[:0]
		if r.index == 0 {
			if now := l.group.leading(); now.leader != 0 && now != r.of {
				continue
			}
			return
		}
		if r.brought < r.index {
			return
		}
		if r.of.leader == l.self {
			r.lease.Store(&lease{term: r.of.term, from: r.askedAt})
		}
		asked := r.asked
		r.asked, r.index, r.age = nil, 0, 0
		for _, then := range asked {
			then(true)
		}
		if len(r.next) == 0 {
			return
		}
	}
}

// noReads refuses all waiting reads.
func (l *Log) noReads() {
	for _, list := range [...][]func(bool){l.reads.asked, l.reads.next} {
		for _, then := range list {
			then(false)
		}
	}
	l.reads.asked, l.reads.next, l.reads.index = nil, nil, 0
}

// tickReads repeats the question if there was no answer.
func (l *Log) tickReads() {
	r := &l.reads
	if r.tended = r.asked != nil; !r.tended {
		return
	}
	r.since++
	if r.age++; r.age >= readMax {
		l.noReads()
	} else if r.since >= readAgain {
		l.repeat()
	}
}

// repeat asks again under the same number, so that an answer that is merely slow still counts. Reads that have arrived
// since the first question need a later answer, and wait for the next one.
func (l *Log) repeat() {
	r := &l.reads
	if r.of.leader == 0 || r.of != l.group.leading() {
		l.ask(true)
		return
	}
	r.since = 0
	l.do(l.group.Ask(r.number, true))
}

// confirmed answers a follower's question at once, if that is safe. It returns nil if Raft has to ask the others
// whether this server still leads.
//
// Of three voters, this server and the follower are a majority. Neither of them has voted in a later term: this server
// leads, and the follower drops answers from terms before its own. So no other server can be leading now. While the
// voters are changing, a majority of the old ones is needed, too, and only this server begins such a change.
func (g *Group) confirmed(m *pb.Message) *pb.Message {
	status, voters := g.raft.BasicStatus(), g.members.Voters
	if m.GetType() != pb.MsgReadIndex || len(m.GetEntries()) != 1 || len(m.GetEntries()[0].GetData()) != 8 ||
		!g.leads || g.ready != status.GetTerm() || len(g.members.Outgoing) > 0 || len(voters) > 3 || !slices.Contains(voters, Node(m.GetFrom())) {
		return nil
	}
	return &pb.Message{
		Type: pb.MsgReadIndexResp.Enum(), From: new(uint64(g.self)), To: new(m.GetFrom()), Term: new(status.GetTerm()),
		Index: new(status.GetCommit()), Entries: m.GetEntries(),
	}
}
