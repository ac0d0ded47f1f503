package partition_test

import (
	"fmt"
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
		f := streamtest.NewCluster(t)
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
		w := leaderServer(f)
		publishFast(w, "a", 1, 0, "", "x")
		for n := 2; n <= 300; n++ {
			header := ""
			if n == 200 {
				header = "Nats-Expected-Last-Sequence: 7"
			}
			publishFast(w, "a", n, 1, header, "x")
		}
		next(`"type":"err","seq":200`)
		next(`"seq":199,"batch":"a","count":199`)
		f.Expect("$JS.API.STREAM.INFO.S", "", `"messages":199,`)
		var j sysapi.Jsz
		w.Engine.Jsz(&sysapi.JszQuery{Accounts: true, Streams: true, Limit: 1}, &j)
		if refused := j.AccountDetails[0].Streams[0].Refused; refused != 1 {
			t.Errorf("%d refused messages are counted, want 1", refused)
		}
		publishFast(w, "b", 1, 0, "", "x")
		next(`"type":"ack"`)
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", "", `"success":true`)
		time.Sleep(time.Second)
		publishFast(leaderServer(f), "b", 2, 1, "", "x")
		next(`"err_code":10208`)
	})
}

// publishFast publishes message n of a fast batch whose client does not accept gaps.
func publishFast(w *streamtest.Server, id string, n, op int, header, body string) {
	if header != "" {
		header = "NATS/1.0\r\n" + header + "\r\n\r\n"
	}
	if !w.Client.Publish("s", fmt.Sprintf("fast.%s.50.fail.%d.%d.$FI", id, n, op), []byte(header), []byte(body)) {
		w.T.Fatal("the client takes no more")
	}
}

// leaderServer returns the server that leads S.
func leaderServer(f *streamtest.Cluster) *streamtest.Server {
	leader := f.ClusterInfo("S").Leader
	for self, w := range f.All() {
		if fmt.Sprint("S", self) == leader {
			return w
		}
	}
	f.T.Fatal("no server leads S")
	return nil
}
