package metagroup_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/testkit/streamtest"
)

// restoredCluster has three servers and a stream S with one message.
type restoredCluster struct {
	*streamtest.Cluster
	restarts chan string // the names of the servers that have taken a new number
}

func newRestoredCluster(t *testing.T) *restoredCluster {
	f := &restoredCluster{&streamtest.Cluster{T: t, Discover: true}, make(chan string, 100)}
	t.Cleanup(f.KillAll)
	f.Options = func(o *jetstream.Options) { o.Restart = func() { f.restarts <- o.Server } }
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	time.Sleep(5 * time.Second)
	f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
	f.publish(1)
	return f
}

func (f *restoredCluster) publish(seq int) {
	f.T.Helper()
	publishSeq(f.Cluster, seq)
	time.Sleep(2 * time.Second)
}

// snapshot restarts a server, and returns a copy of its disk.
func (f *restoredCluster) snapshot(self consensus.Node) *disk.Mem {
	fs := f.Kill(self)
	old := fs.Kill()
	f.Start(self, fs.Kill())
	mustBeHealthy(f.Cluster, self)
	return old
}

// mustWait checks that no server leads or takes a new number, and that all say what to do.
func (f *restoredCluster) mustWait() {
	f.T.Helper()
	time.Sleep(20 * time.Second)
	for self, s := range f.All() {
		if p := s.Engine.Partition("A", "S"); p.IsLeader() || len(f.restarts) > 0 {
			f.T.Fatalf("server %d leads, or a server has taken a new number", self)
		}
		if fault := s.Engine.ClusterHealth(false); fault == nil || !strings.Contains(fault.Error, "nats server cluster rescue") {
			f.T.Fatalf("server %d: %v", self, fault)
		}
	}
}

// awaitRenewal restarts the next server that has taken a new number, and returns that.
func (f *restoredCluster) awaitRenewal() consensus.Node {
	f.T.Helper()
	select {
	case name := <-f.restarts:
		return f.Restart(consensus.Node(name[1] - '0'))
	case <-time.After(10 * time.Second):
		f.T.Fatal("no server has taken a new number")
		return 0
	}
}

// TestRestoredServerDoesNotVote: only servers 1 and 2 have a message. Server 1 dies, and 2 is restored from a snapshot.
func TestRestoredServerDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		old := f.snapshot(2)
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool { return to == 3 && frame[0] == consensus.FrameKind }
		f.Mu.Unlock()
		time.Sleep(5 * time.Second)
		publishSeq(f.Subset(1, 2), 2)
		time.Sleep(time.Second)
		first := f.Kill(1)
		f.Kill(2)
		time.Sleep(time.Second)
		f.Restart(3)
		f.Mu.Lock()
		f.Drop = nil
		f.Mu.Unlock()
		f.Start(2, old)
		f.mustWait()
		f.Start(1, first)
		mustBeHealthy(f.Cluster, f.awaitRenewal())
		f.publish(3)
		f.AwaitReplicas("S", 3, "S1", "S2", "S3")
	})
}

// TestWitnessWasRestarted: server 3 has been down all the time, and the restored server has been started several times
// before it meets the only one that knows better. It remembers the verdict when that one is gone again.
func TestWitnessWasRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		old := f.snapshot(2)
		third := f.Kill(3)
		f.publish(2)
		f.Kill(2)
		time.Sleep(time.Second)
		first := f.Kill(1)
		f.Start(2, old)
		for range 5 {
			f.Restart(2)
		}
		f.Start(1, first)
		f.mustWait()
		first = f.Kill(1)
		f.Restart(2)
		f.Start(3, third)
		f.mustWait()
		f.Start(1, first)
		mustBeHealthy(f.Cluster, f.awaitRenewal())
		f.publish(3)
	})
}

