package consensus

import (
	"errors"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

const (
	testUnappliedMax = 1 << 20
	loadCommandBytes = 50_000
	loadCommands     = 60
)

// startLimited starts three servers with a small limit on unapplied entries. Server 1 leads, and server 3 uses fs.
func startLimited(t *testing.T, fs disk.FS) *cluster {
	c := &cluster{t: t, nodes: map[Node]*node{}, total: map[Node]int64{1: 64 << 20, 2: 64 << 20, 3: 64 << 20}, unappliedMax: testUnappliedMax}
	c.start(1, disk.NewMem())
	c.start(2, disk.NewMem())
	c.wrap = func(*disk.Mem) disk.FS { return fs }
	c.start(3, disk.NewMem())
	for c.leader().self != 1 {
		c.leader().log.HandOverTo(1)
		time.Sleep(time.Second)
	}
	return c
}

// load proposes three times as much as a server may hold.
func load(t *testing.T, l *Log) {
	for range loadCommands {
		if _, err := l.Propose(make([]byte, loadCommandBytes), journal.Publish); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second)
	synctest.Wait()
}

func (c *cluster) killAll() {
	for _, n := range []*node{c.nodes[1], c.nodes[2], c.nodes[3]} {
		c.kill(n)
	}
}

// stallingDisk makes writes wait while it is stalled.
type stallingDisk struct {
	disk.FS
	mu      sync.Mutex
	resumed chan struct{} // nil unless it is stalled
}

type stallingFile struct {
	disk.File
	d *stallingDisk
}

func (d *stallingDisk) Create(name string) (disk.File, error) {
	f, err := d.FS.Create(name)
	return stallingFile{f, d}, err
}

func (d *stallingDisk) Open(name string) (disk.File, error) {
	f, err := d.FS.Open(name)
	return stallingFile{f, d}, err
}

func (f stallingFile) WriteAt(p []byte, at int64) (int, error) {
	f.d.mu.Lock()
	resumed := f.d.resumed
	f.d.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
	return f.File.WriteAt(p, at)
}

func (d *stallingDisk) stall() (resume func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	resumed := make(chan struct{})
	d.resumed = resumed
	return func() { close(resumed) }
}

// TestFollowerWithSlowDisk: the follower keeps reading from its connection, holds no more than its limit, and catches up
// when the disk does.
func TestFollowerWithSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &stallingDisk{FS: disk.NewMem()}
		c := startLimited(t, fs)
		slow, resume := c.nodes[3], fs.stall()
		load(t, c.nodes[1].log)
		if n := len(slow.inbox); n > 0 {
			t.Errorf("%d frames wait for the follower's disk", n)
		}
		if held := slow.groups.unapplied.Load(); held == 0 || held > testUnappliedMax {
			t.Errorf("the follower holds %d bytes", held)
		}
		resume()
		c.same()
		if held := slow.groups.unapplied.Load(); held != 0 {
			t.Errorf("%d bytes still count after the follower has caught up", held)
		}
		c.killAll()
	})
}

// TestDroppedLogNoLongerCounts: the journal never reports the writes of a deleted log.
func TestDroppedLogNoLongerCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &stallingDisk{FS: disk.NewMem()}
		c := startLimited(t, fs)
		slow, resume := c.nodes[3], fs.stall()
		load(t, c.nodes[1].log)
		slow.log.Leave()
		resume()
		if synctest.Wait(); slow.groups.unapplied.Load() != 0 {
			t.Errorf("%d bytes still count", slow.groups.unapplied.Load())
		}
		c.killAll()
	})
}

// queueOwner queues commands, and never applies them unless the test does.
type queueOwner struct {
	mu        sync.Mutex
	unapplied Unapplied
	bytes     int // of all commands so far
}

func (q *queueOwner) Unapplied() *Unapplied             { return &q.unapplied }
func (q *queueOwner) Members(journal.Position, Members) {}
func (q *queueOwner) Leads(uint64)                      {}
func (q *queueOwner) Failed(error)                      {}

func (q *queueOwner) Committed(_ journal.Position, body []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes += len(body)
	q.unapplied.Queue(body)
}

// apply applies what is queued, and returns the size of all commands so far.
func (q *queueOwner) apply() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unapplied.Take()
	q.unapplied.Take()
	return q.bytes
}

// TestFollowerWithSlowOwners: the limit holds for all groups of a server together, and a quiet group is not affected.
func TestFollowerWithSlowOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startLimited(t, disk.NewMem())
		var stuck []*queueOwner
		for id := testGroup + 1; id < testGroup+6; id++ {
			logs := map[Node]*Log{}
			stuck = append(stuck, new(queueOwner))
			for self, owner := range map[Node]Owner{1: new(queueOwner), 3: stuck[len(stuck)-1]} {
				l, err := c.nodes[self].groups.Open(id, Saved{Self: self, Members: Members{Voters: []Node{1}, Learners: []Node{3}}}, owner)
				if err != nil {
					t.Fatal(err)
				}
				logs[self] = l
			}
			time.Sleep(5 * time.Second)
			c.nodes[1].groups.Up(3) // otherwise the leader does not wait for the follower
			load(t, logs[1])
		}
		if held := c.nodes[3].groups.unapplied.Load(); held > testUnappliedMax+entriesBytes {
			t.Errorf("the follower holds %d bytes", held)
		}
		c.nodes[1].publish(1)
		c.same()
		for range 100 {
			c.nodes[1].groups.Up(3)
			for _, q := range stuck {
				q.apply()
			}
			time.Sleep(tick)
		}
		for _, q := range stuck {
			if got := q.apply(); got != loadCommands*loadCommandBytes {
				t.Errorf("in the end, a follower has received %d bytes", got)
			}
		}
		c.killAll()
	})
}

// TestLargestCommand: the limit leaves room for everything else in a frame, and a larger command is refused at once.
func TestLargestCommand(t *testing.T) {
	const frameMax = 65 << 20 // of the last release
	largest := uint64(math.MaxUint64)
	command := make([]byte, CommandMax+1)
	m := &pb.Message{
		Type: pb.MsgApp.Enum(), To: &largest, From: &largest, Term: &largest, LogTerm: &largest, Index: &largest, Commit: &largest,
		Entries: []*pb.Entry{{Term: &largest, Index: &largest, Type: pb.EntryNormal.Enum(), Data: command}},
	}
	if size := frameHead + proto.Size(m); size > frameMax {
		t.Errorf("the largest command needs a frame of %d bytes", size)
	}
	synctest.Test(t, func(t *testing.T) {
		c := startLimited(t, disk.NewMem())
		if _, err := c.nodes[1].log.Propose(command, journal.Control); !errors.Is(err, ErrTooLarge) {
			t.Errorf("a command that no frame can carry: %v", err)
		}
		if !c.nodes[1].publish(1) {
			t.Error("the next command is not applied")
		}
		c.killAll()
	})
}
