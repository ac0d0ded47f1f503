package consensus

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/short"
)

// fleet consists of three servers with many groups.
type fleet struct {
	t      *testing.T
	mu     sync.Mutex
	ships  map[Node]*ship
	frames atomic.Int64
}

type ship struct {
	tasks   *task.Group
	journal *journal.Journal
	groups  *Groups
	inbox   chan []byte
	logs    []*Log
	leads   []atomic.Uint64 // the term, by group
	applied []atomic.Uint64 // the last entry, by group
}

// cargo is the owner of one group on a server.
type cargo struct {
	*ship
	n int
}

func (c cargo) Committed(at journal.Position, _ []byte) { c.applied[c.n].Store(at.Index) }
func (c cargo) Members(at journal.Position, _ Members)  { c.applied[c.n].Store(at.Index) }
func (c cargo) Leads(term uint64)                       { c.leads[c.n].Store(term) }
func (c cargo) Failed(err error)                        { panic(err) }
func (f *fleet) each(do func(self Node, s *ship)) {
	for self := range Node(4) {
		f.mu.Lock()
		s := f.ships[self]
		f.mu.Unlock()
		if s != nil {
			do(self, s)
		}
	}
}

func (f *fleet) start(self Node, replicas [][]Node) {
	s := &ship{tasks: task.NewGroup("test"), inbox: make(chan []byte, 100_000), leads: make([]atomic.Uint64, len(replicas)), applied: make([]atomic.Uint64, len(replicas))}
	fs := disk.NewMem()
	var err error
	if s.journal, _, err = journal.Open(journal.Options{FS: fs, Dir: "journal", Tasks: s.tasks}); err != nil {
		f.t.Fatal(err)
	}
	votes, err := OpenVotes(fs, "journal", s.journal)
	if err != nil {
		f.t.Fatal(err)
	}
	s.groups = New(Options{Self: self, Journal: s.journal, Votes: votes, Tasks: s.tasks, Log: slog.New(slog.DiscardHandler), Send: f.send})
	f.mu.Lock()
	f.ships[self] = s
	f.mu.Unlock()
	go func() {
		for frame := range s.inbox {
			if err := s.groups.Receive(frame); err != nil {
				f.t.Error(err)
			}
		}
	}()
	for n, r := range replicas {
		saved := Saved{Self: r[self-1], Members: Members{Voters: r}, Servers: map[Node]Node{r[0]: 1, r[1]: 2, r[2]: 3}}
		l, err := s.groups.Open(journal.ID(1000+n), saved, cargo{s, n})
		if err != nil {
			f.t.Fatal(err)
		}
		s.logs = append(s.logs, l)
	}
}

func (f *fleet) send(to Node, frame []byte) bool {
	f.frames.Add(1)
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.ships[to]; s != nil {
		select {
		case s.inbox <- frame:
			return true
		default:
		}
	}
	return false
}

func (f *fleet) kill(self Node) {
	f.mu.Lock()
	s := f.ships[self]
	delete(f.ships, self)
	close(s.inbox)
	f.mu.Unlock()
	s.tasks.Close()
	_ = s.journal.Close()
}

// led returns the number of groups with exactly one leader.
func (f *fleet) led(groups int) (count int) {
	for n := range groups {
		leaders := 0
		f.each(func(_ Node, s *ship) { leaders += int(min(1, s.leads[n].Load())) })
		if leaders == 1 {
			count++
		}
	}
	return count
}

func (f *fleet) awake() (count int) {
	f.each(func(_ Node, s *ship) { count += len(s.groups.ticking()) })
	return count
}

