package jetstream_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
)

// becomesHealthy checks a server's health as often as an impatient operator, and returns the last reason against it.
func (f *flock) becomesHealthy(self consensus.Node, within time.Duration) (healthy bool, reason string) {
	for until := time.Now().Add(within); time.Now().Before(until); time.Sleep(2 * time.Millisecond) {
		fault := f.all()[self].engine.ClusterHealth(false)
		if fault == nil {
			return true, reason
		}
		reason = fault.Error
	}
	return false, reason
}

// TestDisksAreReplacedInTurn: an operator replaces every disk, does what the health check says, and goes on as soon as
// it passes.
func TestDisksAreReplacedInTurn(t *testing.T) {
	for name, replicas := range map[string]int{"no stream": 0, "three replicas": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
				defer f.killAll()
				for self := range consensus.Node(3) {
					f.start(self+1, disk.NewMem())
				}
				if replicas > 0 {
					f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
					f.expect("s", "message", `"seq":1`)
				}
				time.Sleep(2 * time.Second)
				for old := consensus.Node(1); old <= 3; old++ {
					f.kill(old)
					f.start(old+10, disk.NewMem())
					healthy, reason := f.becomesHealthy(old+10, 4*time.Second)
					_, peer, found := strings.Cut(reason, "nats server cluster peer-remove ")
					if healthy || !found || replicas > 0 && !strings.Contains(reason, "'A > S'") {
						t.Fatalf("server %d with an empty disk is healthy: %t; %s", old, healthy, reason)
					}
					if answer := f.decider().system("SERVER.REMOVE", fmt.Sprintf(`{"peer_id":%q}`, peer)); !strings.Contains(answer, `"success":true`) {
						t.Fatal(answer)
					}
					if healthy, reason = f.becomesHealthy(old+10, 10*time.Second); !healthy {
						t.Fatalf("server %d after the old one was removed: %s", old, reason)
					}
				}
				f.until("$JS.API.STREAM.CREATE.T", `{"name":"T","num_replicas":3}`, `"did_create":true`)
				if replicas > 0 {
					f.becomes("S", 1, "S1", "S2", "S3")
				}
			})
		})
	}
}

// TestHealthBeforeTheRosterArrives: a server with an empty disk knows the meta leader long before it has the roster.
func TestHealthBeforeTheRosterArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		defer f.killAll()
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.kill(3)
		f.mu.Lock()
		f.drop = func(to consensus.Node, frame []byte) bool { // heartbeats are shorter than orders
			return to == 13 && frame[0] == consensus.FrameKind && len(frame) > 150
		}
		f.mu.Unlock()
		f.start(13, disk.NewMem())
		if healthy, reason := f.becomesHealthy(13, 5*time.Second); healthy || !strings.Contains(reason, "not current with the meta leader") {
			t.Errorf("healthy: %t; %s", healthy, reason)
		}
	})
}

// TestHealthAfterTheOnlyReplicaIsLost: once the operator has accepted the loss, the new server is healthy.
func TestHealthAfterTheOnlyReplicaIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		defer f.killAll()
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		_, old := f.expect("s", "message", `"seq":1`)
		time.Sleep(time.Second)
		f.kill(old)
		f.start(old+10, disk.NewMem())
		if healthy, reason := f.becomesHealthy(old+10, 4*time.Second); healthy || !strings.Contains(reason, "'A > S'") {
			t.Fatalf("healthy: %t; %s", healthy, reason)
		}
		f.decider().system("SERVER.REMOVE", fmt.Sprintf(`{"peer":"S%d"}`, old))
		if healthy, reason := f.becomesHealthy(old+10, 10*time.Second); !healthy {
			t.Error(reason)
		}
	})
}

// TestHealthAfterARestartDuringAReplacement: the new server still knows that its name had replicas, although the old
// member has been removed. Here they cannot be replaced, because the new server lacks the stream's tag.
func TestHealthAfterARestartDuringAReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		defer f.killAll()
		f.options = func(o *jetstream.Options) {
			if o.Members.Node < 10 {
				o.Members.Tags = []string{"ssd"}
			}
		}
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"placement":{"tags":["ssd"]}}`, `"did_create":true`)
		time.Sleep(2 * time.Second) // until all servers are in the roster
		f.kill(3)
		time.Sleep(5 * time.Second)
		if answer := f.decider().system("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		fs := disk.NewMem()
		for start := range 2 {
			f.start(13, fs)
			if healthy, reason := f.becomesHealthy(13, 5*time.Second); healthy || !strings.Contains(reason, "have not been replaced yet") {
				t.Fatalf("start %d: healthy: %t; %s", start+1, healthy, reason)
			}
			if err := f.all()[13].engine.SaveRoster(); err != nil { // so that the next start does not replay the removal
				t.Fatal(err)
			}
			fs = f.kill(13)
		}
	})
}
