package jetstream_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/sysapi"
)

// until repeats a request until the response contains a text.
func (f *flock) until(subject, body, want string) {
	f.t.Helper()
	answer := ""
	for range 100 {
		if answer, _ = f.request(subject, body); strings.Contains(answer, want) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.t.Fatalf("%s never has %s: %s", subject, want, answer)
}

// TestReplicasChange: a stream has one replica, then three, then one, while messages are published. In the end, all of
// them are there, and any server may be lost.
func TestReplicasChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		sent := 0
		publish := func() {
			t.Helper()
			for range 20 {
				answer, _ := f.request("s", fmt.Sprint("message ", sent))
				if sent++; !strings.Contains(answer, fmt.Sprintf(`"seq":%d}`, sent)) {
					t.Fatalf("message %d: %s", sent, answer)
				}
			}
		}
		for _, replicas := range []int{3, 1, 3} {
			publish()
			f.until("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","num_replicas":%d,"subjects":["s"]}`, replicas), fmt.Sprintf(`"num_replicas":%d`, replicas))
			publish()
			time.Sleep(5 * time.Second)
		}
		for range 3 {
			publish()
			list, leader := f.read()
			if len(list) != sent {
				t.Fatalf("server %d has %d messages of %d", leader, len(list), sent)
			}
			fs := f.kill(leader)
			publish()
			f.start(leader, fs)
			time.Sleep(5 * time.Second)
		}
		f.killAll()
	})
}

// TestReplicaLearnsLater: a new replica receives nothing for a while, and nobody publishes in the meantime. Once it has
// everything, it still becomes a voter, so that the first server may be lost.
func TestReplicaLearnsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		_, first := f.expect("s", "before", `"seq":1}`)
		late := first%3 + 1
		f.mu.Lock()
		f.drop = func(to consensus.Node, frame []byte) bool { return to == late && frame[0] == consensus.FrameKind }
		f.mu.Unlock()
		f.until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
		time.Sleep(time.Second)
		f.mu.Lock()
		f.drop = nil
		f.mu.Unlock()
		time.Sleep(time.Minute)
		f.kill(first)
		f.until("s", "after", `"seq":2}`)
		f.killAll()
	})
}

// TestServerComesLate: a server joins when the journals no longer contain how the list of streams was created.
func TestServerComesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":1}`, `"did_create":true`)
		for n := range 3 { // the journals keep small amounts of data
			config := fmt.Sprintf(`{"name":"T%d","subjects":["t%d"],"metadata":{"text":%q}}`, n, n, strings.Repeat("x", 50_000))
			f.until(fmt.Sprint("$JS.API.STREAM.CREATE.T", n), config, `"did_create":true`)
		}
		for range 300 { // much more than fits into the journals
			f.until("s", strings.Repeat("x", 50_000), `"seq"`)
		}
		f.start(4, disk.NewMem())
		f.until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"],"num_replicas":4}`, `"did_create":true`)
		time.Sleep(5 * time.Second)
		if self := f.all()[4].engine.Self(); self.Streams == 0 || self.Meta != f.all()[1].engine.Self().Meta {
			t.Errorf("the new server lacks its stream: %+v", self)
		}
		f.killAll()
	})
}

// TestReplicaLeavesAServerThatIsDown: the stream is also deleted, and the journals no longer contain any trace of that
// when the server returns.
func TestReplicaLeavesAServerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 4}
		for self := range consensus.Node(4) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.until("s", "message", `"seq":1`)
		time.Sleep(time.Second)
		c := f.cluster("S")
		away := consensus.Node(c.Replicas[0].Name[1] - '0')
		fs := f.kill(away)
		f.refuses("STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, away), `"success":true`)
		time.Sleep(10 * time.Second)
		f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		f.until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"],"num_replicas":3,"max_msgs":1}`, `"did_create":true`)
		for n := range 3 { // the journals keep small amounts of data
			config := fmt.Sprintf(`{"name":"T%d","subjects":["t%d"],"metadata":{"text":%q}}`, n, n, strings.Repeat("x", 50_000))
			f.until(fmt.Sprint("$JS.API.STREAM.CREATE.T", n), config, `"did_create":true`)
		}
		for range 300 {
			f.until("t", strings.Repeat("x", 50_000), `"seq"`)
		}
		for self := range f.all() { // nor are they restored by a restart
			f.start(self, f.kill(self))
			time.Sleep(10 * time.Second)
		}
		f.start(away, fs)
		time.Sleep(time.Minute)
		if n := f.all()[away].engine.Self().Streams; n != 0 {
			t.Errorf("the server still has %d streams", n)
		}
		f.killAll()
	})
}

