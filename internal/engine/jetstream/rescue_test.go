package jetstream_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// says repeats a request in the system account until the response contains a text.
func (f *flock) says(subject, body, want string) {
	f.t.Helper()
	if answer := f.system(subject, body); !strings.Contains(answer, want) {
		f.t.Fatalf("%s %s: %s, want %s", subject, body, answer, want)
	}
}

// stored publishes to S, and checks the sequence.
func (f *flock) stored(seq int) {
	f.t.Helper()
	id := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", seq)
	if answer, _ := f.requestWith(id, "s", fmt.Sprint("message ", seq)); !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
		f.t.Fatalf("message %d: %s", seq, answer)
	}
}

// TestRescue: two of three servers are lost for good. The third one continues with what it has, first alone and then
// with new servers. If the lost ones return after all, they do not cause problems.
func TestRescue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		t.Cleanup(f.killAll)
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		for seq := range 5 {
			f.stored(seq + 1)
		}
		untouched := ""
		for n := range 3 { // one on each server
			name := fmt.Sprint("ONE", n)
			f.create(fmt.Sprintf(`{"name":%q,"subjects":[%q]}`, name, name))
			if f.cluster(name).Leader == "S2" {
				untouched = name
			}
		}
		f.request(untouched, "first")
		time.Sleep(2 * time.Second)
		f.says("META.RESCUE", `{"quorum_needed":1}`, "raft: leader is known")

		left, lost := consensus.Node(2), map[consensus.Node]*disk.Mem{}
		f.start(left, f.kill(left)) // it has not been the leader since then
		time.Sleep(2 * time.Second)
		for self := range f.all() {
			if self != left {
				lost[self] = f.kill(self)
			}
		}
		f.start(left, f.kill(left)) // it has forgotten which entries are committed
		time.Sleep(5 * time.Second)
		f.says("META.RESCUE", `{"quorum_needed":3}`, "rescue quorum must be between 1 and current quorum")
		f.says("META.RESCUE", `{"quorum_needed":2}`, "2 servers were to go on, and 1 can be reached")
		f.says("META.RESCUE", `{"quorum_needed":1}`, `"prev_quorum":2,"new_quorum":1`)
		time.Sleep(2 * time.Second)
		f.says("SERVER.REMOVE", `{"peer":"S1"}`, `"success":true`)
		f.says("SERVER.REMOVE", `{"peer":"S3"}`, `most replicas of these streams are lost: A \u003e S. They can go on`)
		f.says("SERVER.REMOVE", `{"peer":"S3"}`, `"success":true`)
		time.Sleep(10 * time.Second)
		f.stored(6)
		if answer, _ := f.request(untouched, "second"); !strings.Contains(answer, `"seq":2`) {
			t.Errorf("a stream that has lost nothing: %s", answer)
		}
		for n := range 3 { // streams of lost servers can be deleted
			if name := fmt.Sprint("ONE", n); name != untouched {
				f.refuses("STREAM.INFO."+name, "", `"stream is offline"`)
				f.refuses("STREAM.DELETE."+name, "", `"success":true`)
			}
		}
		f.start(left, f.kill(left))
		f.stored(7)
		f.create(`{"name":"NEW","subjects":["new"]}`)

		f.start(11, disk.NewMem())
		f.start(13, disk.NewMem())
		time.Sleep(20 * time.Second)
		f.becomes("S", 7, "S1", "S2", "S3")

		for self, fs := range lost {
			f.start(self, fs)
		}
		time.Sleep(10 * time.Second)
		for n := range 10 {
			f.stored(8 + n)
		}
		f.becomes("S", 17, "S1", "S2", "S3")
		for self := range lost {
			select {
			case answer := <-f.all()[self].ask("s", "to a server that was lost"):
				t.Errorf("server %d, which was removed, takes messages: %s", self, answer)
			case <-time.After(time.Second):
			}
		}
	})
}

