package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestWorkInProgressOverARestart: each message of a work queue is in the same state as before, whether the server was
// stopped or the machine crashed.
func TestWorkInProgressOverARestart(t *testing.T) {
	for name, end := range map[string]func(*streamtest.Server) *disk.Mem{
		"stopped": func(w *streamtest.Server) *disk.Mem { w.Stop(); return w.FS },
		"crashed": func(w *streamtest.Server) *disk.Mem { fs := w.FS.Restart(1); w.Stop(); return fs },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","allow_msg_ttl":true,"duplicate_window":3600000000000}`, nil)
				w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000,"max_deliver":2,"max_ack_pending":6}}`, nil)
				exhausted := make(chan struct{}, 10)
				w.Client.Subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.c", "", func(*local.Msg) { exhausted <- struct{}{} })
				for _, job := range []string{"done", "removed", "expired", "delayed", "spoilt", "ended", "in progress"} {
					header := "Nats-Msg-Id: " + job
					if job == "expired" {
						header += "\r\nNats-TTL: 5s"
					}
					if answer := w.Publish("s.job", header, job); strings.Contains(answer, "error") {
						t.Fatal(answer)
					}
				}
				replies := w.Pull(6)
				w.Call(replies["done"], "+ACK")
				w.Call(replies["ended"], "+TERM")
				w.Call(replies["delayed"], `-NAK {"delay":3600000000000}`)
				w.API("STREAM.MSG.DELETE.S", `{"seq":2}`, nil)
				time.Sleep(1100 * time.Millisecond)
				w.Pull(2) // "expired" and "spoilt" for the last time
				time.Sleep(1100 * time.Millisecond)
				if synctest.Wait(); len(exhausted) != 2 {
					t.Errorf("%d advisories of messages that have had all deliveries", len(exhausted))
				}
				w.Pull(1)
				time.Sleep(200 * time.Millisecond) // deliveries are logged a little later

				fs := end(w)
				time.Sleep(10 * time.Second)
				w = streamtest.Start(t, fs)
				defer w.Stop()
				var info jsapi.StreamInfoResponse
				w.API("STREAM.INFO.S", "", &info)
				if info.State.Msgs != 3 {
					t.Errorf("%d messages are left, and not what is delayed, spoilt and in progress", info.State.Msgs)
				}
				if answer := w.Publish("s.job", "Nats-Msg-Id: done", "again"); !strings.Contains(answer, `"duplicate": true`) {
					t.Errorf("the id of a finished job is forgotten: %s", answer)
				}
				for _, want := range []string{"in progress", "408 Request Timeout", "delayed"} {
					reply, got, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"expires":1900000000000}`), "\n")
					if !strings.Contains(got, want) {
						t.Errorf("%q comes, and not %s", got, want)
					}
					if reply != "" {
						w.Call(reply, "+ACK")
					}
				}
				w.API("STREAM.INFO.S", "", &info)
				if info.State.Msgs != 1 {
					t.Errorf("%d messages are left, and not only the one that nobody could do", info.State.Msgs)
				}
			})
		})
	}
}

// TestAConfirmedJobHasLeftItsPlace: once the completion of a job is confirmed, the next one can be published, even if
// the queue was full.
func TestAConfirmedJobHasLeftItsPlace(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","max_msgs":1,"discard":"new"}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	for i := range 200 {
		if answer := w.Call("s.job", "job"); strings.Contains(answer, "error") {
			t.Fatalf("job %d: %s", i, answer)
		}
		if answer := w.Call("s.job", "more"); !strings.Contains(answer, "maximum messages exceeded") {
			t.Fatalf("the queue is full, and takes %d: %s", i, answer)
		}
		w.Call(w.Pull(1)["job"], "+ACK")
	}
}

// TestAckWaitGoesOnOverRestarts: the job of a worker that has died is redelivered in time, however often the server is
// killed.
func TestAckWaitGoesOnOverRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue"}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":3000000000}}`, nil)
		w.Call("s.job", "job")
		for range 2 { // this also applies to the second delivery
			w.Pull(1)
			given := time.Now()
			for range 5 {
				time.Sleep(500 * time.Millisecond)
				fs := w.FS.Kill()
				w.Stop()
				w = streamtest.Start(t, fs)
			}
			if _, got, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n"); !strings.Contains(got, "404") {
				t.Fatalf("after %s there is %q", time.Since(given), got)
			}
			time.Sleep(700 * time.Millisecond)
		}
		w.Pull(1)
		w.Stop()
	})
}
