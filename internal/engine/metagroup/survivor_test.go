package metagroup_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// loseDisks stops a cluster whose stream S has one message on every server, and starts some of its servers with empty
// disks, which begin a new cluster. It returns the old disks.
func loseDisks(t *testing.T, servers int, empty ...consensus.Node) (*streamtest.Cluster, map[consensus.Node]*disk.Mem) {
	f, disks := startServers(t, servers), map[consensus.Node]*disk.Mem{}
	f.Create(fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":%d}`, servers))
	publishSeq(f, 1)
	time.Sleep(time.Second)
	for self := range f.All() {
		disks[self] = f.Kill(self)
	}
	for _, self := range empty {
		f.Start(self, disk.NewMem())
	}
	mustBeHealthy(f, empty[0])
	return f, disks
}

// TestSurvivorContinues: its stream returns, and the one that the new cluster has created stays. When all servers are
// healthy, any of them may be stopped.
func TestSurvivorContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		f.Create(`{"name":"NEW","subjects":["new"],"num_replicas":2}`)
		f.Expect("new", "message", `"seq":1`)
		var log testkit.Log
		f.Options = streamtest.LogTo(&log)
		f.Start(3, disks[3])
		f.AwaitMerge()
		for _, self := range []consensus.Node{11, 12, 3} {
			mustBeHealthy(f, self)
		}
		if text := strings.Join(log.Lines(), "\n"); !strings.Contains(text, "Servers S1, S2 have returned without their data") {
			t.Errorf("the log lacks the loss:\n%s", text)
		}
		f.Kill(3)
		publishSeq(f, 2)
		f.Expect("new", "message", `"seq":2`)
	})
}

// TestSurvivorsWaitForAll: a server that is merely down may have more than they do.
func TestSurvivorsWaitForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 5, 11, 12, 13)
		f.Start(4, disks[4])
		time.Sleep(time.Minute)
		if f.All()[4].Engine.MetaGroup().HasRemovals() {
			t.Fatal("it has continued without server 5")
		}
		f.Start(5, disks[5])
		f.AwaitMerge()
		time.Sleep(15 * time.Second)
		publishSeq(f, 2)
		f.AwaitReplicas("S", 2, "S1", "S2", "S3", "S4", "S5")
	})
}

// TestLostDisksReturnOneByOne: they rejoin, and keep what they had of the stream.
func TestLostDisksReturnOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		f.Start(3, disks[3])
		time.Sleep(20 * time.Second)
		restart := make(chan bool, 1)
		f.Options = func(o *jetstream.Options) { o.Restart = func() { restart <- true } }
		for _, old := range []consensus.Node{1, 2} {
			publishSeq(f, int(old)+1)
			f.Kill(old + 10)
			f.Start(old, disks[old])
			<-restart
			self := f.Restart(old)
			mustBeHealthy(f, self)
			kept := false
			streamtest.EachFile(t, f.All()[self].FS, "js/messages", func(name string, text []byte) {
				kept = kept || strings.Contains(name, ".replaced") && strings.Contains(string(text), "message 1")
			})
			if !kept {
				t.Errorf("server %d has not kept its old replica", old)
			}
		}
		publishSeq(f, 4)
		f.AwaitReplicas("S", 4, "S1", "S2", "S3")
	})
}

// TestLostDisksReturnTogether: they are a majority of the old stream, but do not serve it.
func TestLostDisksReturnTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		f.Start(3, disks[3])
		time.Sleep(20 * time.Second)
		publishSeq(f, 2)
		one, two := f.Kill(11), f.Kill(12)
		f.Start(1, disks[1])
		f.Start(2, disks[2])
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			for _, old := range []consensus.Node{1, 2} {
				if p := f.All()[old].Engine.Partition("A", "S"); p != nil && p.IsLeader() {
					t.Fatalf("server %d leads the old stream", old)
				}
			}
		}
		for self, s := range f.All() {
			if s.Engine.ClusterHealth(false) == nil {
				t.Errorf("server %d is healthy", self)
			}
		}
		f.Kill(1)
		f.Kill(2)
		f.Start(11, one)
		f.Start(12, two)
		publishSeq(f, 3)
	})
}
