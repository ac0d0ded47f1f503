package consensus

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/short"
)

var (
	seeds = flag.Int("seeds", 60, "how many random runs TestAgreement makes")
	first = flag.Uint64("first", 1, "the seed of the first run")
)

// world is a cluster whose disks, network and clock are controlled by the test.
type world struct {
	*rand.Rand
	t       *testing.T
	servers []*server // replicas by number, starting at 1, including deleted ones
	founded Members   // at the beginning
	wanted  []Node
	moved   int // number of changes to the voters
	copied  int // number of copied states
	sent    []*pb.Message
	cut     map[[2]Node]bool // connections that do not transfer messages
	loss    int              // percentage of lost messages

	proposed uint64
	waiting  map[journal.Position]uint64 // commands that clients are waiting for, by position
	refused  map[uint64]bool             // commands that were replaced by another
	acked    map[uint64]journal.Position // positions of acknowledged commands
	ackedTo  uint64                      // the highest of their indexes
	leaders  map[uint64]Node             // by term
	agreed   []journal.Position          // at each index, as applied by the first server to get there
}

// server is one replica of the group.
type server struct {
	w       *world
	self    Node
	group   *Group // nil while it is not running
	gone    bool   // removed and deleted
	disk    memory
	budget  *Budget
	queue   []write
	applied journal.Position
	saved   journal.Position // at the last checkpoint
	state   []uint64         // the applied commands
	saves   []uint64         // the commands in the checkpoint
	members [2]Members       // of the group, and in the checkpoint
	leads   bool
	eager   bool              // has just applied a change of members
	behind  []Node            // which need a copy of the state
	reads   map[uint64]uint64 // requests before a read, with what was acknowledged before them
	starts  int
	up      map[Node]int // servers it believes to be running, and how many times they had started by then
}

// write is data that is being written to a disk.
type write struct {
	vote   *Vote
	append []Entry
	stored func() (Effects, error)
}

// memory is a server's disk. It contains only synced data.
type memory struct {
	vote    Vote
	before  journal.Position // position before the first remaining entry
	entries []Entry
}

func (m *memory) Bounds() (before, last journal.Position) {
	if n := len(m.entries); n > 0 {
		return m.before, m.entries[n-1].At
	}
	return m.before, m.before
}

func (m *memory) at(index uint64) journal.Position { return m.entries[index-m.before.Index-1].At }

func (m *memory) Term(index uint64) (uint64, error) {
	if index <= m.before.Index {
		return 0, raft.ErrCompacted
	}
	return m.at(index).Term, nil
}

// release deletes the entries up to and including upTo.
func (m *memory) release(upTo uint64) {
	if upTo > m.before.Index {
		at := m.at(upTo)
		m.entries, m.before = slices.Clone(m.entries[upTo-m.before.Index:]), at
	}
}

func (m *memory) Read(from, to uint64, size int) ([]Entry, error) {
	if from <= m.before.Index {
		return nil, raft.ErrCompacted
	}
	list := m.entries[from-m.before.Index-1 : to-m.before.Index-1]
	n := 1
	for read := len(list[0].Body); n < len(list) && read+len(list[n].Body) <= size; n++ {
		read += len(list[n].Body)
	}
	return list[:n], nil
}

func (m *memory) write(w write) {
	if w.vote != nil {
		m.vote = *w.vote
	}
	if len(w.append) > 0 {
		keep := w.append[0].At.Index - m.before.Index - 1
		m.entries = append(m.entries[:keep:keep], w.append...)
	}
}

func newWorld(t *testing.T, seed uint64, size int) *world {
	w := &world{
		Rand: rand.New(rand.NewPCG(seed, 1)), t: t, cut: map[[2]Node]bool{},
		waiting: map[journal.Position]uint64{}, refused: map[uint64]bool{}, acked: map[uint64]journal.Position{}, leaders: map[uint64]Node{},
	}
	for i := range size {
		w.founded.Voters = append(w.founded.Voters, Node(i+1))
	}
	for range size {
		w.wanted = append(w.wanted, w.add().self)
	}
	return w
}

// add creates an empty replica.
func (w *world) add() *server {
	s := &server{w: w, self: Node(len(w.servers) + 1), members: [2]Members{w.founded, w.founded}, up: map[Node]int{}}
	w.servers = append(w.servers, s)
	s.start()
	return s
}