// TestAlternates: a stream's info lists its mirrors, and a consumer's info lists only as many replicas as it requests.
func TestAlternates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.until("$JS.API.STREAM.INFO.S", "", `"cluster":{`)
		if answer, _ := f.request("$JS.API.STREAM.INFO.S", ""); strings.Contains(answer, "alternates") {
			t.Error(answer)
		}
		f.until("$JS.API.STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"},"num_replicas":3}`, `"did_create":true`)
		f.until("$JS.API.STREAM.INFO.M", "", `"alternates":[{"name":"M","cluster":""},{"name":"S","cluster":""}]`)
		f.until("$JS.API.CONSUMER.DURABLE.CREATE.S.one", `{"stream_name":"S","config":{"durable_name":"one","num_replicas":1,"ack_policy":"explicit"}}`, `"name":"one"`)
		if answer, _ := f.request("$JS.API.CONSUMER.INFO.S.one", ""); strings.Contains(answer, `"replicas":[`) {
			t.Error(answer)
		}
		f.killAll()
	})
}

// TestServerLosesItsDisk restarts a server with the same name and an empty disk. Removing it by name removes the old
// one, whose replicas move to the new one.
func TestServerLosesItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.until("s", "message", `"seq":1`)
		time.Sleep(5 * time.Second)
		for self := consensus.Node(3); self < 43; self += 10 {
			f.kill(self)
			f.start(self+10, disk.NewMem())
			time.Sleep(5 * time.Second)
			if answer := f.decider().system("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
				t.Fatal(answer)
			}
			time.Sleep(5 * time.Second)
			if n := f.all()[self+10].engine.Self().Streams; n != 1 {
				t.Errorf("server %d has %d streams", self+10, n)
			}
			f.becomes("S", 1, "S1", "S2", "S3")
		}
		f.killAll()
	})
}

// TestServerIsRemovedBeforeItIsReplaced: one of three servers is lost and removed, although no other server can take
// over its replicas. The next server to join gets them.
func TestServerIsRemovedBeforeItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.until("s", "message", `"seq":1`)
		time.Sleep(5 * time.Second)
		f.kill(3)
		time.Sleep(5 * time.Second)
		if answer := f.decider().system("SERVER.REMOVE", `{"peer":"S3"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		time.Sleep(time.Minute)
		f.start(4, disk.NewMem())
		time.Sleep(10 * time.Second)
		f.becomes("S", 1, "S1", "S2", "S4")
		f.killAll()
	})
}

// TestRemovedServerSaysSo: if a removed server returns with its old files, it reports that as the reason for not being
// healthy.
func TestRemovedServerSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		for self := range consensus.Node(4) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(5 * time.Second)
		fs := f.kill(4)
		time.Sleep(5 * time.Second)
		if answer := f.decider().system("SERVER.REMOVE", `{"peer":"S4"}`); !strings.Contains(answer, `"success":true`) {
			t.Fatal(answer)
		}
		f.start(4, fs)
		time.Sleep(5 * time.Second)
		for self, w := range f.all() {
			fault := w.engine.ClusterHealth(false)
			if removed := fault != nil && strings.Contains(fault.Error, "was removed from the cluster"); removed != (self == 4) {
				t.Errorf("server %d: %+v", self, fault)
			}
		}
		f.killAll()
	})
}

