package partition_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestRelaxedSync: if the configuration allows a crash to lose the latest data, no more than that is lost. Without a
// crash of the machine, nothing is lost. The stream continues in both cases.
func TestRelaxedSync(t *testing.T) {
	for name, c := range map[string]struct {
		interval time.Duration
		persist  string
		lasting  time.Duration // time after which a message must be on disk
	}{
		"always":      {0, "default", 0},
		"an interval": {10 * time.Second, "default", 11 * time.Second},
		"async":       {0, "async", 121 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs, last, lost := disk.NewMem(), 0, 0
				relaxed := func(o *jetstream.Options) { o.SyncInterval, o.Journal.Total = c.interval, 64<<20 }
				for seed := range uint64(10) {
					w := streamtest.Start(t, fs, relaxed)
					w.API("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["s.>"],"persist_mode":%q}`, c.persist), nil)
					var info jsapi.StreamInfoResponse
					w.API("STREAM.INFO.S", "", &info)
					if int(info.State.LastSeq) < last || info.State.Msgs != info.State.LastSeq {
						t.Fatalf("%d messages up to %d, and %d were on the disk", info.State.Msgs, info.State.LastSeq, last)
					}
					publish := func() {
						if answer := w.Call("s.a", "x"); strings.Contains(answer, "error") {
							t.Fatal(answer)
						}
					}
					last = int(info.State.LastSeq)
					for range 5 {
						publish()
						last++
					}
					time.Sleep(c.lasting)
					before := last
					for range 5 {
						publish()
						before++
					}
					if c.lasting == 0 {
						last = before
					}
					after := fs.Restart(seed)
					w.Stop()
					fs = after
					w = streamtest.Start(t, fs, relaxed)
					w.API("STREAM.INFO.S", "", &info)
					lost += before - int(info.State.LastSeq)
					w.Stop()
				}
				if (lost > 0) != (c.lasting > 0) {
					t.Errorf("crashes have cost %d messages", lost)
				}
			})
		})
	}
}

// TestOneSyncForARequest: for requests that change something, most of the cost is the disk.
func TestOneSyncForARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs)
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
		var syncs atomic.Int32
		fs.Script(func(op disk.Op, _ string) error {
			if op == disk.OpSync {
				syncs.Add(1)
			}
			return nil
		})
		const times = 20
		for name, request := range map[string]func(i int) string{
			"publish": func(i int) string { return w.Call(fmt.Sprint("s.", i), "x") },
			"purge":   func(i int) string { return w.Call("$JS.API.STREAM.PURGE.S", fmt.Sprintf(`{"filter":"s.%d"}`, i)) },
			"consumer": func(i int) string {
				return w.Call(fmt.Sprint("$JS.API.CONSUMER.CREATE.S.c", i), fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"c%d","ack_policy":"explicit"}}`, i))
			},
		} {
			before := syncs.Load()
			for i := range times {
				if answer := request(i); strings.Contains(answer, `"error"`) {
					t.Fatal(answer)
				}
			}
			if n := syncs.Load() - before; n != times {
				t.Errorf("%s: %d syncs for %d requests", name, n, times)
			}
		}
	})
}