func (s *server) start() {
	s.members[0] = s.members[1]
	saved := Saved{Self: s.self, Members: s.members[1], Applied: s.saved, Vote: s.disk.vote}
	s.budget = new(Budget)
	if s.starts%3 == 2 { // other groups have used it up
		s.budget.used.Store(budgetBytes)
	}
	var err error
	if s.group, err = Open(saved, &s.disk, s.budget, func(n Node) bool { return s.up[n] > 0 }, slog.New(slog.DiscardHandler)); err != nil {
		s.w.t.Fatal(err)
	}
	s.applied, s.state, s.leads = s.saved, slices.Clone(s.saves), false
	s.starts++
	clear(s.up)
	s.reads = map[uint64]uint64{}
}

// crash loses all or some of the data that was not synced.
func (s *server) crash() {
	synced := s.w.IntN(len(s.queue) + 1)
	for _, w := range s.queue[:synced] {
		s.disk.write(w)
	}
	if synced < len(s.queue) && s.w.IntN(2) == 0 { // only the start of the next write
		w := s.queue[synced]
		s.disk.write(write{vote: w.vote, append: w.append[:s.w.IntN(len(w.append)+1)]})
	}
	s.queue, s.group, s.behind = nil, nil, nil
}

// do carries out the effects of a call.
func (s *server) do(e Effects, err error) {
	s.w.t.Helper()
	if err != nil {
		s.w.t.Fatalf("server %d: %v", s.self, err)
	}
	if e.Vote != nil || len(e.Append) > 0 || e.Stored != nil {
		s.queue = append(s.queue, write{e.Vote, e.Append, e.Stored})
	}
	for _, m := range e.Send {
		text, err := proto.Marshal(m)
		if err == nil {
			m = new(pb.Message)
			err = proto.Unmarshal(text, m)
		}
		if err != nil {
			s.w.t.Fatal(err)
		}
		s.w.sent = append(s.w.sent, m)
	}
	s.behind = append(s.behind, e.Behind...)
	for _, entry := range e.Apply {
		s.apply(entry)
	}
	if e.Leads != nil {
		if s.leads = *e.Leads != 0; s.leads {
			if other := s.w.leaders[*e.Leads]; other != 0 && other != s.self {
				s.w.t.Fatalf("servers %d and %d lead in term %d", other, s.self, *e.Leads)
			}
			s.w.leaders[*e.Leads] = s.self
		}
	}
	s.read(e.Reads)
	if e.Applied != nil {
		s.do(e.Applied())
	}
}

func (s *server) apply(e Entry) {
	w := s.w
	if e.At.Index != s.applied.Index+1 {
		w.t.Fatalf("server %d applies %v after %v", s.self, e.At, s.applied)
	}
	if s.disk.at(e.At.Index) != e.At {
		w.t.Fatalf("server %d applies %v, and has not synced it", s.self, e.At)
	}
	if int(e.At.Index) > len(w.agreed) {
		w.agreed = append(w.agreed, e.At)
	} else if w.agreed[e.At.Index-1] != e.At {
		w.t.Fatalf("server %d applies %v, and others %v", s.self, e.At, w.agreed[e.At.Index-1])
	}
	s.applied = e.At
	if e.Members != nil {
		s.members[0], s.eager = *e.Members, true
	} else if len(e.Body) > 0 {
		s.state = append(s.state, binary.LittleEndian.Uint64(e.Body))
	}
	for at, command := range w.waiting {
		switch {
		case at == e.At && s.leads:
			w.acked[command], w.ackedTo = e.At, max(w.ackedTo, e.At.Index)
			delete(w.waiting, at)
		case at != e.At && at.Index == e.At.Index:
			w.refused[command] = true
			delete(w.waiting, at)
		}
	}
}

// sync completes a server's oldest write.
func (s *server) sync() {
	w := s.queue[0]
	s.queue = s.queue[1:]
	s.disk.write(w)
	if w.stored != nil {
		s.do(w.stored())
	}
}

func (w *world) propose(s *server) {
	w.proposed++
	body := binary.LittleEndian.AppendUint64(nil, w.proposed)
	at, e, err := s.group.Propose(journal.Publish, append(body, bytes.Repeat([]byte{'x'}, w.IntN(100))...))
	if err != nil {
		return // it is no longer the leader
	}
	w.waiting[at] = w.proposed
	s.do(e, nil)
}

func (w *world) deliver() {
	i := w.IntN(len(w.sent))
	m := w.sent[i]
	if w.IntN(20) > 0 { // otherwise it arrives twice
		w.sent = slices.Delete(w.sent, i, i+1)
	}
	to := w.servers[m.GetTo()-1]
	if to.group == nil || w.servers[m.GetFrom()-1].gone || w.cut[[2]Node{Node(m.GetFrom()), to.self}] || w.IntN(100) < w.loss {
		return
	}
	to.do(to.group.Receive(m))
}

