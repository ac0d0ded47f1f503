package jetstream_test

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
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
)

// member publishes message n of an atomic batch. The last one commits it. The response is sent to the channel.
func (w *world) member(subject, id string, n int, last bool, body string) <-chan string {
	c := make(chan string, 10)
	reply := fmt.Sprint("_INBOX.", w.lastID.Add(1))
	w.client.Subscribe(reply, "", func(m *local.Msg) { c <- string(m.Payload) })
	header := fmt.Sprintf("NATS/1.0\r\nNats-Batch-Id: %s\r\nNats-Batch-Sequence: %d\r\n", id, n)
	if last {
		header += "Nats-Batch-Commit: 1\r\n"
	}
	if !w.client.Request(subject, reply, []byte(header+"\r\n"), []byte(body)) {
		w.t.Fatal("the client takes no more")
	}
	return c
}

// together publishes a batch of n messages, and returns the last response.
func (w *world) together(subject, id string, n int) string {
	for i := range n - 1 {
		w.member(subject, id, i+1, false, fmt.Sprintf("%s %d/%d", id, i+1, n))
	}
	return <-w.member(subject, id, n, true, fmt.Sprintf("%s %d/%d", id, n, n))
}

// TestBatchesSurviveACrashWhole cuts the power at any write or sync while batches and other messages are published.
func TestBatchesSurviveACrashWhole(t *testing.T) {
	for seed := range short.Count(uint64(20)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 8))
			w := start(t, disk.NewMem())
			w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_atomic":true}`, nil)
			acked, batches := map[string]int{}, 0
			for range 4 {
				w.fs.CrashAt(w.fs.Changes() + 1 + r.IntN(40))
				for {
					batches++
					id, n := fmt.Sprint("b", batches), 1+r.IntN(8)
					if r.IntN(3) == 0 {
						w.ask("s", "single 1/1")
					}
					if !strings.Contains(w.together("s", id, n), `"count"`) {
						break
					}
					acked[id] = n
				}
				w = w.crash(r)
				checkBatches(w, acked)
			}
			w.stop()
		})
	}
}

// checkBatches reads the stream: it must contain all acknowledged batches, and only complete ones.
func checkBatches(w *world, acked map[string]int) {
	w.t.Helper()
	found, list := map[string]int{}, w.holds("S", w.info("S").State.Msgs)
	for i := 0; i < len(list); {
		var id string
		var seq, k, n int
		if _, err := fmt.Sscanf(list[i], "%d s %s %d/%d", &seq, &id, &k, &n); err != nil || k != 1 || i+n > len(list) {
			w.t.Fatalf("%q begins no whole batch: %v", list[i], list)
		}
		for k := range n {
			if want := fmt.Sprintf("%d s %s %d/%d", i+k+1, id, k+1, n); !strings.HasPrefix(list[i+k], want) {
				w.t.Fatalf("%q instead of %q: %v", list[i+k], want, list)
			}
		}
		found[id] = n
		i += n
	}
	for id, n := range acked {
		if found[id] != n {
			w.t.Fatalf("batch %s was acknowledged and is missing", id)
		}
	}
}

// TestBatchOnThreeServers: a committed batch is on all servers. If the leader fails during a batch, it is on none.
func TestBatchOnThreeServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		time.Sleep(5 * time.Second) // until all servers know the versions of the others
		f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"],"allow_atomic":true}`)
		_, leader := f.request("s", "first")
		w := f.all()[leader]
		if answer := w.together("s", "whole", 3); !strings.Contains(answer, `"batch":"whole","count":3`) {
			t.Fatal(answer)
		}
		if answer := <-w.member("s", "half", 1, false, "half 1/2"); answer != "" {
			t.Fatal(answer)
		}
		f.start(leader, f.kill(leader))
		_, next := f.request("s", "last")
		if answer := <-f.all()[next].member("s", "half", 2, true, "half 2/2"); !strings.Contains(answer, `"err_code":10176`) {
			t.Errorf("after a change of the leader: %s", answer)
		}
		for range 3 {
			list, leader := f.read()
			if all := strings.Join(list, ", "); !strings.Contains(all, "whole 1/3, whole 2/3, whole 3/3, last") || strings.Contains(all, "half") {
				t.Errorf("server %d has %s", leader, all)
			}
			f.start(leader, f.kill(leader))
		}
		f.killAll()
	})
}

// TestBatchesAwaitAnUpgrade: the third server may still have a version without support for batches.
func TestBatchesAwaitAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}}
		f.start(1, disk.NewMem())
		f.start(2, disk.NewMem())
		f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":2,"subjects":["s"],"allow_atomic":true}`)
		publish := func(want string) {
			t.Helper()
			_, leader := f.request("s", "first")
			if answer := f.all()[leader].together("s", "b", 2); !strings.Contains(answer, want) {
				t.Error(answer)
			}
		}
		time.Sleep(time.Minute)
		publish(`"err_code":10174`)
		f.start(3, disk.NewMem())
		time.Sleep(5 * time.Second)
		publish(`"count":2`)
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.all() {
			disks[self] = f.kill(self)
		}
		for self, fs := range disks {
			f.start(self, fs)
		}
		publish(`"count":2`)
		f.killAll()
	})
}

// TestAbandonedBatches: if a client does not continue a batch, the server abandons it after a while and releases its
// memory.
func TestAbandonedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, disk.NewMem(), func(o *jetstream.Options) { o.Limits.Batching = jetstream.Batching{Total: 3} })
		w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_atomic":true}`, nil)
		w.api("STREAM.CREATE.M", `{"name":"M","subjects":["m"],"allow_atomic":true,"storage":"memory"}`, nil)
		var told []string
		w.client.Subscribe(jsapi.SubjectBatchAbandoned+"*", "", func(m *local.Msg) {
			var e jsapi.BatchAbandoned
			if err := json.Unmarshal(m.Payload, &e); err != nil {
				t.Error(err)
			}
			told = append(told, e.Stream+" "+e.BatchID+" "+e.Reason)
		})
		for _, subject := range [...]string{"s", "m", "s"} {
			if answer := <-w.member(subject, fmt.Sprint("b", w.lastID.Load()), 1, false, "x"); answer != "" {
				t.Fatal(answer)
			}
			time.Sleep(time.Second)
		}
		if answer := w.together("m", "more", 1); !strings.Contains(answer, `"err_code":10210`) {
			t.Errorf("with three open batches: %s", answer)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(told) != 3 || !slices.IsSorted([]string{told[0][2:], told[1][2:], told[2][2:]}) || !strings.HasSuffix(told[2], " timeout") {
			t.Errorf("advisories %q", told)
		}
		if answer := w.together("m", "more", 1); !strings.Contains(answer, `"count":1`) {
			t.Errorf("after that: %s", answer)
		}
		w.stop()
	})
}