// decider returns only the server that manages the list of streams, so that it gets each call once.
func (f *flock) decider() *flock {
	f.t.Helper()
	for self, w := range f.all() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := w.engine.Enable(acc, nil); err != nil {
			f.t.Fatal(err)
		}
		g := w.engine.Raftz("SYS", "")["SYS"]["_meta_"]
		if err := w.engine.Enable(account.New("SYS"), &everything); err != nil { // as system expects it
			f.t.Fatal(err)
		}
		if g != nil && g.State == sysapi.RaftLeader {
			return &flock{t: f.t, servers: map[consensus.Node]*world{self: w}}
		}
	}
	f.t.Fatal("no server decides about streams")
	return nil
}

// TestTakenName: a server joins with a stream whose name already exists in the cluster. The stream is kept, and becomes
// available when the name is free.
func TestTakenName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		alone := start(t, fs)
		alone.api("STREAM.CREATE.S", `{"name":"S","subjects":["old"]}`, nil)
		alone.call("old", "before")
		alone.stop()

		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		f.start(2, disk.NewMem())
		f.start(3, disk.NewMem())
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"did_create":true`)
		f.start(1, fs)
		time.Sleep(10 * time.Second)
		for range 2 {
			if f.all()[1].client.Wanted("old") {
				t.Error("the stream that the server brought is served")
			}
			f.until("$JS.API.STREAM.INFO.S", "", `"subjects":["s"]`)
			f.start(1, f.kill(1)) // a restart does not change that
			time.Sleep(5 * time.Second)
		}
		f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		time.Sleep(2 * time.Minute)
		f.until("$JS.API.STREAM.INFO.S", "", `"subjects":["old"]`)
		f.until("old", "after", `"seq":2`)
		f.killAll()
	})
}

// TestLeavingServer: a server in lame duck mode hands over its leaderships, and its replicas continue.
func TestLeavingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		_, leader := f.request("s", "before")
		f.all()[leader].engine.HandOver()
		asked := time.Now()
		if _, by := f.request("s", "after"); by == leader || time.Since(asked) > 500*time.Millisecond {
			t.Errorf("server %d answers after %s; server %d leaves", by, time.Since(asked), leader)
		}
		time.Sleep(time.Minute)
		if _, by := f.request("s", "later"); by == leader {
			t.Errorf("server %d leads again", by)
		}
		f.killAll()
	})
}

// TestReplicatedInMemory: a replicated stream in memory survives when all servers are lost, one after another, and uses
// no more space in the journals than others.
func TestReplicatedInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":10,"storage":"memory"}`, `"did_create":true`)
		for n := range 300 { // more than fits into the journals
			f.until("s", strings.Repeat("x", 50_000), fmt.Sprintf(`"seq":%d}`, n+1))
		}
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.all() {
			disks[self] = f.kill(self)
		}
		for self, fs := range disks {
			f.start(self, fs)
		}
		f.until("$JS.API.STREAM.INFO.S", "", `"messages":10,`)
		f.until("s", "after", `"seq":301}`)
		f.killAll()
	})
}