// turn performs one random event.
func (w *world) turn(faults bool) {
	s := w.servers[w.IntN(len(w.servers))]
	for s.gone {
		s = w.servers[w.IntN(len(w.servers))]
	}
	switch n := w.IntN(1000); {
	case faults && n < 4:
		if s.group != nil {
			s.crash()
		}
	case faults && n < 8:
		w.cut[[2]Node{s.self, w.servers[w.IntN(len(w.servers))].self}] = true
	case faults && n < 12:
		clear(w.cut)
	case faults && n < 14:
		w.loss = w.IntN(60)
	case s.group == nil:
		if n < 100 {
			s.start()
		}
	case n < 20:
		if s.saved, s.saves, s.members[1] = s.applied, slices.Clone(s.state), s.members[0]; n < 15 {
			s.disk.release(s.saved.Index)
		}
	case faults && n < 21:
		w.move()
	case faults && n < 23 && s.leads:
		w.burn(s)
	case s.leads && (s.eager || n < 50):
		if w.change(s); faults && s.eager && w.IntN(4) == 0 {
			w.burn(s)
		}
		s.eager = false
	case n < 100:
		if !s.group.Asleep() {
			s.do(s.group.Tick())
		}
	case n < 130 && len(s.behind) > 0:
		s.feed()
	case n < 150:
		s.notice(w.servers[w.IntN(len(w.servers))])
	case faults && n < 300 && s.leads:
		w.propose(s)
	case n < 600 && len(s.queue) > 0:
		s.sync()
	case len(w.sent) > 0:
		w.deliver()
	}
}

// TestAgreement: no acknowledged command is lost, whatever happens to a minority, or to all servers.
func TestAgreement(t *testing.T) {
	acked, moved, copied := 0, 0, 0
	runs := []uint64{
		21579, // in a crash, a replica forgets that others were removed, and asks them for votes
		24663, // a follower's disk has lost the entry from which the leader continues
	}
	for seed := *first; seed < *first+uint64(short.Count(*seeds)); seed++ {
		runs = append(runs, seed)
	}
	for _, seed := range runs {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed) // for Raft's random election time-outs
			w := newWorld(t, seed, 1+2*int(seed%3))
			for range 6000 {
				w.turn(true)
			}
			clear(w.cut)
			w.loss = 0
			for range 200_000 { // after the faults, all agree
				if w.turn(false); w.settled() {
					break
				}
			}
			if !w.settled() {
				for _, s := range w.servers {
					if !s.gone && s.group != nil {
						t.Logf("server %d: leads %v, applied %v, queue %d, members %v, asleep %v, %+v", s.self, s.leads, s.applied, len(s.queue), s.members[0], s.group.Asleep(), s.group.raft.Status())
					}
				}
				t.Logf("wanted: %v", w.wanted)
				t.Fatalf("the servers do not agree on %d commands after all faults have ended; %d messages wait", len(w.agreed), len(w.sent))
			}
			w.compare()
			for _, s := range w.servers {
				if s.leads {
					w.propose(s)
				}
			}
			for range 200_000 { // this wakes the others
				if w.turn(false); w.settled() {
					break
				}
			}
			if w.compare(); !w.settled() {
				t.Fatal("a command after a quiet time does not come to all replicas")
			}
			acked += len(w.acked)
			moved += w.moved
			copied += w.copied
		})
	}
	t.Logf("%d commands were acknowledged; the voters have changed %d times; %d states were copied", acked, moved, copied)
	if acked == 0 || moved == 0 || copied == 0 {
		t.Errorf("no command was acknowledged, the voters have never changed, or no state was copied")
	}
}

// compare checks the final state of the replicas.
func (w *world) compare() {
	state := w.servers[w.wanted[0]-1].state
	for _, n := range w.wanted {
		if !slices.Equal(w.servers[n-1].state, state) {
			w.t.Fatalf("server %d has not the same commands as server %d", n, w.wanted[0])
		}
	}
	for command := range w.acked {
		if n := count(state, command); n != 1 {
			w.t.Fatalf("command %d was acknowledged, and is there %d times", command, n)
		}
	}
	for command := range w.refused {
		if count(state, command) > 0 {
			w.t.Fatalf("command %d was refused, and is there", command)
		}
	}
}

func count(list []uint64, command uint64) (n int) {
	for _, c := range list {
		if c == command {
			n++
		}
	}
	return n
}

