package consensus

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

// cachedBytes is the size of the data that a log keeps in memory.
func cachedBytes(l *log) (bytes int) {
	for _, e := range l.tail.entries {
		bytes += len(e.GetData())
	}
	return bytes
}

// TestTailsShareABudget: however many groups are busy, their entries stay within the budget. Entries that are applied
// leave room for those that are not.
func TestTailsShareABudget(t *testing.T) {
	budget, data := new(Budget), make([]byte, 100_000)
	var logs []*log
	fill := func(applied uint64) (total int) {
		for range 100 {
			l := newLog(&memory{}, Saved{Applied: journal.Position{Index: applied}}, budget)
			for index := range uint64(50) {
				l.stored([]*pb.Entry{{Index: new(index + 1), Data: data}})
			}
			logs = append(logs, l)
		}
		for _, l := range logs {
			total += cachedBytes(l)
		}
		return total
	}
	if total := fill(50); total > budgetBytes/2 || total < budgetBytes/4 {
		t.Errorf("%d bytes of applied entries are cached, want nearly %d", total, budgetBytes/2)
	}
	if total := fill(0); total > budgetBytes || total < budgetBytes*3/4 {
		t.Errorf("%d bytes are cached, want nearly %d", total, budgetBytes)
	}
	for _, l := range logs {
		l.tail.release()
	}
	if used := budget.used.Load(); used != 0 {
		t.Errorf("the budget counts %d bytes after all were released", used)
	}
}

// TestFullTailIsNotCopied: an entry costs the same however many are cached.
func TestFullTailIsNotCopied(t *testing.T) {
	const count = 5000
	l, data, index := newLog(&memory{}, Saved{}, new(Budget)), make([]byte, 1000), uint64(0)
	var before, after runtime.MemStats
	for range 2 { // the first round fills the tail
		runtime.ReadMemStats(&before)
		for range count {
			index++
			l.stored([]*pb.Entry{{Index: new(index), Data: data}})
		}
		runtime.ReadMemStats(&after)
	}
	if each := (after.TotalAlloc - before.TotalAlloc) / count; each > 2000 {
		t.Errorf("caching an entry allocates %d bytes", each)
	}
}

// TestIdleGroupReleasesItsTail: an idle group keeps entries only while a member is away. That member catches up from
// them even if the disks have released them.
func TestIdleGroupReleasesItsTail(t *testing.T) {
	w := newTimedWorld(t, 1, 3, conditions{})
	idle := func(when string) {
		t.Helper()
		for _, s := range w.servers {
			if cached, used := cachedBytes(s.group.log), s.budget.used.Load(); !s.group.Asleep() || cached > 0 || used > 0 {
				t.Errorf("%s: server %d is asleep: %v, caches %d bytes, and counts %d", when, s.self, s.group.Asleep(), cached, used)
			}
		}
	}
	leader, _ := w.elect(4 * time.Second)
	w.serve(leader)
	idle("with all members")

	away := w.servers[int(leader.self)%3]
	w.kill(away)
	w.serve(leader)
	leader.disk.release(leader.applied.Index)
	away.start()
	for _, s := range w.servers {
		s.notice(away)
		away.notice(s)
	}
	w.pass(5 * time.Second)
	if away.applied != leader.applied {
		t.Errorf("the member that was away has applied %v, and the leader %v", away.applied, leader.applied)
	}
	idle("after a member has returned")
}

// TestCatchUpWithoutTail: when other groups have used up the budget, a group commits from its journal, and a follower
// catches up from there.
func TestCatchUpWithoutTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		start := func(self Node, fs *disk.Mem) {
			n := c.boot(self, fs)
			n.groups.budget.used.Store(budgetBytes)
			n.join(self)
		}
		for self := range Node(3) {
			start(self+1, disk.NewMem())
		}
		leader := c.leader()
		publish := func() {
			for command := range uint64(10) {
				if !leader.publish(command) {
					t.Error("a command is not applied")
				}
			}
		}
		publish()
		c.same()
		follower, has := c.nodes[leader.self%3+1], leader.log.Last().Index
		fs := c.kill(follower)
		publish()
		leader.log.Release(has)
		start(follower.self, fs)
		c.same()
		for _, n := range []*node{c.nodes[1], c.nodes[2], c.nodes[3]} {
			c.kill(n)
		}
	})
}

// TestTermOfLastReleasedEntry: a follower can continue from the last released entry after the journal has dropped it.
func TestTermOfLastReleasedEntry(t *testing.T) {
	c := &cluster{t: t, nodes: map[Node]*node{}}
	n := c.boot(1, disk.NewMem())
	defer c.kill(n)
	d := &journalDisk{journal: n.journal, id: testGroup, applied: journal.Position{Index: 5, Term: 2}}
	if term, err := d.Term(5); term != 2 || err != nil {
		t.Errorf("the term is %d, want 2: %v", term, err)
	}
}

// TestClosedLogReleasesItsTail: a log that stops while it is busy gives its share of the budget back.
func TestClosedLogReleasesItsTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		for self := range Node(3) {
			c.start(self+1, disk.NewMem())
		}
		if _, err := c.leader().fill(10); err != nil {
			t.Error(err)
		}
		c.same()
		for self, stop := range map[Node]func(*Log){
			1: (*Log).Leave,
			2: (*Log).Drop,
			3: func(l *Log) { _, _ = l.Suspend(t.Context(), journal.Position{Index: 1000, Term: 1000}) },
		} {
			n := c.nodes[self]
			before := n.groups.budget.used.Load()
			stop(n.log)
			if after := n.groups.budget.used.Load(); before == 0 || after != 0 {
				t.Errorf("server %d counts %d bytes before its log stops, and %d after", self, before, after)
			}
			c.kill(n)
		}
	})
}
