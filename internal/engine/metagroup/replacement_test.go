package metagroup_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// TestDisksAreReplacedInTurn: an operator replaces every disk, and goes on as soon as the health check passes.
func TestDisksAreReplacedInTurn(t *testing.T) {
	for name, replicas := range map[string]int{"no stream": 0, "three replicas": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &streamtest.Cluster{T: t, Discover: true}
				defer f.KillAll()
				for self := range consensus.Node(3) {
					f.Start(self+1, disk.NewMem())
				}
				if replicas > 0 {
					f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
					f.Expect("s", "message", `"seq":1`)
				}
				for self := range f.All() {
					mustBeHealthy(f, self)
				}
				for old := consensus.Node(1); old <= 3; old++ {
					f.Kill(old)
					f.Start(old+10, disk.NewMem())
					if healthy, reason := awaitHealthy(f, old+10, 2*time.Second); healthy || replicas > 0 && !strings.Contains(reason, "'A > S'") {
						t.Fatalf("server %d with an empty disk is healthy at once: %t; %s", old, healthy, reason)
					}
					if healthy, reason := awaitHealthy(f, old+10, 10*time.Second); !healthy {
						t.Fatalf("server %d with an empty disk: %s", old, reason)
					}
				}
				f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T","num_replicas":3}`, `"did_create":true`)
				if replicas > 0 {
					f.AwaitReplicas("S", 1, "S1", "S2", "S3")
				}
			})
		})
	}
}

// TestHealthBeforeTheMetadataArrives: a server with an empty disk knows the meta leader long before it has the metadata.
func TestHealthBeforeTheMetadataArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		defer f.KillAll()
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Kill(3)
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool { // heartbeats are shorter than commands
			return to == 13 && frame[0] == consensus.FrameKind && len(frame) > 150
		}
		f.Mu.Unlock()
		f.Start(13, disk.NewMem())
		if healthy, reason := awaitHealthy(f, 13, 5*time.Second); healthy || !strings.Contains(reason, "not current with the meta leader") {
			t.Errorf("healthy: %t; %s", healthy, reason)
		}
	})
}

// TestHealthAfterARestartDuringAReplacement: the new server still knows that its name had replicas, although the old
// member has been removed. Here they cannot be replaced, because the new server lacks the stream's tag.
func TestHealthAfterARestartDuringAReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		defer f.KillAll()
		f.Options = func(o *jetstream.Options) {
			if o.Members.Node < 10 {
				o.Members.Tags = []string{"ssd"}
			}
		}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"placement":{"tags":["ssd"]}}`, `"did_create":true`)
		time.Sleep(2 * time.Second) // until all servers are in the metadata
		f.Kill(3)
		time.Sleep(5 * time.Second)
		if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		fs := disk.NewMem()
		for start := range 2 {
			f.Start(13, fs)
			if healthy, reason := awaitHealthy(f, 13, 5*time.Second); healthy || !strings.Contains(reason, "have not been replaced yet") {
				t.Fatalf("start %d: healthy: %t; %s", start+1, healthy, reason)
			}
			if err := f.All()[13].Engine.MetaGroup().Save(); err != nil { // so that the next start does not replay the removal
				t.Fatal(err)
			}
			fs = f.Kill(13)
		}
	})
}

// awaitHealthy polls the health of a server, and returns the last reason why it was unhealthy.
func awaitHealthy(f *streamtest.Cluster, self consensus.Node, within time.Duration) (healthy bool, reason string) {
	for until := time.Now().Add(within); time.Now().Before(until); time.Sleep(2 * time.Millisecond) {
		fault := f.All()[self].Engine.ClusterHealth(false)
		if fault == nil {
			return true, reason
		}
		reason = fault.Error
	}
	return false, reason
}

// TestHealthyMeansReady: a new cluster supports everything as soon as a server is healthy.
func TestHealthyMeansReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		defer f.KillAll()
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		mustBeHealthy(f, 1)
		if !f.All()[1].Engine.MetaGroup().Upgraded() {
			t.Error("the server would refuse atomic batches")
		}
	})
}

// TestHealthAfterARemoval: a stream with three replicas has two left, so neither of them may be stopped.
func TestHealthAfterARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Create(`{"name":"S","num_replicas":3}`)
		f.Kill(3)
		time.Sleep(3 * time.Second)
		f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S3"}`)
		time.Sleep(3 * time.Second)
		if healthy, reason := awaitHealthy(f, 1, time.Second); healthy || !strings.Contains(reason, "'A > S'") {
			t.Errorf("healthy: %t; %s", healthy, reason)
		}
		f.Start(4, disk.NewMem())
		mustBeHealthy(f, 1)
	})
}

// TestReplacementUnderAnotherName: nobody can tell that it is one, so it is not healthy until the old server is removed.
func TestReplacementUnderAnotherName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Discover = true })
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(2 * time.Second)
		f.Kill(3)
		f.Start(4, disk.NewMem())
		if healthy, reason := awaitHealthy(f, 4, 10*time.Second); healthy || !strings.Contains(reason, "peer-remove") {
			t.Fatalf("healthy: %t; %s", healthy, reason)
		}
		expectSystem(f.MetaLeader(), "SERVER.REMOVE", `{"peer":"S3"}`, `"success":true`)
		mustBeHealthy(f, 4)
		f.AwaitReplicas("S", 0, "S1", "S2", "S4")
	})
}

// TestEmptySeedServer: its routes name only itself, so it begins a group of its own before the others have connected.
func TestEmptySeedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Discover = true })
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(2 * time.Second)
		f.Kill(1)
		f.Mu.Lock()
		f.Configured, f.Island = 1, map[consensus.Node]int{11: 1}
		f.Mu.Unlock()
		f.Start(11, disk.NewMem())
		if healthy, _ := awaitHealthy(f, 11, 2*time.Second); healthy {
			t.Fatal("it is healthy before the others have connected")
		}
		f.JoinIslands()
		if healthy, reason := awaitHealthy(f, 11, 30*time.Second); !healthy || f.All()[11].Engine.Partition("A", "S") == nil {
			t.Fatalf("healthy: %t, but it should be once it has the stream; %s", healthy, reason)
		}
	})
}
