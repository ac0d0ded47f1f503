package partition_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// damage changes a byte in the middle of each file of the given kind.
func damage(t *testing.T, fs *disk.Mem, kind string) (files int) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		list, _ := fs.List(filepath.Join("js/messages", dir.Name))
		for _, entry := range list {
			if !strings.HasSuffix(entry.Name, kind) {
				continue
			}
			f, err := fs.Open(filepath.Join("js/messages", dir.Name, entry.Name))
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1)
			_, _ = f.ReadAt(b, entry.Size/2)
			b[0]++
			if _, err := f.WriteAt(b, entry.Size/2); err != nil {
				t.Fatal(err)
			}
			f.Close()
			files++
		}
	}
	return files
}

// TestDamagedReplicaIsRepaired: a server with damaged files gets the stream from the others automatically.
func TestDamagedReplicaIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 20 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		for self := range consensus.Node(3) {
			self++
			fs := f.Kill(self).Restart(1)
			if damage(t, fs, ".state") == 0 {
				t.Fatal("there is no file to damage")
			}
			f.Start(self, fs)
			f.Expect("s", "meanwhile", `"seq"`)
			want := describeStream(f)
			time.Sleep(time.Minute)
			if f.Snapshots.Load() != int64(self) {
				t.Fatal("the damage was not noticed")
			}
			if fault := f.All()[self].Engine.Health("A", "S", ""); fault != nil {
				t.Fatalf("server %d: %s", self, fault.Error)
			}
			makeLeader(f, self)
			if got := describeStream(f); got != want {
				t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", self, got, want)
			}
			time.Sleep(2 * time.Minute)
		}
		f.KillAll()
	})
}

// TestDamagedReplicaIsNotHealthy: the next server must not be restarted before a damaged replica has been repaired,
// which takes only seconds.
func TestDamagedReplicaIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("s", "message", `"seq"`)
		time.Sleep(2 * time.Minute) // until there are checkpoints
		makeLeader(f, 1)
		fs := f.Kill(2).Restart(1)
		if damage(t, fs, ".state") == 0 {
			t.Fatal("there is no file to damage")
		}
		f.Start(2, fs)
		engine, began := f.All()[2].Engine, time.Now()
		for time.Since(began) < 5*time.Second {
			if engine.Health("A", "S", "") != nil && engine.ClusterHealth(false) == nil && engine.Health("A", "S", "") != nil {
				t.Fatal("the server is healthy with a damaged replica")
			}
			time.Sleep(50 * time.Millisecond)
		}
		if f.Snapshots.Load() != 1 {
			t.Error("the damage was not noticed")
		}
		if fault := engine.ClusterHealth(false); fault != nil {
			t.Errorf("after five seconds: %s", fault.Error)
		}
		f.KillAll()
	})
}

// TestDamagedMessageIsRepaired: the leader finds a damaged message when a client requests it.
func TestDamagedMessageIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 20 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		want := describeStream(f)
		fs := f.Kill(2).Restart(1)
		if damage(t, fs, ".seg") == 0 {
			t.Fatal("there is no file to damage")
		}
		f.Start(2, fs)
		time.Sleep(time.Minute)
		makeLeader(f, 2)
		for seq := range 20 { // some of them cannot be read
			f.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
		}
		time.Sleep(time.Minute)
		if fault := f.All()[2].Engine.Health("A", "S", ""); fault != nil {
			t.Fatalf("server 2: %s", fault.Error)
		}
		makeLeader(f, 2)
		if got := describeStream(f); got != want {
			t.Errorf("server 2 has\n%.2000s\nwant\n%.2000s", got, want)
		}
		f.KillAll()
	})
}
