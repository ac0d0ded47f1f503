package metagroup_test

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
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/testkit/streamtest"
)

// TestRescue: two of three servers are lost for good. The third one continues with what it has, first alone and then
// with new servers. If the lost ones return after all, they do not cause problems.
func TestRescue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		t.Cleanup(f.KillAll)
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		for seq := range 5 {
			publishSeq(f, seq+1)
		}
		untouched := ""
		for n := range 3 { // one on each server
			name := fmt.Sprint("ONE", n)
			f.Create(fmt.Sprintf(`{"name":%q,"subjects":[%q]}`, name, name))
			if f.ClusterInfo(name).Leader == "S2" {
				untouched = name
			}
		}
		f.Request(untouched, "first")
		time.Sleep(2 * time.Second)
		expectSystem(f, "META.RESCUE", `{"quorum_needed":1}`, "raft: leader is known")

		left, lost := consensus.Node(2), map[consensus.Node]*disk.Mem{}
		f.Start(left, f.Kill(left)) // it has not been the leader since then
		time.Sleep(2 * time.Second)
		for self := range f.All() {
			if self != left {
				lost[self] = f.Kill(self)
			}
		}
		f.Start(left, f.Kill(left)) // it has forgotten which entries are committed
		time.Sleep(5 * time.Second)
		expectSystem(f, "META.RESCUE", `{"quorum_needed":3}`, "rescue quorum must be between 1 and current quorum")
		expectSystem(f, "META.RESCUE", `{"quorum_needed":2}`, "2 servers were to go on, and 1 can be reached")
		expectSystem(f, "META.RESCUE", `{"quorum_needed":1}`, `"prev_quorum":2,"new_quorum":1`)
		time.Sleep(2 * time.Second)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S1"}`, "these streams are lost, because no other server has them")
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S1"}`, `"success":true`)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S3"}`, `most replicas of these streams are lost: A \u003e S. They can go on`)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S3"}`, `"success":true`)
		time.Sleep(10 * time.Second)
		publishSeq(f, 6)
		if answer, _ := f.Request(untouched, "second"); !strings.Contains(answer, `"seq":2`) {
			t.Errorf("a stream that has lost nothing: %s", answer)
		}
		for n := range 3 { // streams of lost servers can be deleted
			if name := fmt.Sprint("ONE", n); name != untouched {
				f.ExpectError("STREAM.INFO."+name, "", `"stream is offline"`)
				f.ExpectError("STREAM.DELETE."+name, "", `"success":true`)
			}
		}
		f.Start(left, f.Kill(left))
		publishSeq(f, 7)
		f.Create(`{"name":"NEW","subjects":["new"]}`)

		f.Start(11, disk.NewMem())
		f.Start(13, disk.NewMem())
		time.Sleep(20 * time.Second)
		f.AwaitReplicas("S", 7, "S1", "S2", "S3")

		for self, fs := range lost {
			f.Start(self, fs)
		}
		time.Sleep(10 * time.Second)
		for n := range 10 {
			publishSeq(f, 8+n)
		}
		f.AwaitReplicas("S", 17, "S1", "S2", "S3")
		for self := range lost {
			select {
			case answer := <-f.All()[self].Ask("s", "to a server that was lost"):
				t.Errorf("server %d, which was removed, takes messages: %s", self, answer)
			case <-time.After(time.Second):
			}
		}
	})
}

// TestRescueOfStreams: two of five servers are lost, which had a majority of a stream's replicas. When they are
// removed, the stream continues with the longest remaining log. Other streams are not affected.
func TestRescueOfStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 7}
		t.Cleanup(f.KillAll)
		for self := range consensus.Node(7) {
			f.Start(self+1, disk.NewMem())
		}
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":5}`)
		publishSeq(f, 1)
		time.Sleep(2 * time.Second)
		on := map[consensus.Node]bool{}
		c := f.ClusterInfo("S")
		leader := consensus.Node(c.Leader[1] - '0')
		for _, p := range c.Replicas {
			on[consensus.Node(p.Name[1]-'0')] = true
		}
		var behind, ahead consensus.Node // the surviving replicas
		for self := range on {
			if behind == 0 {
				behind = self
			} else if ahead == 0 {
				ahead = self
			}
		}
		f.Mu.Lock()
		f.Cut[[2]consensus.Node{leader, behind}] = true
		f.Mu.Unlock()
		publishSeq(f, 2)
		publishSeq(f, 3)
		var lost []consensus.Node
		for self := range f.All() {
			if self == leader || on[self] && self != behind && self != ahead {
				f.Kill(self)
				lost = append(lost, self)
			}
		}
		f.Heal()
		time.Sleep(10 * time.Second)
		f.SystemRequestUntil("META.RESCUE", `{"quorum_needed":2}`, func(answer string) bool { // a server that has already been rescued refuses
			return strings.Contains(answer, `"new_quorum":2`) || strings.Contains(answer, "leader is known")
		})
		time.Sleep(5 * time.Second)
		awaitMetaLeader(f) // replicas only move to servers that have joined it
		f.Create(`{"name":"OTHER","subjects":["other"],"num_replicas":3}`)
		for i, self := range lost {
			server := fmt.Sprintf(`{"peer":"S%d"}`, self)
			if i == len(lost)-1 {
				expectSystem(f, "SERVER.REMOVE", server, `are lost: A \u003e S. `)
			}
			expectSystem(f, "SERVER.REMOVE", server, `"success":true`)
		}
		time.Sleep(20 * time.Second)
		publishSeq(f, 4)
		var left []string
		for self := range f.All() {
			left = append(left, fmt.Sprint("S", self))
		}
		slices.Sort(left)
		f.AwaitReplicas("S", 4, left...)
		f.Start(ahead, f.Kill(ahead))
		publishSeq(f, 5)
	})
}

