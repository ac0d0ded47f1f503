package consensus

import (
	"cmp"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// cluster consists of three servers with real journals, in one process.
type cluster struct {
	t     *testing.T
	mu    sync.Mutex
	nodes map[Node]*node
	total map[Node]int64 // size of a server's journal; 8 MiB by default
	delay time.Duration  // of every frame

	unappliedMax int64
	wrap         func(*disk.Mem) disk.FS // optional; gives the journal another disk
}

// node is one of them, and the owner of its log. It records the commands it gets.
type node struct {
	c       *cluster
	self    Node
	fs      *disk.Mem
	tasks   *task.Group
	journal *journal.Journal
	groups  *Groups
	log     *Log
	inbox   chan []byte

	mu      sync.Mutex
	replica Node
	applied []journal.Position
	state   []uint64
	term    uint64 // in which it is the leader
	members Members
	failed  error
}

const testGroup journal.ID = 77

// start makes a server join the group, with its own number as the replica's.
func (c *cluster) start(self Node, fs *disk.Mem) { c.boot(self, fs).join(self) }

func (c *cluster) boot(self Node, fs *disk.Mem) *node {
	n := &node{c: c, self: self, fs: fs, tasks: task.NewGroup("test"), inbox: make(chan []byte, 1000)}
	var err error
	journalFS := disk.FS(fs)
	if c.wrap != nil {
		journalFS = c.wrap(fs)
	}
	n.journal, _, err = journal.Open(journal.Options{FS: journalFS, Dir: "journal", Tasks: n.tasks, FileSize: 1 << 20, Total: cmp.Or(c.total[self], 8<<20), Batch: 64 << 10, Part: 16 << 10})
	if err != nil {
		c.t.Fatal(err)
	}
	votes, err := OpenVotes(journalFS, "journal", n.journal)
	if err != nil {
		c.t.Fatal(err)
	}
	n.groups = New(Options{Journal: n.journal, Votes: votes, Tasks: n.tasks, Log: slog.New(slog.DiscardHandler), Send: c.send, UnappliedMax: c.unappliedMax})
	c.mu.Lock()
	c.nodes[self] = n
	c.mu.Unlock()
	go func() {
		for frame := range n.inbox {
			if err := n.groups.Receive(frame); err != nil {
				c.t.Error(err)
			}
		}
	}()
	return n
}

// join creates a replica, or continues with it after a restart.
func (n *node) join(replica Node) {
	n.mu.Lock()
	n.replica, n.applied, n.state = replica, nil, nil
	n.mu.Unlock()
	l, err := n.groups.Open(testGroup, Saved{Self: replica, Members: Members{Voters: []Node{1, 2, 3}}}, n)
	if err != nil {
		n.c.t.Fatal(err)
	}
	n.log = l
}

func (c *cluster) send(to Node, frame []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delay == 0 {
		return c.deliver(to, frame)
	}
	time.AfterFunc(c.delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.deliver(to, frame)
	})
	return true
}

// deliver puts a frame into a server's inbox. The caller holds mu.
func (c *cluster) deliver(to Node, frame []byte) bool {
	if n := c.nodes[to]; n != nil {
		select {
		case n.inbox <- frame:
			return true
		default:
		}
	}
	return false
}

// kill ends a server, which loses everything that it had not synced.
func (c *cluster) kill(n *node) *disk.Mem {
	c.mu.Lock()
	delete(c.nodes, n.self)
	close(n.inbox)
	c.mu.Unlock()
	fs := n.fs.Restart(uint64(n.self))
	n.tasks.Close()
	_ = n.journal.Close() // its disk is gone
	return fs
}

func (n *node) Committed(at journal.Position, body []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Index != uint64(len(n.applied))+1 {
		n.c.t.Errorf("server %d applies %v after %d", n.self, at, len(n.applied))
	}
	n.applied = append(n.applied, at)
	if len(body) > 0 {
		n.state = append(n.state, binary.LittleEndian.Uint64(body))
	}
}

func (n *node) Members(at journal.Position, m Members) {
	n.Committed(at, nil)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.members = m
}

func (n *node) Leads(term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.term = term
}

func (n *node) Failed(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failed = err
}

// leader waits until there is a leader.
func (c *cluster) leader() *node {
	for range 600 {
		for self := range Node(5) {
			c.mu.Lock()
			n := c.nodes[self]
			c.mu.Unlock()
			if n == nil {
				continue
			}
			n.mu.Lock()
			leads := n.term > 0
			n.mu.Unlock()
			if leads {
				return n
			}
		}
		time.Sleep(tick)
	}
	c.t.Fatal("no server leads after a minute")
	return nil
}

// publish proposes a command to the leader, and reports whether it was applied.
func (n *node) publish(command uint64) bool {
	at, err := n.log.Propose(binary.LittleEndian.AppendUint64(nil, command), journal.Publish)
	if err != nil {
		return false
	}
	for range 100 {
		n.mu.Lock()
		done := uint64(len(n.applied)) >= at.Index
		same := done && n.applied[at.Index-1] == at
		n.mu.Unlock()
		if done {
			return same
		}
		time.Sleep(10 * time.Millisecond)
	}
	return false
}

// TestLeaderIsKilled: under load, one leader after another loses its power. In the end, everything that was
// acknowledged is on every server, in the same order.
func TestLeaderIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		for self := range Node(3) {
			c.start(self+1, disk.NewMem())
		}
		var acked []uint64
		command := uint64(0)
		for range 8 {
			l := c.leader()
			for range 50 {
				if command++; l.publish(command) {
					acked = append(acked, command)
				}
			}
			if _, err := l.log.Propose(make([]byte, 8), journal.Publish); err != nil { // nobody waits for the result
				t.Error(err)
			}
			fs := c.kill(l)
			next := c.leader()
			if next.publish(0) {
				acked = append(acked, 0)
			}
			c.start(l.self, fs)
		}
		time.Sleep(5 * time.Second)
		if len(acked) < 400 {
			t.Errorf("only %d of %d commands were acknowledged", len(acked), command+8)
		}
		want := c.leader()
		for _, n := range c.nodes {
			if !slices.Equal(n.applied, want.applied) || !slices.Equal(n.state, want.state) {
				t.Errorf("server %d has applied %d commands, the leader %d", n.self, len(n.applied), len(want.applied))
			}
		}
		for _, command := range acked {
			if command > 0 && count(want.state, command) != 1 {
				t.Errorf("command %d was acknowledged, and is there %d times", command, count(want.state, command))
			}
		}
		for _, n := range []*node{c.nodes[1], c.nodes[2], c.nodes[3]} {
			c.kill(n)
		}
	})
}
