package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/streamtest"
)

// TestFastBatchStopsAtAnError: with hundreds of messages in flight, nothing is stored after one that the stream
// refuses. A new leader does not know the batch.
func TestFastBatchStopsAtAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.Three(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"allow_batched":true}`)
		answers := make(chan string, 1000)
		for _, w := range f.All() {
			w.Client.Subscribe("fast.>", "", func(m *local.Msg) { answers <- string(m.Payload) })
		}
		next := func(want string) {
			t.Helper()
			for late := time.After(10 * time.Second); ; {
				select {
				case a := <-answers:
					if strings.Contains(a, want) {
						return
					}
				case <-late:
					t.Fatalf("no answer with %s", want)
				}
			}
		}
		w := f.Leader()
		w.Fast("a", 1, 0, "", "x")
		for n := 2; n <= 300; n++ {
			header := ""
			if n == 200 {
				header = "Nats-Expected-Last-Sequence: 7"
			}
			w.Fast("a", n, 1, header, "x")
		}
		next(`"type":"err","seq":200`)
		next(`"seq":199,"batch":"a","count":199`)
		f.Expect("$JS.API.STREAM.INFO.S", "", `"messages":199,`)
		var j sysapi.Jsz
		w.Engine.Jsz(&sysapi.JszQuery{Accounts: true, Streams: true, Limit: 1}, &j)
		if refused := j.AccountDetails[0].Streams[0].Refused; refused != 1 {
			t.Errorf("%d refused messages are counted, want 1", refused)
		}
		w.Fast("b", 1, 0, "", "x")
		next(`"type":"ack"`)
		f.Refuses("STREAM.LEADER.STEPDOWN.S", "", `"success":true`)
		time.Sleep(time.Second)
		f.Leader().Fast("b", 2, 1, "", "x")
		next(`"err_code":10208`)
	})
}
