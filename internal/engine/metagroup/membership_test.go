package metagroup_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// TestReplicasChange: a stream has one replica, then three, then one, while messages are published. In the end, all of
// them are there, and any server may be lost.
func TestReplicasChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		sent := 0
		publish := func() {
			t.Helper()
			for range 20 {
				answer, _ := f.Request("s", fmt.Sprint("message ", sent))
				if sent++; !strings.Contains(answer, fmt.Sprintf(`"seq":%d}`, sent)) {
					t.Fatalf("message %d: %s", sent, answer)
				}
			}
		}
		for _, replicas := range []int{3, 1, 3} {
			publish()
			f.Until("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","num_replicas":%d,"subjects":["s"]}`, replicas), fmt.Sprintf(`"num_replicas":%d`, replicas))
			publish()
			time.Sleep(5 * time.Second)
		}
		for range 3 {
			publish()
			list, leader := f.Messages()
			if len(list) != sent {
				t.Fatalf("server %d has %d messages of %d", leader, len(list), sent)
			}
			fs := f.Kill(leader)
			publish()
			f.Start(leader, fs)
			time.Sleep(5 * time.Second)
		}
		f.KillAll()
	})
}

// TestReplicaLearnsLater: a new replica receives nothing for a while, and nobody publishes in the meantime. Once it has
// everything, it still becomes a voter, so that the first server may be lost.
func TestReplicaLearnsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		_, first := f.Expect("s", "before", `"seq":1}`)
		late := first%3 + 1
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool { return to == late && frame[0] == consensus.FrameKind }
		f.Mu.Unlock()
		f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
		time.Sleep(time.Second)
		f.Mu.Lock()
		f.Drop = nil
		f.Mu.Unlock()
		time.Sleep(time.Minute)
		f.Kill(first)
		f.Until("s", "after", `"seq":2}`)
		f.KillAll()
	})
}

// TestServerComesLate: a server joins when the journals no longer contain the start of the meta group's log.
func TestServerComesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":1}`, `"did_create":true`)
		for n := range 3 { // the journals keep small amounts of data
			config := fmt.Sprintf(`{"name":"T%d","subjects":["t%d"],"metadata":{"text":%q}}`, n, n, strings.Repeat("x", 50_000))
			f.Until(fmt.Sprint("$JS.API.STREAM.CREATE.T", n), config, `"did_create":true`)
		}
		for range 300 { // much more than fits into the journals
			f.Until("s", strings.Repeat("x", 50_000), `"seq"`)
		}
		f.Start(4, disk.NewMem())
		f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"],"num_replicas":4}`, `"did_create":true`)
		time.Sleep(5 * time.Second)
		if self := f.All()[4].Engine.Self(); self.Streams == 0 || self.Meta != f.All()[1].Engine.Self().Meta {
			t.Errorf("the new server lacks its stream: %+v", self)
		}
		f.KillAll()
	})
}

// TestReplicaLeavesAServerThatIsDown: the stream is also deleted, and the journals no longer contain any trace of that
// when the server returns.
func TestReplicaLeavesAServerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 4}
		for self := range consensus.Node(4) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("s", "message", `"seq":1`)
		time.Sleep(time.Second)
		c := f.ClusterInfo("S")
		away := consensus.Node(c.Replicas[0].Name[1] - '0')
		fs := f.Kill(away)
		f.ExpectError("STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, away), `"success":true`)
		time.Sleep(10 * time.Second)
		f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"],"num_replicas":3,"max_msgs":1}`, `"did_create":true`)
		for n := range 3 { // the journals keep small amounts of data
			config := fmt.Sprintf(`{"name":"T%d","subjects":["t%d"],"metadata":{"text":%q}}`, n, n, strings.Repeat("x", 50_000))
			f.Until(fmt.Sprint("$JS.API.STREAM.CREATE.T", n), config, `"did_create":true`)
		}
		for range 300 {
			f.Until("t", strings.Repeat("x", 50_000), `"seq"`)
		}
		for self := range f.All() { // nor are they restored by a restart
			f.Start(self, f.Kill(self))
			time.Sleep(10 * time.Second)
		}
		f.Start(away, fs)
		time.Sleep(time.Minute)
		if n := f.All()[away].Engine.Self().Streams; n != 0 {
			t.Errorf("the server still has %d streams", n)
		}
		f.KillAll()
	})
}