// TestRescueOfStreams: two of five servers are lost, which had most replicas of a stream. When they are removed, the
// stream continues with the longest remaining log. Other streams are not affected.
func TestRescueOfStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, cut: map[[2]consensus.Node]bool{}, finds: true, named: 7}
		t.Cleanup(f.killAll)
		for self := range consensus.Node(7) {
			f.start(self+1, disk.NewMem())
		}
		f.create(`{"name":"S","subjects":["s"],"num_replicas":5}`)
		f.stored(1)
		time.Sleep(2 * time.Second)
		on := map[consensus.Node]bool{}
		c := f.cluster("S")
		leader := consensus.Node(c.Leader[1] - '0')
		for _, p := range c.Replicas {
			on[consensus.Node(p.Name[1]-'0')] = true
		}
		var behind, ahead consensus.Node // that are left
		for self := range on {
			if behind == 0 {
				behind = self
			} else if ahead == 0 {
				ahead = self
			}
		}
		f.mu.Lock()
		f.cut[[2]consensus.Node{leader, behind}] = true
		f.mu.Unlock()
		f.stored(2)
		f.stored(3)
		var lost []consensus.Node
		for self := range f.all() {
			if self == leader || on[self] && self != behind && self != ahead {
				f.kill(self)
				lost = append(lost, self)
			}
		}
		f.heal()
		time.Sleep(10 * time.Second)
		f.systemAwait("META.RESCUE", `{"quorum_needed":2}`, func(answer string) bool { // a server that has already been rescued refuses
			return strings.Contains(answer, `"new_quorum":2`) || strings.Contains(answer, "leader is known")
		})
		time.Sleep(5 * time.Second)
		f.awaitOneGroup() // replicas only move to servers that have joined it
		f.create(`{"name":"OTHER","subjects":["other"],"num_replicas":3}`)
		for i, self := range lost {
			server := fmt.Sprintf(`{"peer":"S%d"}`, self)
			if i == len(lost)-1 {
				f.says("SERVER.REMOVE", server, `are lost: A \u003e S. `)
			}
			f.says("SERVER.REMOVE", server, `"success":true`)
		}
		time.Sleep(20 * time.Second)
		f.stored(4)
		var left []string
		for self := range f.all() {
			left = append(left, fmt.Sprint("S", self))
		}
		slices.Sort(left)
		f.becomes("S", 4, left...)
		f.start(ahead, f.kill(ahead))
		f.stored(5)
	})
}

// TestRescueOfTheLiving: an operator tells an isolated server that the others are lost, but they are still running.
// When they are connected again, all servers form one cluster, and no stream is lost.
func TestRescueOfTheLiving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := apart(t, 0, []consensus.Node{1, 2, 3})
		t.Cleanup(f.killAll)
		f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.stored(1)
		time.Sleep(2 * time.Second)
		f.mu.Lock()
		f.island = map[consensus.Node]int{1: 1}
		f.mu.Unlock()
		f.all()[1].engine.Down(2)
		f.all()[1].engine.Down(3)
		f.all()[2].engine.Down(1)
		f.all()[3].engine.Down(1)
		time.Sleep(5 * time.Second)
		f.only(1).says("META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
		f.only(2, 3).says("META.RESCUE", `{"quorum_needed":1}`, "leader is known")
		f.only(2, 3).stored(2)
		f.only(2, 3).create(`{"name":"TWO","subjects":["two"],"num_replicas":2}`)
		f.only(1).create(`{"name":"ONE","subjects":["one"]}`)
		f.meet()
		f.until("$JS.API.STREAM.NAMES", "", `"streams":["ONE","S","TWO"]`)
		time.Sleep(10 * time.Second)
		if f.group() == 0 {
			t.Error("there are still two groups")
		}
		f.stored(3)
		f.becomes("S", 3, "S1", "S2", "S3")
	})
}

// nameless is a disk on which the server cannot store its identity.
type nameless struct {
	disk.FS
	on *atomic.Bool
}

func (d nameless) Rename(from, to string) error {
	if d.on.Load() && filepath.Base(to) == "identity" {
		return errors.New("the disk fails")
	}
	return d.FS.Rename(from, to)
}

// TestRescueIsCutShort: a crash occurs between the two files that a rescue writes. The next start completes it.
func TestRescueIsCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, disk: func(fs disk.FS) disk.FS { return nameless{fs, &fails} }}
		t.Cleanup(f.killAll)
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.stored(1)
		time.Sleep(2 * time.Second)
		f.kill(2)
		f.kill(3)
		time.Sleep(5 * time.Second)
		fails.Store(true)
		f.says("META.RESCUE", `{"quorum_needed":1}`, "the disk fails")
		fs := f.kill(1)
		fails.Store(false)
		f.start(1, fs)
		time.Sleep(5 * time.Second)
		f.create(`{"name":"NEW","subjects":["new"]}`)
		f.says("SERVER.REMOVE", `{"peer":"S2"}`, `"success":true`)
		f.says("SERVER.REMOVE", `{"peer":"S3"}`, `may lose their last messages`)
		f.says("SERVER.REMOVE", `{"peer":"S3"}`, `"success":true`)
		time.Sleep(10 * time.Second)
		f.stored(2)
	})
}

// awaitOneGroup waits until all servers belong to the same meta group, and know its leader.
func (f *flock) awaitOneGroup() {
	f.t.Helper()
	for range 200 {
		groups, ready := map[journal.ID]bool{}, true
		for _, w := range f.all() {
			groups[w.engine.Self().Meta] = true
			ready = ready && w.engine.ClusterHealth(true) == nil
		}
		if len(groups) == 1 && ready {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.t.Fatal("the servers do not form one meta group")
}
