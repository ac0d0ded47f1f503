package partition_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestBatchesSurviveACrashWhole cuts the power at any write or sync while batches and other messages are published.
func TestBatchesSurviveACrashWhole(t *testing.T) {
	for seed := range short.Count(uint64(20)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 8))
			w := streamtest.Start(t, disk.NewMem())
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_atomic":true}`, nil)
			acked, batches := map[string]int{}, 0
			for range 4 {
				w.FS.CrashAt(w.FS.Changes() + 1 + r.IntN(40))
				for {
					batches++
					id, n := fmt.Sprint("b", batches), 1+r.IntN(8)
					if r.IntN(3) == 0 {
						w.Ask("s", "single 1/1")
					}
					if !strings.Contains(publishBatch(w, "s", id, n), `"count"`) {
						break
					}
					acked[id] = n
				}
				w = crashAndRestart(w, r)
				checkBatches(w, acked)
			}
			w.Stop()
		})
	}
}

// checkBatches reads the stream: it must contain all acknowledged batches, and only complete ones.
func checkBatches(w *streamtest.Server, acked map[string]int) {
	w.T.Helper()
	found, list := map[string]int{}, w.AwaitMessages("S", w.StreamInfo("S").State.Msgs)
	for i := 0; i < len(list); {
		var id string
		var seq, k, n int
		if _, err := fmt.Sscanf(list[i], "%d s %s %d/%d", &seq, &id, &k, &n); err != nil || k != 1 || i+n > len(list) {
			w.T.Fatalf("%q begins no whole batch: %v", list[i], list)
		}
		for k := range n {
			if want := fmt.Sprintf("%d s %s %d/%d", i+k+1, id, k+1, n); !strings.HasPrefix(list[i+k], want) {
				w.T.Fatalf("%q instead of %q: %v", list[i+k], want, list)
			}
		}
		found[id] = n
		i += n
	}
	for id, n := range acked {
		if found[id] != n {
			w.T.Fatalf("batch %s was acknowledged and is missing", id)
		}
	}
}

// TestBatchOnThreeServers: a committed batch is on all servers. If the leader fails during a batch, it is on none.
func TestBatchOnThreeServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		time.Sleep(5 * time.Second) // until all servers know the versions of the others
		f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"],"allow_atomic":true}`)
		_, leader := f.Request("s", "first")
		w := f.All()[leader]
		if answer := publishBatch(w, "s", "whole", 3); !strings.Contains(answer, `"batch":"whole","count":3`) {
			t.Fatal(answer)
		}
		if answer := <-publishAtomic(w, "s", "half", 1, false, "half 1/2"); answer != "" {
			t.Fatal(answer)
		}
		f.Start(leader, f.Kill(leader))
		_, next := f.Request("s", "last")
		if answer := <-publishAtomic(f.All()[next], "s", "half", 2, true, "half 2/2"); !strings.Contains(answer, `"err_code":10176`) {
			t.Errorf("after a change of the leader: %s", answer)
		}
		for range 3 {
			list, leader := f.Messages()
			if all := strings.Join(list, ", "); !strings.Contains(all, "whole 1/3, whole 2/3, whole 3/3, last") || strings.Contains(all, "half") {
				t.Errorf("server %d has %s", leader, all)
			}
			f.Start(leader, f.Kill(leader))
		}
		f.KillAll()
	})
}

// TestBatchesAwaitAnUpgrade: the third server may still have a version without support for batches.
func TestBatchesAwaitAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t}
		f.Start(1, disk.NewMem())
		f.Start(2, disk.NewMem())
		f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":2,"subjects":["s"],"allow_atomic":true}`)
		publish := func(want string) {
			t.Helper()
			_, leader := f.Request("s", "first")
			if answer := publishBatch(f.All()[leader], "s", "b", 2); !strings.Contains(answer, want) {
				t.Error(answer)
			}
		}
		time.Sleep(time.Minute)
		publish(`"err_code":10174`)
		f.Start(3, disk.NewMem())
		time.Sleep(5 * time.Second)
		publish(`"count":2`)
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.All() {
			disks[self] = f.Kill(self)
		}
		for self, fs := range disks {
			f.Start(self, fs)
		}
		publish(`"count":2`)
		f.KillAll()
	})
}

// TestAbandonedBatches: if a client does not continue a batch, the server abandons it after a while and releases its
// memory.
func TestAbandonedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.Limits.Batching = jetstream.Batching{Total: 3} })
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_atomic":true}`, nil)
		w.API("STREAM.CREATE.M", `{"name":"M","subjects":["m"],"allow_atomic":true,"storage":"memory"}`, nil)
		var told []string
		w.Client.Subscribe(jsapi.SubjectBatchAbandoned+"*", "", func(m *local.Msg) {
			var e jsapi.BatchAbandoned
			if err := json.Unmarshal(m.Payload, &e); err != nil {
				t.Error(err)
			}
			told = append(told, e.Stream+" "+e.BatchID+" "+e.Reason)
		})
		for _, subject := range [...]string{"s", "m", "s"} {
			if answer := <-publishAtomic(w, subject, fmt.Sprint("b", w.LastID.Load()), 1, false, "x"); answer != "" {
				t.Fatal(answer)
			}
			time.Sleep(time.Second)
		}
		if answer := publishBatch(w, "m", "more", 1); !strings.Contains(answer, `"err_code":10210`) {
			t.Errorf("with three open batches: %s", answer)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(told) != 3 || !slices.IsSorted([]string{told[0][2:], told[1][2:], told[2][2:]}) || !strings.HasSuffix(told[2], " timeout") {
			t.Errorf("advisories %q", told)
		}
		if answer := publishBatch(w, "m", "more", 1); !strings.Contains(answer, `"count":1`) {
			t.Errorf("after that: %s", answer)
		}
		w.Stop()
	})
}

// publishAtomic publishes message n of an atomic batch, which last commits. The response is sent to the channel.
func publishAtomic(w *streamtest.Server, subject, id string, n int, last bool, body string) <-chan string {
	c := make(chan string, 10)
	reply := fmt.Sprint("_INBOX.", w.LastID.Add(1))
	w.Client.Subscribe(reply, "", func(m *local.Msg) { c <- string(m.Payload) })
	header := fmt.Sprintf("NATS/1.0\r\nNats-Batch-Id: %s\r\nNats-Batch-Sequence: %d\r\n", id, n)
	if last {
		header += "Nats-Batch-Commit: 1\r\n"
	}
	if !w.Client.Request(subject, reply, []byte(header+"\r\n"), []byte(body)) {
		w.T.Fatal("the client takes no more")
	}
	return c
}

// publishBatch publishes an atomic batch of n messages, and returns the response to the commit.
func publishBatch(w *streamtest.Server, subject, id string, n int) string {
	for i := range n - 1 {
		publishAtomic(w, subject, id, i+1, false, fmt.Sprintf("%s %d/%d", id, i+1, n))
	}
	return <-publishAtomic(w, subject, id, n, true, fmt.Sprintf("%s %d/%d", id, n, n))
}