// TestAlternates: a stream's info lists its mirrors, and a consumer's info lists only as many replicas as it requests.
func TestAlternates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("$JS.API.STREAM.INFO.S", "", `"cluster":{`)
		if answer, _ := f.Request("$JS.API.STREAM.INFO.S", ""); strings.Contains(answer, "alternates") {
			t.Error(answer)
		}
		f.Until("$JS.API.STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"num_replicas":3}`, `"did_create":true`)
		f.Until("$JS.API.STREAM.INFO.S", "", `"alternates":[{"name":"M","cluster":""},{"name":"S","cluster":""}]`)
		if answer, _ := f.Request("$JS.API.STREAM.INFO.M", ""); strings.Contains(answer, "alternates") {
			t.Error(answer)
		}
		f.Until("$JS.API.CONSUMER.DURABLE.CREATE.S.one", `{"stream_name":"S","config":{"durable_name":"one","num_replicas":1,"ack_policy":"explicit"}}`, `"name":"one"`)
		if answer, _ := f.Request("$JS.API.CONSUMER.INFO.S.one", ""); strings.Contains(answer, `"replicas":[`) {
			t.Error(answer)
		}
		f.KillAll()
	})
}

// TestServerLosesItsDisk restarts a server with the same name and an empty disk. Removing it by name removes the old
// one, whose replicas move to the new one.
func TestServerLosesItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("s", "message", `"seq":1`)
		time.Sleep(5 * time.Second)
		for self := consensus.Node(3); self < 43; self += 10 {
			f.Kill(self)
			f.Start(self+10, disk.NewMem())
			time.Sleep(5 * time.Second)
			if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
				t.Fatal(answer)
			}
			time.Sleep(5 * time.Second)
			if n := f.All()[self+10].Engine.Self().Streams; n != 1 {
				t.Errorf("server %d has %d streams", self+10, n)
			}
			f.AwaitReplicas("S", 1, "S1", "S2", "S3")
		}
		f.KillAll()
	})
}

// TestServerIsRemovedBeforeItIsReplaced: one of three servers is lost and removed, although no other server can take
// over its replicas. The next server to join gets them.
func TestServerIsRemovedBeforeItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("s", "message", `"seq":1`)
		time.Sleep(5 * time.Second)
		f.Kill(3)
		time.Sleep(5 * time.Second)
		if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		time.Sleep(time.Minute)
		f.Start(4, disk.NewMem())
		time.Sleep(10 * time.Second)
		f.AwaitReplicas("S", 1, "S1", "S2", "S4")
		f.KillAll()
	})
}

// TestRemovedServerIsUnhealthy: if a removed server returns with its old files, it reports that as the reason for not being
// healthy.
func TestRemovedServerIsUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		for self := range consensus.Node(4) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(5 * time.Second)
		fs := f.Kill(4)
		time.Sleep(5 * time.Second)
		if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", `{"peer":"S4"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		f.Start(4, fs)
		time.Sleep(5 * time.Second)
		for self, w := range f.All() {
			fault := w.Engine.ClusterHealth(false)
			if removed := fault != nil && strings.Contains(fault.Error, "was removed from the cluster"); removed != (self == 4) {
				t.Errorf("server %d: %+v", self, fault)
			}
		}
		f.KillAll()
	})
}

