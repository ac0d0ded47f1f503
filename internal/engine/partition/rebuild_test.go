package partition_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestSegmentsThatCannotBeSynced: the disk is full, which only shows when segments are synced. As on NFS, the written
// data is lost. The stream continues, and a later power failure does not lose anything.
func TestSegmentsThatCannotBeSynced(t *testing.T) {
	fs, log := disk.NewMem(), &testkit.Log{}
	fs.Forget()
	w := streamtest.Start(t, fs, streamtest.LogTo(log))
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"interest"}`, nil)
	w.API("STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_msgs":10}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	var full atomic.Bool
	fs.Script(func(op disk.Op, name string) error {
		if full.Load() && op == disk.OpSync && strings.HasSuffix(name, ".seg") {
			return syscall.ENOSPC
		}
		return nil
	})
	body, n := strings.Repeat("x", 10_000), 0
	publish := func() {
		t.Helper()
		n++
		if answer := w.Call(fmt.Sprint("s.", n), fmt.Sprint(n, body)); strings.Contains(answer, "error") {
			t.Fatal(answer)
		}
		if answer := w.Call("t", body); strings.Contains(answer, "error") { // so that S needs the journal's oldest file
			t.Fatal(answer)
		}
	}
	read := func(want int) {
		t.Helper()
		reply, answer, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n")
		if answer != fmt.Sprint(want, body) {
			t.Fatalf("message %d is %.30q", want, answer)
		}
		w.Call(reply, "+ACK")
	}
	for range 20 {
		publish()
	}
	read(1)
	full.Store(true)
	for log.Count(`Stream "S" has replayed the journal`, "no space left") == 0 {
		if publish(); n > 2000 {
			t.Fatalf("no checkpoint has failed: %q", log.Lines())
		}
	}
	read(2)
	publish()
	full.Store(false)
	for range 50 {
		publish()
	}
	for range 3 {
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.S", "", &info); int(info.State.Msgs) != n-2 || int(info.State.LastSeq) != n {
			t.Fatalf("%d messages up to %d; %d were published and 2 acknowledged", info.State.Msgs, info.State.LastSeq, n)
		}
		w.Stop()
		fs = fs.Restart(uint64(n))
		w = streamtest.Start(t, fs, streamtest.LogTo(log))
	}
	for want := 3; want <= n; want++ {
		read(want)
	}
	if log.Count("is stopped") > 0 {
		t.Errorf("log: %q", log.Lines())
	}
	w.Stop()
}

// TestReplicatedSegmentsThatCannotBeSynced: the commands that are replayed are entries of a Raft group, among them the
// empty one of an election and a change of members.
func TestReplicatedSegmentsThatCannotBeSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Options = streamtest.LogTo(log) })
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		_, leader := f.Expect("s", "first", `"seq":1`)
		f.Expect("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"config"`)
		f.AwaitReplicas("S", 1, "S1", "S2", "S3")
		f.Expect("s", "second", `"seq":2`)
		fs := f.All()[leader].FS
		fs.Forget()
		fs.Script(func(op disk.Op, name string) error {
			if op == disk.OpSync && strings.HasSuffix(name, ".seg") {
				return syscall.ENOSPC
			}
			return nil
		})
		time.Sleep(90 * time.Second) // until a checkpoint is due
		if log.Count(`Stream "S" has replayed the journal`) == 0 || log.Count("is offline") > 0 {
			t.Fatalf("log: %q", log.Lines())
		}
		fs.Script(nil)
		f.Expect("s", "third", `"seq":3`)
		time.Sleep(2 * time.Minute)
		f.Start(leader, f.Kill(leader))
		makeLeader(f, leader)
		if list, _ := f.Messages(); strings.Join(list, " ") != "first second third" {
			t.Errorf("the stream has %q", list)
		}
	})
}
