package streamapi_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

func TestOperatorHearsOfAFullDisk(t *testing.T) {
	fs := disk.NewMem()
	fs.SetSpace(150 << 20)
	w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.ID = "NID" })
	defer w.Stop()
	heard := w.Operator("$JS.EVENT.ADVISORY.SERVER.OUT_OF_STORAGE")
	w.Api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
	body := strings.Repeat("x", 500_000)
	for range 2000 {
		if strings.Contains(w.Call("s.a", body), "error") {
			break
		}
	}
	var event struct{ Type, Server, Server_ID string }
	if err := json.Unmarshal([]byte(<-heard), &event); err != nil || event.Type != "io.nats.jetstream.advisory.v1.server_out_of_space" || event.Server != "S" || event.Server_ID != "NID" {
		t.Errorf("the event is %+v, %v", event, err)
	}
}

// TestRequestsThatWait: while the disk is slow, calls beyond the limit are refused at once.
func TestRequestsThatWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Requests = 3 })
		defer w.Stop()
		heard := w.Operator("$JS.EVENT.ADVISORY.API.LIMIT_REACHED")
		w.Api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
		fs.Script(func(op disk.Op, _ string) error {
			if op == disk.OpSync {
				time.Sleep(time.Second)
			}
			return nil
		})
		var answers []<-chan string
		for range 8 {
			answers = append(answers, w.Ask("$JS.API.STREAM.PURGE.S", ""))
		}
		refused := 0
		for _, c := range answers {
			if strings.Contains(<-c, "10008") {
				refused++
			}
		}
		if refused != 5 {
			t.Errorf("%d of 8 calls were refused, and 3 may wait", refused)
		}
		if got := <-heard; !strings.Contains(got, `"dropped":`) {
			t.Errorf("the event is %s", got)
		}
	})
}
