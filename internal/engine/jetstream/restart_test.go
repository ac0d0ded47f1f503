package jetstream_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// TestWorkInProgressOverARestart: each message of a work queue is in the same state as before, whether the server was
// stopped or the machine crashed.
func TestWorkInProgressOverARestart(t *testing.T) {
	for name, end := range map[string]func(*world) *disk.Mem{
		"stopped": func(w *world) *disk.Mem { w.stop(); return w.fs },
		"crashed": func(w *world) *disk.Mem { fs := w.fs.Restart(1); w.stop(); return fs },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := start(t, disk.NewMem())
				w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","allow_msg_ttl":true,"duplicate_window":3600000000000}`, nil)
				w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000,"max_deliver":2,"max_ack_pending":6}}`, nil)
				exhausted := make(chan struct{}, 10)
				w.client.Subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.c", "", func(*local.Msg) { exhausted <- struct{}{} })
				for _, job := range []string{"done", "removed", "expired", "delayed", "spoilt", "ended", "in progress"} {
					header := "Nats-Msg-Id: " + job
					if job == "expired" {
						header += "\r\nNats-TTL: 5s"
					}
					if answer := w.publish("s.job", header, job); strings.Contains(answer, "error") {
						t.Fatal(answer)
					}
				}
				replies := w.take(6)
				w.call(replies["done"], "+ACK")
				w.call(replies["ended"], "+TERM")
				w.call(replies["delayed"], `-NAK {"delay":3600000000000}`)
				w.api("STREAM.MSG.DELETE.S", `{"seq":2}`, nil)
				time.Sleep(1100 * time.Millisecond)
				w.take(2) // "expired" and "spoilt" for the last time
				time.Sleep(1100 * time.Millisecond)
				if synctest.Wait(); len(exhausted) != 2 {
					t.Errorf("%d advisories of messages that have had all deliveries", len(exhausted))
				}
				w.take(1)
				time.Sleep(200 * time.Millisecond) // deliveries are logged a little later

				fs := end(w)
				time.Sleep(10 * time.Second)
				w = start(t, fs)
				defer w.stop()
				var info jsapi.StreamInfoResponse
				w.api("STREAM.INFO.S", "", &info)
				if info.State.Msgs != 3 {
					t.Errorf("%d messages are left, and not what is delayed, spoilt and in progress", info.State.Msgs)
				}
				if answer := w.publish("s.job", "Nats-Msg-Id: done", "again"); !strings.Contains(answer, `"duplicate": true`) {
					t.Errorf("the id of a finished job is forgotten: %s", answer)
				}
				for _, want := range []string{"in progress", "408 Request Timeout", "delayed"} {
					reply, got, _ := strings.Cut(<-w.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"expires":1900000000000}`), "\n")
					if !strings.Contains(got, want) {
						t.Errorf("%q comes, and not %s", got, want)
					}
					if reply != "" {
						w.call(reply, "+ACK")
					}
				}
				w.api("STREAM.INFO.S", "", &info)
				if info.State.Msgs != 1 {
					t.Errorf("%d messages are left, and not only the one that nobody could do", info.State.Msgs)
				}
			})
		})
	}
}

// publish stores a message, and returns the response.
func (w *world) publish(subject, header, body string) string {
	w.t.Helper()
	answers, reply := make(chan string, 1), "_INBOX.publish"
	sub := w.client.Subscribe(reply, "", func(m *local.Msg) { answers <- string(m.Payload) })
	defer sub.Unsubscribe()
	w.client.Request(subject, reply, []byte("NATS/1.0\r\n"+header+"\r\n\r\n"), []byte(body))
	return <-answers
}

// take pulls messages, and returns the reply subject of each.
func (w *world) take(n int) map[string]string {
	w.t.Helper()
	replies := map[string]string{}
	for range n {
		reply, text, _ := strings.Cut(<-w.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n")
		if reply == "" {
			w.t.Fatalf("no message comes, but %q", text)
		}
		replies[text[strings.LastIndex(text, "\n")+1:]] = reply
	}
	return replies
}

// TestAConfirmedJobHasLeftItsPlace: once the completion of a job is confirmed, the next one can be published, even if
// the queue was full.
func TestAConfirmedJobHasLeftItsPlace(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","max_msgs":1,"discard":"new"}`, nil)
	w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	for i := range 200 {
		if answer := w.call("s.job", "job"); strings.Contains(answer, "error") {
			t.Fatalf("job %d: %s", i, answer)
		}
		if answer := w.call("s.job", "more"); !strings.Contains(answer, "maximum messages exceeded") {
			t.Fatalf("the queue is full, and takes %d: %s", i, answer)
		}
		w.call(w.take(1)["job"], "+ACK")
	}
}

// TestAckWaitGoesOnOverRestarts: the job of a worker that has died is redelivered in time, however often the server is
// killed.
func TestAckWaitGoesOnOverRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, disk.NewMem())
		w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue"}`, nil)
		w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":3000000000}}`, nil)
		w.call("s.job", "job")
		for range 2 { // this also applies to the second delivery
			w.take(1)
			given := time.Now()
			for range 5 {
				time.Sleep(500 * time.Millisecond)
				fs := w.fs.Kill()
				w.stop()
				w = start(t, fs)
			}
			if _, got, _ := strings.Cut(<-w.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n"); !strings.Contains(got, "404") {
				t.Fatalf("after %s there is %q", time.Since(given), got)
			}
			time.Sleep(700 * time.Millisecond)
		}
		w.take(1)
		w.stop()
	})
}