// settled reports whether the replicas are the wanted ones, one of them is the leader, and all have applied the same
// entries and are asleep.
func (w *world) settled() bool {
	leader := false
	for _, s := range w.servers {
		if !slices.Contains(w.wanted, s.self) {
			if !s.gone {
				return false
			}
			continue
		}
		if s.group == nil || !s.group.Asleep() || len(s.queue) > 0 || s.applied.Index < uint64(len(w.agreed)) || !slices.Equal(s.members[0].Voters, w.wanted) {
			return false
		}
		leader = leader || s.leads
	}
	return leader
}

// move requests one, three or five replicas, some of them new.
func (w *world) move() {
	size := 1 + 2*w.IntN(3)
	w.Shuffle(len(w.wanted), func(i, j int) { w.wanted[i], w.wanted[j] = w.wanted[j], w.wanted[i] })
	w.wanted = w.wanted[:w.IntN(min(size, len(w.wanted))+1)]
	for len(w.wanted) < size {
		w.wanted = append(w.wanted, w.add().self)
	}
	slices.Sort(w.wanted)
}

// feed copies the state to a replica that needs more than the log contains. The replica then continues as after a
// restart.
func (s *server) feed() {
	to := s.w.servers[s.behind[0]-1]
	s.behind = s.behind[1:]
	upTo := s.applied.Index
	_, last := to.disk.Bounds()
	switch {
	case to.group == nil || len(to.queue) > 0:
		upTo = 0
	case to.group.raft.BasicStatus().GetCommit() >= upTo || last.Index >= upTo && to.disk.at(upTo) == s.applied: // already has that
	default:
		to.saved, to.saves, to.members[1] = s.applied, slices.Clone(s.state), s.members[0]
		to.disk.before, to.disk.entries = s.applied, nil
		to.start()
		s.w.copied++
	}
	s.do(s.group.Copied(to.self, upTo))
}

// notice tells a server whether another one is running, and which groups it leads.
func (s *server) notice(o *server) {
	there := o.group != nil && !s.w.cut[[2]Node{o.self, s.self}]
	leader := s.group.Leader()
	switch {
	case o == s:
	case s.up[o.self] > 0 && (!there || s.up[o.self] != o.starts):
		delete(s.up, o.self)
		s.do(s.group.Lost(o.self, s.w.IntN(3)))
	case there && s.up[o.self] == 0:
		s.up[o.self] = o.starts
		s.group.Back(o.self)
	case there && s.group.Asleep() && leader == o.self && (!o.group.leads || o.group.status().Term != s.group.status().Term):
		s.do(s.group.Doubt())
	}
}

// burn removes a replica for good, and requests another one instead. The leader knows that the others can do without
// it.
func (w *world) burn(leader *server) {
	status := leader.group.status()
	voters := status.Members.Voters
	if !status.Settled || len(voters) < 3 || slices.ContainsFunc(voters, func(n Node) bool { return w.servers[n-1].gone }) {
		return
	}
	lost := w.servers[voters[w.IntN(len(voters))]-1]
	if w.IntN(2) == 0 {
		lost = leader
	}
	lost.remove()
	if i := slices.Index(w.wanted, lost.self); i >= 0 {
		w.wanted = append(slices.Delete(w.wanted, i, i+1), w.add().self)
	}
}

func (s *server) remove() { s.gone, s.group, s.queue, s.leads = true, nil, nil, false }

// change makes the leader take the next step towards the wanted replicas. Removed replicas are deleted once the leader
// allows it.
func (w *world) change(s *server) {
	status := s.group.status()
	if !status.Settled {
		return
	}
	var c Change
	ready := 0 // number of wanted replicas that are ready
	for _, r := range status.Replicas {
		switch {
		case !slices.Contains(w.wanted, r.Replica):
			c.Remove = append(c.Remove, r.Replica)
		case !r.Learner:
			ready++
		case r.Lacks == 0:
			c.Promote = append(c.Promote, r.Replica)
			ready++
		}
	}
	for _, n := range w.wanted {
		if !status.Members.Has(n) {
			c = Change{Learn: []Node{n}}
		}
	}
	switch {
	case len(c.Learn) == 0 && ready < len(w.wanted): // some learners must catch up first
	case len(c.Learn)+len(c.Promote)+len(c.Remove) > 0:
		e, err := s.group.Change(c)
		if err != nil {
			w.t.Fatal(err)
		}
		s.do(e, nil)
		w.moved += min(1, len(c.Promote))
	default:
		for _, o := range w.servers {
			if !slices.Contains(w.wanted, o.self) {
				o.remove()
			}
		}
	}
}
