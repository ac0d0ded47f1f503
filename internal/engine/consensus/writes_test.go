package consensus

import (
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

// fill publishes until a command is refused, but not more than most commands.
func (n *node) fill(most int) (published int, err error) {
	for ; published < most; published++ {
		if _, err = n.log.Propose(binary.LittleEndian.AppendUint64(make([]byte, 0, 20_000), 1)[:20_000], journal.Publish); err != nil {
			return published, err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return published, nil
}

// same waits until all servers have applied the same commands, and checks that there was no error.
func (c *cluster) same() {
	c.t.Helper()
	for range 600 {
		time.Sleep(tick)
		synctest.Wait()
		if a, b, d := c.nodes[1], c.nodes[2], c.nodes[3]; len(a.applied) == len(b.applied) && len(a.applied) == len(d.applied) {
			break
		}
	}
	for self, n := range c.nodes {
		if n.failed != nil || len(n.applied) != len(c.nodes[1].applied) {
			c.t.Fatalf("server %d has applied %d commands, and server 1 %d; it has failed: %v", self, len(n.applied), len(c.nodes[1].applied), n.failed)
		}
	}
}

// release lets the servers' journals reuse the space of applied commands.
func (c *cluster) release() {
	for range 100 {
		for _, n := range c.nodes {
			n.mu.Lock()
			applied := uint64(len(n.applied))
			n.mu.Unlock()
			n.log.Release(applied)
			if err := n.groups.o.Votes.Save(); err != nil {
				c.t.Error(err)
			}
		}
		time.Sleep(tick)
	}
}

// TestJournalsAreFull: if the journals of most servers are full, messages are refused, but other commands are not. If
// only one is full, that server falls behind. Nothing fails, and everything continues once there is space.
func TestJournalsAreFull(t *testing.T) {
	for _, full := range []int{2, 1} {
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{t: t, nodes: map[Node]*node{}, total: map[Node]int64{1: 64 << 20, 2: 64 << 20, 3: 4 << 20}}
			if full == 2 {
				c.total[2] = 4 << 20
			}
			for self := range Node(3) {
				c.start(self+1, disk.NewMem())
			}
			for c.leader().self != 1 {
				c.leader().log.HandOverTo(1)
				time.Sleep(time.Second)
			}
			l := c.nodes[1]
			published, err := l.fill(500)
			if full == 2 && !errors.Is(err, journal.ErrFull) || full == 1 && err != nil {
				t.Errorf("%d journals are full, and after %d messages the leader says: %v", full, published, err)
			}
			if at, err := l.log.Propose([]byte("12345678"), journal.Control); err != nil {
				t.Error(err)
			} else {
				time.Sleep(time.Second)
				if synctest.Wait(); len(l.applied) < int(at.Index) {
					t.Errorf("a command without a message is not applied while %d journals are full", full)
				}
			}
			c.release()
			c.same()
			if _, err := c.leader().fill(1); err != nil {
				t.Errorf("after there is space again: %v", err)
			}
			c.same()
			for _, n := range []*node{c.nodes[1], c.nodes[2], c.nodes[3]} {
				c.kill(n)
			}
		})
	}
}

// TestVoteDoesNotWaitForTheJournal: the caller is the reader of a connection, or the clock of all groups.
func TestVoteDoesNotWaitForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &stallingDisk{FS: disk.NewMem()}
		c := &cluster{t: t, nodes: map[Node]*node{}, wrap: func(*disk.Mem) disk.FS { return fs }}
		n := c.boot(2, disk.NewMem())
		n.join(2)
		filler, err := n.journal.Join(testGroup+1, journal.Position{}, silentOwner{}, false)
		if err != nil {
			t.Fatal(err)
		}
		resume, index := fs.stall(), uint64(1)
		for _, size := range []int{10_000, 1} {
			for err = nil; err == nil; index++ {
				err = filler.TryAppend(journal.Position{Index: index, Term: 1}, journal.Control, make([]byte, size))
			}
			index--
		}
		if !errors.Is(err, journal.ErrBusy) {
			t.Fatal(err)
		}
		ask := &pb.Message{Type: pb.MsgVote.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(5))}
		n.log.step(func() (Effects, error) { return n.log.group.Receive(ask) })
		resume()
		time.Sleep(time.Second)
		if vote, _ := n.groups.o.Votes.Of(testGroup, 2); vote.For != 1 {
			t.Errorf("the stored vote is %+v", vote)
		}
		c.kill(n)
	})
}