// TestStreamInMemoryGetsReplicas: its messages and consumers still exist after its original server is lost. At first,
// that server cannot write files.
func TestStreamInMemoryGetsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"memory","allow_direct":true}`, `"did_create":true`)
		f.until("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
		for n := range 50 {
			f.expect("s", fmt.Sprint("message ", n+1, strings.Repeat("x", 50_000)), fmt.Sprintf(`"seq":%d}`, n+1))
		}
		time.Sleep(10 * time.Second) // until the servers know that all of them have this version
		_, first := f.expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":7}`, `"success":true`)
		failed := 0
		f.all()[first].fs.Script(func(op disk.Op, name string) error {
			if op == disk.OpCreate && strings.HasSuffix(name, "copy") {
				failed++
				return syscall.ENOSPC
			}
			return nil
		})
		for _, w := range f.all() { // the stream has no leader yet that could respond
			w.client.Request("$JS.API.STREAM.UPDATE.S", "nobody", nil, []byte(`{"name":"S","subjects":["s"],"storage":"memory","allow_direct":true,"num_replicas":3}`))
		}
		time.Sleep(5 * time.Second)
		f.expect("s", "meanwhile", `"seq":51}`)
		f.expect("$JS.API.DIRECT.GET.S", `{"seq":51}`, "meanwhile")
		if failed == 0 {
			t.Error("the server has written files")
		}
		f.all()[first].fs.Script(nil)
		time.Sleep(time.Minute)
		f.expect("s", "later", `"seq":52}`)
		f.kill(first)
		f.until("$JS.API.STREAM.INFO.S", "", `"messages":51,`)
		f.until("$JS.API.CONSUMER.INFO.S.c", "", `"num_pending":51,`)
		f.until("s", "after", `"seq":53}`)
		f.killAll()
	})
}

// TestOneGroupBegins: a server that has agreed to start a group with others does not start one with a third server,
// however long it hears nothing from them, even after a restart.
func TestOneGroupBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const invitation = 4
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 5}
		f.drop = func(to consensus.Node, frame []byte) bool { return to == 3 && frame[0] == invitation }
		for self := range consensus.Node(3) {
			f.start(self+1, disk.NewMem())
		}
		group := func(self consensus.Node) uint64 { return uint64(f.all()[self].engine.Self().Meta) }
		time.Sleep(10 * time.Second)
		if group(1) == 0 || group(1) != group(2) || group(3) != 0 {
			t.Fatalf("the servers belong to the groups %x, %x and %x", group(1), group(2), group(3))
		}
		one, two := f.kill(1), f.kill(2)
		f.start(4, disk.NewMem())
		f.start(5, disk.NewMem())
		for range 2 {
			time.Sleep(time.Minute)
			if group(3)+group(4)+group(5) != 0 {
				t.Fatalf("another group begins: %x, %x, %x", group(3), group(4), group(5))
			}
			f.start(3, f.kill(3))
		}
		f.mu.Lock()
		f.drop = nil
		f.mu.Unlock()
		f.start(1, one)
		f.start(2, two)
		time.Sleep(10 * time.Second)
		for self := range f.all() {
			if group(self) != group(1) {
				t.Errorf("server %d belongs to group %x, the first one to %x", self, group(self), group(1))
			}
		}
		f.killAll()
	})
}

// TestClusterIsLost: the servers of the other clusters still have a majority and can create streams, even if the lost
// cluster had most of the servers.
func TestClusterIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 5, clusters: map[consensus.Node]string{1: "east", 2: "east", 3: "east", 4: "north", 5: "west"}}
		for self := range f.clusters {
			f.start(self, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		time.Sleep(10 * time.Second)
		for self := range consensus.Node(3) {
			f.kill(self + 1)
		}
		time.Sleep(5 * time.Second)
		f.until("$JS.API.STREAM.CREATE.T", `{"name":"T","subjects":["t"]}`, `"did_create":true`)
		f.killAll()
	})
}

// TestServersAreLostInTurn: when a server has been down for a while, another one gets its vote, so that one more may be
// lost. When the first one returns, it gets its vote back.
func TestServersAreLostInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 4}
		for self := range consensus.Node(4) {
			f.start(self+1, disk.NewMem())
		}
		f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		time.Sleep(10 * time.Second)
		disks := map[consensus.Node]*disk.Mem{}
		for n := range 8 {
			one, other := consensus.Node(1+n%4), consensus.Node(1+(n+1)%4)
			disks[one] = f.kill(one)
			time.Sleep(2 * time.Minute)
			disks[other] = f.kill(other)
			time.Sleep(5 * time.Second)
			name := fmt.Sprint("T", n)
			f.until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q]}`, name, name), `"did_create":true`)
			f.start(one, disks[one])
			f.start(other, disks[other])
			time.Sleep(10 * time.Second)
		}
		f.killAll()
	})
}
