package metagroup_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// startServers starts a cluster whose servers find each other, and waits until all are healthy.
func startServers(t *testing.T, n int) *streamtest.Cluster {
	f := &streamtest.Cluster{T: t, Discover: true, Configured: n}
	t.Cleanup(f.KillAll)
	for self := range consensus.Node(n) {
		f.Start(self+1, disk.NewMem())
	}
	time.Sleep(5 * time.Second)
	return f
}

func mustBeHealthy(f *streamtest.Cluster, self consensus.Node) {
	f.T.Helper()
	if healthy, reason := awaitHealthy(f, self, 15*time.Second); !healthy {
		f.T.Fatalf("server %d: %s", self, reason)
	}
}

func replicaServers(f *streamtest.Cluster, stream string) (list []consensus.Node) {
	for _, s := range f.All() {
		for _, c := range s.Engine.MetaGroup().Lookup("A", stream).Replicas {
			list = append(list, c.Server)
		}
		break
	}
	return list
}

// TestSuccessorGetsTheReplicas: they do not go to another server, although that has fewer.
func TestSuccessorGetsTheReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 5)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Expect("s", "message", `"seq":1`)
		old := replicaServers(f, "S")[2]
		f.Kill(old)
		f.Start(old+10, disk.NewMem())
		mustBeHealthy(f, old+10)
		if now := replicaServers(f, "S"); now[2] != old+10 {
			t.Errorf("the stream is on %v", now)
		}
	})
}

// TestLostMajorityNeedsAnOperator: two of three replicas lose their disks, and the third may lack messages.
func TestLostMajorityNeedsAnOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 5)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		lost := replicaServers(f, "S")[:2]
		for _, old := range lost {
			f.Kill(old)
			f.Start(old+10, disk.NewMem())
		}
		time.Sleep(time.Minute)
		for _, old := range lost {
			fault := f.All()[old+10].Engine.ClusterHealth(false)
			if f.All()[old+10].Engine.MetaGroup().IsRemoved(old) || fault == nil || !strings.Contains(fault.Error, "peer-remove") {
				t.Errorf("server %d was replaced, or does not say what to do: %v", old, fault)
			}
		}
	})
}

// TestTwinsAreNotReplaced: two servers run with one name. Neither loses its place while it is down.
func TestTwinsAreNotReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Start(13, disk.NewMem())
		time.Sleep(10 * time.Second)
		for _, self := range []consensus.Node{3, 13} {
			fs := f.Kill(self)
			time.Sleep(30 * time.Second)
			if f.All()[1].Engine.MetaGroup().IsRemoved(self) {
				t.Errorf("server %d was removed", self)
			}
			f.Start(self, fs)
			time.Sleep(time.Second)
		}
	})
}

// TestOldDiskComesBack: a server was started with an empty disk by mistake. With its old disk, it has its streams again,
// including the one that no other server has.
func TestOldDiskComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Create(`{"name":"ONE","subjects":["one"]}`)
		_, old := f.Expect("one", "message", `"seq":1`)
		fs := f.Kill(old)
		f.Start(old+10, disk.NewMem())
		mustBeHealthy(f, old+10)
		f.ExpectError("STREAM.INFO.ONE", "", "offline")
		f.Expect("s", "message", `"seq":1`)
		f.Kill(old + 10)

		restart := make(chan bool, 1)
		f.Options = func(o *jetstream.Options) { o.Restart = func() { restart <- true } }
		f.Start(old, fs)
		<-restart
		self := f.Restart(old)
		mustBeHealthy(f, self)
		time.Sleep(time.Second)
		f.Expect("one", "message", `"seq":2`)
		f.AwaitReplicas("S", 1, "S1", "S2", "S3")
		if now := replicaServers(f, "ONE"); now[0] != self {
			t.Errorf("the metadata has the stream on %v", now)
		}
	})
}

// TestRemovedServerGetsNoStreams: it has come back with its disk.
func TestRemovedServerGetsNoStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 4)
		fs := f.Kill(4)
		time.Sleep(3 * time.Second)
		f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S4"}`)
		f.Start(4, fs)
		time.Sleep(time.Second)
		others := f.Subset(1, 2, 3)
		for i := range 8 {
			others.Create(fmt.Sprintf(`{"name":"S%d"}`, i))
			if on := replicaServers(others, fmt.Sprint("S", i)); on[0] == 4 {
				t.Fatal("the removed server got a stream")
			}
		}
	})
}

// TestOnlyVoterOfAStreamIsNotReplaced: the stream was getting more replicas, which do not have its messages yet.
func TestOnlyVoterOfAStreamIsNotReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Create(`{"name":"S","subjects":["s"]}`)
		_, old := f.Expect("s", "message", `"seq":1`)
		stream := f.All()[old].Engine.Partition("A", "S").ID
		f.Mu.Lock()
		f.Drop = func(_ consensus.Node, frame []byte) bool {
			return frame[0] == consensus.FrameKind && binary.LittleEndian.Uint64(frame[1:]) == uint64(stream)
		}
		f.Mu.Unlock()
		f.All()[old].Ask("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(3 * time.Second)
		f.Kill(old)
		f.Start(old+10, disk.NewMem())
		time.Sleep(time.Minute)
		if g := f.All()[old+10].Engine.MetaGroup(); g.IsRemoved(old) || g.Lookup("A", "S").Move == nil {
			t.Errorf("the server was removed, or the stream is not moving: %+v", g.Lookup("A", "S"))
		}
	})
}

// TestReplacedServerKeepsRunning: it does not take its place back while its successor is restarted.
func TestReplacedServerKeepsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		fs := f.Kill(3)
		f.Start(13, disk.NewMem())
		mustBeHealthy(f, 13)
		f.Options = func(o *jetstream.Options) { o.Restart = func() { t.Error("the old server takes a new number") } }
		f.Start(3, fs)
		time.Sleep(10 * time.Second)
		f.Kill(13)
		time.Sleep(time.Minute)
	})
}