// TestRescueWhileOthersStillRun: an operator tells an isolated server that the others are lost, but they are still running.
// When they are connected again, all servers form one cluster, and no stream is lost.
func TestRescueWhileOthersStillRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startIslands(t, 0, []consensus.Node{1, 2, 3})
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		publishSeq(f, 1)
		time.Sleep(2 * time.Second)
		f.Mu.Lock()
		f.Island = map[consensus.Node]int{1: 1}
		f.Mu.Unlock()
		f.All()[1].Engine.Down(2)
		f.All()[1].Engine.Down(3)
		f.All()[2].Engine.Down(1)
		f.All()[3].Engine.Down(1)
		time.Sleep(5 * time.Second)
		expectSystem(f.Subset(1), "META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
		expectSystem(f.Subset(2, 3), "META.RESCUE", `{"quorum_needed":1}`, "leader is known")
		publishSeq(f.Subset(2, 3), 2)
		f.Subset(2, 3).Create(`{"name":"TWO","subjects":["two"],"num_replicas":2}`)
		f.Subset(1).Create(`{"name":"ONE","subjects":["one"]}`)
		f.JoinIslands()
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["ONE","S","TWO"]`)
		time.Sleep(10 * time.Second)
		if f.MetaGroup() == 0 {
			t.Error("there are still two groups")
		}
		publishSeq(f, 3)
		f.AwaitReplicas("S", 3, "S1", "S2", "S3")
	})
}

// noIdentityDisk is a disk on which the server cannot store its identity.
type noIdentityDisk struct {
	disk.FS
	on *atomic.Bool
}

func (d noIdentityDisk) Rename(from, to string) error {
	if d.on.Load() && filepath.Base(to) == "identity" {
		return errors.New("the disk fails")
	}
	return d.FS.Rename(from, to)
}

// TestRescueIsCutShort: a crash occurs between the two files that a rescue writes. The next start completes it.
func TestRescueIsCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		f := &streamtest.Cluster{T: t, Discover: true, WrapDisk: func(fs disk.FS) disk.FS { return noIdentityDisk{fs, &fails} }}
		t.Cleanup(f.KillAll)
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		publishSeq(f, 1)
		time.Sleep(2 * time.Second)
		f.Kill(2)
		f.Kill(3)
		time.Sleep(5 * time.Second)
		fails.Store(true)
		expectSystem(f, "META.RESCUE", `{"quorum_needed":1}`, "the disk fails")
		fs := f.Kill(1)
		fails.Store(false)
		f.Start(1, fs)
		time.Sleep(5 * time.Second)
		f.Create(`{"name":"NEW","subjects":["new"]}`)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S2"}`, `"success":true`)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S3"}`, `may lose their last messages`)
		expectSystem(f, "SERVER.REMOVE", `{"peer":"S3"}`, `"success":true`)
		time.Sleep(10 * time.Second)
		publishSeq(f, 2)
	})
}

// expectSystem sends a request from the system account, and checks that the response contains want.
func expectSystem(f *streamtest.Cluster, subject, body, want string) {
	f.T.Helper()
	if answer := f.SystemRequest(subject, body); !strings.Contains(answer, want) {
		f.T.Fatalf("%s %s: %s, want %s", subject, body, answer, want)
	}
}

// publishSeq publishes to S, and checks that the message gets the sequence seq.
func publishSeq(f *streamtest.Cluster, seq int) {
	f.T.Helper()
	id := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", seq)
	if answer, _ := f.RequestWithHeader(id, "s", fmt.Sprint("message ", seq)); !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
		f.T.Fatalf("message %d: %s", seq, answer)
	}
}

// awaitMetaLeader waits until all servers belong to the same meta group, and know its leader.
func awaitMetaLeader(f *streamtest.Cluster) {
	f.T.Helper()
	for range 200 {
		groups, ready := map[journal.ID]bool{}, true
		for _, w := range f.All() {
			groups[w.Engine.Self().Meta] = true
			ready = ready && w.Engine.ClusterHealth(true) == nil
		}
		if len(groups) == 1 && ready {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.T.Fatal("the servers do not form one meta group")
}

// TestRescueBesideEmptyServers: two of three servers have lost their disks, and start after the third one. They wait.
func TestRescueBesideEmptyServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		publishSeq(f, 1)
		time.Sleep(time.Second)
		f.Kill(1)
		f.Kill(2)
		f.Restart(3)
		f.Start(11, disk.NewMem())
		f.Start(12, disk.NewMem())
		time.Sleep(time.Minute)
		if f.All()[11].Engine.MetaGroup() != nil {
			t.Fatal("the empty servers have begun a cluster")
		}
		expectSystem(f.Subset(3), "META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
		time.Sleep(15 * time.Second)
		for _, lost := range []consensus.Node{1, 2} {
			request := fmt.Sprintf(`{"peer_id":%q}`, peerrpc.PeerID(lost))
			for try := 0; !f.All()[3].Engine.MetaGroup().IsRemoved(lost) && try < 2; try++ { // the second one confirms
				f.MetaLeader().SystemRequest("SERVER.REMOVE", request)
				time.Sleep(time.Second)
			}
		}
		for self := range f.All() {
			mustBeHealthy(f, self)
		}
		publishSeq(f, 2)
		f.AwaitReplicas("S", 2, "S1", "S2", "S3")
	})
}