// TestTakenName: a server joins with a stream whose name already exists in the cluster. The stream is kept, and becomes
// available when the name is free.
func TestTakenName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		alone := streamtest.Start(t, fs)
		alone.API("STREAM.CREATE.S", `{"name":"S","subjects":["old"]}`, nil)
		alone.Call("old", "before")
		alone.Stop()

		f := &streamtest.Cluster{T: t, Discover: true}
		f.Start(2, disk.NewMem())
		f.Start(3, disk.NewMem())
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"did_create":true`)
		f.Start(1, fs)
		time.Sleep(10 * time.Second)
		for range 2 {
			if f.All()[1].Client.Wanted("old") {
				t.Error("the stream that the server brought is served")
			}
			f.Until("$JS.API.STREAM.INFO.S", "", `"subjects":["s"]`)
			f.Start(1, f.Kill(1)) // a restart does not change that
			time.Sleep(5 * time.Second)
		}
		f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		time.Sleep(2 * time.Minute)
		f.Until("$JS.API.STREAM.INFO.S", "", `"subjects":["old"]`)
		f.Until("old", "after", `"seq":2`)
		f.KillAll()
	})
}

// TestLeavingServer: a server in lame duck mode hands over its leaderships, and its replicas continue.
func TestLeavingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		_, leader := f.Request("s", "before")
		f.All()[leader].Engine.HandOver()
		asked := time.Now()
		if _, by := f.Request("s", "after"); by == leader || time.Since(asked) > 500*time.Millisecond {
			t.Errorf("server %d answers after %s; server %d leaves", by, time.Since(asked), leader)
		}
		time.Sleep(time.Minute)
		if _, by := f.Request("s", "later"); by == leader {
			t.Errorf("server %d leads again", by)
		}
		f.KillAll()
	})
}

// TestReplicatedInMemory: a replicated stream in memory survives when all servers are lost, one after another, and uses
// no more space in the journals than others.
func TestReplicatedInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":10,"storage":"memory"}`, `"did_create":true`)
		for n := range 300 { // more than fits into the journals
			f.Until("s", strings.Repeat("x", 50_000), fmt.Sprintf(`"seq":%d}`, n+1))
		}
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.All() {
			disks[self] = f.Kill(self)
		}
		for self, fs := range disks {
			f.Start(self, fs)
		}
		f.Until("$JS.API.STREAM.INFO.S", "", `"messages":10,`)
		f.Until("s", "after", `"seq":301}`)
		f.KillAll()
	})
}

// TestStreamInMemoryGetsReplicas: its messages and consumers still exist after its original server is lost. At first,
// that server cannot write files.
func TestStreamInMemoryGetsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"memory","allow_direct":true}`, `"did_create":true`)
		f.Until("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
		for n := range 50 {
			f.Expect("s", fmt.Sprint("message ", n+1, strings.Repeat("x", 50_000)), fmt.Sprintf(`"seq":%d}`, n+1))
		}
		time.Sleep(10 * time.Second) // until the servers know that all of them have this version
		_, first := f.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":7}`, `"success":true`)
		failed := 0
		f.All()[first].FS.Script(func(op disk.Op, name string) error {
			if op == disk.OpCreate && strings.HasSuffix(name, "copy") {
				failed++
				return syscall.ENOSPC
			}
			return nil
		})
		for _, w := range f.All() { // the stream has no leader yet that could respond
			w.Client.Request("$JS.API.STREAM.UPDATE.S", "nobody", nil, []byte(`{"name":"S","subjects":["s"],"storage":"memory","allow_direct":true,"num_replicas":3}`))
		}
		time.Sleep(5 * time.Second)
		f.Expect("s", "meanwhile", `"seq":51}`)
		f.Expect("$JS.API.DIRECT.GET.S", `{"seq":51}`, "meanwhile")
		if failed == 0 {
			t.Error("the server has written files")
		}
		f.All()[first].FS.Script(nil)
		time.Sleep(time.Minute)
		f.Expect("s", "later", `"seq":52}`)
		f.Kill(first)
		f.Until("$JS.API.STREAM.INFO.S", "", `"messages":51,`)
		f.Until("$JS.API.CONSUMER.INFO.S.c", "", `"num_pending":51,`)
		f.Until("s", "after", `"seq":53}`)
		f.KillAll()
	})
}

// TestOnlyOneGroupBootstraps: a server that has agreed to start a group with others does not start one with a third server,
// however long it hears nothing from them, even after a restart.
func TestOnlyOneGroupBootstraps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const invitation = 4
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 5}
		f.Drop = func(to consensus.Node, frame []byte) bool { return to == 3 && frame[0] == invitation }
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		group := func(self consensus.Node) uint64 { return uint64(f.All()[self].Engine.Self().Meta) }
		time.Sleep(10 * time.Second)
		if group(1) == 0 || group(1) != group(2) || group(3) != 0 {
			t.Fatalf("the servers belong to the groups %x, %x and %x", group(1), group(2), group(3))
		}
		one, two := f.Kill(1), f.Kill(2)
		f.Start(4, disk.NewMem())
		f.Start(5, disk.NewMem())
		for range 2 {
			time.Sleep(time.Minute)
			if group(3)+group(4)+group(5) != 0 {
				t.Fatalf("another group begins: %x, %x, %x", group(3), group(4), group(5))
			}
			f.Start(3, f.Kill(3))
		}
		f.Mu.Lock()
		f.Drop = nil
		f.Mu.Unlock()
		f.Start(1, one)
		f.Start(2, two)
		time.Sleep(10 * time.Second)
		for self := range f.All() {
			if group(self) != group(1) {
				t.Errorf("server %d belongs to group %x, the first one to %x", self, group(self), group(1))
			}
		}
		f.KillAll()
	})
}

