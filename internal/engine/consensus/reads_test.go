package consensus

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/short"
)

// TestReads: a leader allows reads when the others confirm that it still leads, and refuses them when it cannot reach
// the others.
func TestReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		for self := range Node(3) {
			c.start(self+1, disk.NewMem())
		}
		l := c.leader()
		read := func() (ok bool) {
			done := make(chan bool, 1)
			l.log.Read(func(ok bool) { done <- ok })
			select {
			case ok = <-done:
			case <-time.After(time.Minute):
				t.Fatal("no answer")
			}
			return ok
		}
		for range 3 {
			if !l.publish(1) || !read() {
				t.Error("the leader does not lead")
			}
			time.Sleep(time.Minute) // the group goes to sleep
		}
		c.mu.Lock()
		others := map[Node]*node{}
		for self, n := range c.nodes {
			if n != l {
				others[self] = n
				delete(c.nodes, self)
			}
		}
		c.mu.Unlock()
		if read() {
			t.Error("a leader that is alone lets clients read")
		}
		for self, n := range others {
			c.mu.Lock()
			c.nodes[self] = n
			c.mu.Unlock()
		}
		for _, n := range []*node{c.nodes[1], c.nodes[2], c.nodes[3]} {
			c.kill(n)
		}
	})
}

// read checks that a server that waits for these confirmations sees everything that was acknowledged before.
func (s *server) read(answers []raft.ReadState) {
	for number, acked := range s.reads {
		index, ok := answered(answers, number)
		if !ok {
			continue
		}
		if index < acked {
			s.w.t.Fatalf("server %d would read at %d, and %d was acknowledged before", s.self, index, acked)
		}
		delete(s.reads, number)
	}
}

// TestReadsAreNotOld makes all servers request confirmations before they read, while the cluster is split, elects other
// leaders, and replaces its members.
func TestReadsAreNotOld(t *testing.T) {
	asked, answered, followers := uint64(0), 0, 0
	for seed := *first; seed < *first+uint64(short.Count(*seeds)); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			w := newWorld(t, seed, 1+2*int(seed%3))
			for range 20_000 {
				s := w.servers[w.IntN(len(w.servers))]
				switch n := w.IntN(10_000); {
				case n < 5:
					w.split()
				case n < 8:
					clear(w.cut)
				case n < 10:
					w.move()
				case s.group == nil:
					w.turn(false)
				case n < 15:
					s.crash()
				case n < 500:
					asked++
					s.reads[asked] = w.ackedTo
					s.do(s.group.Ask(asked, w.IntN(10) == 0))
				case n < 1000 && s.leads:
					w.propose(s)
				default:
					before := w.open()
					w.turn(false)
					if now := w.open(); now[0] < before[0] {
						answered++
						if now[1] == before[1] {
							followers++
						}
					}
				}
			}
		})
	}
	t.Logf("%d of %d questions were answered, %d to followers", answered, asked, followers)
	if followers == 0 || followers == answered {
		t.Error("no leader or no follower could read")
	}
}

// open returns the number of unanswered requests, and how many of them are from leaders.
func (w *world) open() (n [2]int) {
	for _, s := range w.servers {
		n[0] += len(s.reads)
		if s.group != nil && s.group.leads {
			n[1] += len(s.reads)
		}
	}
	return n
}

// split cuts all connections between two halves of the cluster.
func (w *world) split() {
	clear(w.cut)
	side := map[Node]bool{}
	for _, s := range w.servers {
		side[s.self] = w.IntN(2) == 0
	}
	for a := range side {
		for b := range side {
			if side[a] != side[b] {
				w.cut[[2]Node{a, b}] = true
			}
		}
	}
}