// TestMostServersRestored: they wait for the operator, and then continue with the data of the third one.
func TestMostServersRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		one, two := f.snapshot(1), f.snapshot(2)
		f.publish(2)
		f.Kill(1)
		f.Kill(2)
		f.Start(1, one)
		f.Start(2, two)
		f.mustWait()
		expectSystem(f.Subset(1), "META.RESCUE", `{"quorum_needed":1}`, "store_dir is older")
		expectSystem(f.Subset(3), "META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
		renewed := []consensus.Node{f.awaitRenewal(), f.awaitRenewal()}
		time.Sleep(10 * time.Second)
		for _, lost := range []consensus.Node{1, 2, 1, 2} { // the second request confirms
			f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer_id":"`+peerrpc.PeerID(lost)+`"}`)
		}
		for _, self := range renewed {
			mustBeHealthy(f.Cluster, self)
		}
		f.publish(3)
		f.AwaitReplicas("S", 3, "S1", "S2", "S3")
	})
}

// TestAllServersRestored: the backup was taken while all of them were stopped.
func TestAllServersRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		disks, backup := map[consensus.Node]*disk.Mem{}, map[consensus.Node]*disk.Mem{}
		for self := range f.All() {
			disks[self] = f.Kill(self)
			backup[self] = disks[self].Kill()
			time.Sleep(time.Second)
		}
		for self, fs := range disks {
			f.Start(self, fs.Kill())
		}
		f.publish(2)
		f.publish(3)
		f.KillAll()
		for self, fs := range backup {
			f.Start(self, fs)
		}
		f.publish(2)
		for self := range backup {
			mustBeHealthy(f.Cluster, self)
		}
	})
}

// TestCrashesAreNotRestores: power failures in the middle of writes never make a server look outdated.
func TestCrashesAreNotRestores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		for range 40 {
			for _, s := range f.All() {
				s.DelaySyncs(rand.N(100 * time.Millisecond))
				s.Ask("s", "message")
			}
			time.Sleep(rand.N(time.Second))
			f.Restart(1 + rand.N[consensus.Node](3))
		}
		for self := range f.All() {
			mustBeHealthy(f.Cluster, self)
		}
		if len(f.restarts) > 0 {
			t.Errorf("server %s has taken a new number", <-f.restarts)
		}
	})
}

// TestCopyDoesNotReplaceTheOriginal: it is started under another name while the original is down.
func TestCopyDoesNotReplaceTheOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRestoredCluster(t)
		old := f.snapshot(3)
		f.publish(2)
		original, options := f.Kill(3), f.Options
		f.Options = func(o *jetstream.Options) { options(o); o.Server = "S3-copy" }
		f.Start(3, old)
		added := f.awaitRenewal()
		if healthy, reason := awaitHealthy(f.Cluster, added, 20*time.Second); healthy || !strings.Contains(reason, "S3 has been down") {
			t.Fatalf("the copy is healthy: %t; %s", healthy, reason)
		}
		f.Options = options
		f.Start(3, original)
		mustBeHealthy(f.Cluster, added)
		mustBeHealthy(f.Cluster, 3)
		f.publish(3)
		f.AwaitReplicas("S", 3, "S1", "S2", "S3")
	})
}

// TestStoredPeers: a file of the first format is read, and a damaged one is set aside.
func TestStoredPeers(t *testing.T) {
	const stored = "dunlin peers 1\n\x51\x54\x30\x3d" + `{"node":1,"runs":[{"j":4294975488},{"i":7,"j":8589942784,"v":2}],"outdated":true,"seen":{"2":{"i":9,"j":4294979584,"v":1}}}`
	for text, outdated := range map[string]bool{stored: true, stored[:40]: false} {
		synctest.Test(t, func(t *testing.T) {
			f := newRestoredCluster(t)
			fs := f.Kill(1)
			if err := disk.Replace(fs, "js/peers", []byte(text)); err != nil {
				t.Fatal(err)
			}
			f.Start(1, fs)
			_, err := disk.Read(fs, "js/peers.damaged")
			if got := f.All()[1].Engine.Self().Outdated; got != outdated || (err != nil) != outdated {
				t.Errorf("outdated: %t, the file that is set aside: %v", got, err)
			}
		})
	}
}