// TestClusterIsLost: the servers of the other clusters still have a majority and can create streams, even if the lost
// cluster had a majority of the servers.
func TestClusterIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 5, Clusters: map[consensus.Node]string{1: "east", 2: "east", 3: "east", 4: "north", 5: "west"}}
		for self := range f.Clusters {
			f.Start(self, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		time.Sleep(10 * time.Second)
		for self := range consensus.Node(3) {
			f.Kill(self + 1)
		}
		time.Sleep(5 * time.Second)
		f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"]}`, `"did_create":true`)
		f.KillAll()
	})
}

// TestServersAreLostInTurn: when a server has been down for a while, another one gets its vote, so that one more may be
// lost. When the first one returns, it gets its vote back.
func TestServersAreLostInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 4}
		for self := range consensus.Node(4) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(10 * time.Second)
		disks := map[consensus.Node]*disk.Mem{}
		for n := range 8 {
			one, other := consensus.Node(1+n%4), consensus.Node(1+(n+1)%4)
			disks[one] = f.Kill(one)
			time.Sleep(2 * time.Minute)
			disks[other] = f.Kill(other)
			time.Sleep(5 * time.Second)
			name := fmt.Sprint("T", n)
			f.Until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q]}`, name, name), `"did_create":true`)
			f.Start(one, disks[one])
			f.Start(other, disks[other])
			time.Sleep(10 * time.Second)
		}
		f.KillAll()
	})
}

// TestEvacuatedServerGetsNoStreams: that lasts until it is restarted.
func TestEvacuatedServerGetsNoStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 4)
		if answer := f.MetaLeader().SystemRequest("SERVER.EVACUATE", `{"peer":"S4"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		time.Sleep(time.Second)
		f.ExpectError("STREAM.CREATE.S", `{"name":"S","num_replicas":4}`, "no suitable peers")
		f.Options = func(o *jetstream.Options) { o.ID = "second run" }
		f.Restart(4)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":4}`, `"did_create":true`)
	})
}

// TestRemovalNamesStreamsWithOneReplica: they are lost with their server.
func TestRemovalNamesStreamsWithOneReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startServers(t, 3)
		f.Create(`{"name":"ONE"}`)
		time.Sleep(time.Second)
		on := replicaServers(f, "ONE")[0]
		f.Kill(on)
		time.Sleep(3 * time.Second)
		for _, want := range []string{`no other server has them: A`, `"success":true`} {
			if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", fmt.Sprintf(`{"peer":"S%d"}`, on)); !strings.Contains(answer, want) {
				t.Errorf("%s, want %s", answer, want)
			}
		}
	})
}

// TestShrinkToOneServer: the others are removed while they run, and then stopped. Any server may be the last one.
func TestShrinkToOneServer(t *testing.T) {
	for last := consensus.Node(1); last <= 3; last++ {
		synctest.Test(t, func(t *testing.T) {
			f := startServers(t, 3)
			f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
			f.Expect("s", "message", `"seq":1`)
			f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"]}`, `"num_replicas":1`)
			for _, self := range []consensus.Node{1 + last%3, 1 + (last+1)%3} {
				time.Sleep(3 * time.Second)
				if answer := f.MetaLeader().SystemRequest("SERVER.REMOVE", fmt.Sprintf(`{"peer":"S%d"}`, self)); !strings.Contains(answer, `"success":true`) {
					t.Fatal(answer)
				}
				time.Sleep(5 * time.Second)
				f.Kill(self)
			}
			mustBeHealthy(f, f.Restart(last))
			f.Expect("s", "message", `"seq":2`)
			f.Create(`{"name":"T"}`)
		})
	}
}