// TestIdleGroupsSleep: idle groups cost nothing. When a server is lost, all groups that it led have a new leader after
// about a second, and go back to sleep.
func TestIdleGroupsSleep(t *testing.T) {
	groups := short.Count(2000)
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, ships: map[Node]*ship{}}
		replicas := make([][]Node, groups)
		r := rand.New(rand.NewPCG(1, 0))
		for n := range replicas {
			replicas[n] = []Node{Node(r.Uint64() | 1), Node(r.Uint64() | 1), Node(r.Uint64() | 1)}
		}
		for self := range Node(3) {
			f.start(self+1, replicas)
		}
		f.each(func(self Node, s *ship) {
			for other := range Node(3) {
				if other+1 != self {
					s.groups.Up(other + 1)
				}
			}
		})
		time.Sleep(10 * time.Second)
		if led, awake := f.led(groups), f.awake(); led < groups || awake > 0 {
			t.Errorf("%d groups have a leader, and %d replicas are awake", led, awake)
		}

		before := f.frames.Load()
		time.Sleep(10 * time.Minute)
		if sent := f.frames.Load() - before; sent > 400 {
			t.Errorf("%d frames were sent in ten idle minutes", sent)
		}

		f.kill(1)
		lost := time.Now()
		f.each(func(_ Node, s *ship) { s.groups.Down(1) })
		for f.led(groups) < groups && time.Since(lost) < time.Minute {
			time.Sleep(10 * time.Millisecond)
		}
		took := time.Since(lost)
		t.Logf("all groups have a leader after %s", took)
		if took > 1500*time.Millisecond {
			t.Errorf("the groups of a server that was lost have another leader after %s", took)
		}
		time.Sleep(5 * time.Second)
		if awake := f.awake(); awake > 0 {
			t.Errorf("%d replicas are awake", awake)
		}
		for self := range f.ships {
			f.kill(self)
		}
	})
}

// TestAuditFindsGroupsWithoutLeader: an audit only involves the sleeping followers whose leader has stopped, although its
// server is up.
func TestAuditFindsGroupsWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups = 20
		f := &fleet{t: t, ships: map[Node]*ship{}}
		for self := range Node(3) {
			f.start(self+1, slices.Repeat([][]Node{{11, 12, 13}}, groups))
		}
		f.each(func(self Node, s *ship) {
			for other := range Node(3) {
				if other+1 != self {
					s.groups.Up(other + 1)
				}
			}
		})
		time.Sleep(15 * time.Second)
		f.each(func(self Node, s *ship) {
			leads := map[journal.ID]uint64{}
			for _, l := range s.groups.mayLead() {
				leads[l.id] = l.Term()
			}
			if list := f.ships[1+self%3].groups.misled(self, 0, ^journal.ID(0), leads); len(list) > 0 {
				t.Errorf("the audit of server %d disturbs %d groups", self, len(list))
			}
			for n := range groups / 2 {
				if s.leads[n].Swap(0) > 0 {
					s.logs[n].Leave()
				}
			}
		})
		time.Sleep((auditTicks + 4*electionTicks) * tick)
		if led := f.led(groups); led < groups {
			t.Errorf("%d of %d groups have a leader", led, groups)
		}
		for self := range f.ships {
			f.kill(self)
		}
	})
}

// TestSleepingGroupsThatLag: a group that has slept since a server missed an entry is listed, even before the group has
// noticed that the server is back. Other sleeping groups are not.
func TestSleepingGroupsThatLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, ships: map[Node]*ship{}}
		for self := range Node(3) {
			f.start(self+1, slices.Repeat([][]Node{{11, 12, 13}}, 2))
		}
		gs := f.ships[1].groups
		gs.Up(2)
		gs.Up(3)
		f.ships[2].groups.Up(1)
		f.ships[3].groups.Up(1)
		for n := range 2 {
			for time.Sleep(3 * time.Second); f.ships[1].leads[n].Load() == 0; time.Sleep(time.Second) {
				f.each(func(_ Node, s *ship) { s.logs[n].HandOverTo(11) })
			}
		}
		if time.Sleep(3 * time.Second); len(gs.MayLag(3)) > 0 {
			t.Errorf("groups %v are listed, although nothing is missing", gs.MayLag(3))
		}
		f.kill(3)
		gs.Down(3)
		if _, err := f.ships[1].logs[1].Propose([]byte("x"), journal.Publish); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(3 * time.Second); len(gs.MayLag(3)) != 2 || len(gs.ticking()) > 0 {
			t.Errorf("while the server is down, groups %v are listed, and %d are awake", gs.MayLag(3), len(gs.ticking()))
		}
		gs.mu.Lock()
		gs.up[3] = 0
		gs.mu.Unlock()
		if list := gs.MayLag(3); !slices.Equal(list, []journal.ID{1001}) {
			t.Errorf("when the server is back, groups %v are listed", list)
		}
		for self := range f.ships {
			f.kill(self)
		}
	})
}
