package streamapi_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/testkit/streamtest"
)

func TestFullDiskAdvisory(t *testing.T) {
	fs := disk.NewMem()
	fs.SetSpace(150 << 20)
	w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.ID = "NID" })
	defer w.Stop()
	heard := subscribeSystem(w, "$JS.EVENT.ADVISORY.SERVER.OUT_OF_STORAGE")
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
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
		heard := subscribeSystem(w, "$JS.EVENT.ADVISORY.API.LIMIT_REACHED")
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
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

// subscribeSystem subscribes to a subject in the system account.
func subscribeSystem(w *streamtest.Server, subject string) <-chan string {
	w.T.Helper()
	acc := account.New("$SYS")
	acc.IsSystem = true
	if err := w.Engine.Enable(acc, nil); err != nil {
		w.T.Fatal(err)
	}
	client, heard := local.New(acc, w.Tasks, "", 2), make(chan string, 100)
	w.T.Cleanup(client.Close)
	client.Subscribe(subject, "", func(m *local.Msg) { heard <- string(m.Payload) })
	return heard
}
