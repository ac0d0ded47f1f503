package partition_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestExpiredMessagesLeaveConsumers: a message that expires while it is in flight no longer counts as unacknowledged,
// even if the command that removes it is the consumer's own report.
func TestExpiredMessagesLeaveConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"max_age":1000000000}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","filter_subject":"s.2"}}`, nil)
		w.Call("s.1", "first") // after its expiry, the stream waits a moment before it looks for the next
		time.Sleep(time.Millisecond)
		w.Call("s.2", "second")
		time.Sleep(901 * time.Millisecond) // the delivery is reported 100 ms later
		if got := w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`); got != "second" {
			t.Fatalf("pulled %q", got)
		}
		time.Sleep(3 * time.Second)
		var info jsapi.ConsumerResponse
		if w.API("CONSUMER.INFO.S.c", "", &info); info.NumAckPending != 0 || info.AckFloor.Stream != 2 {
			t.Errorf("%d messages are unacknowledged, and the ack floor is %d", info.NumAckPending, info.AckFloor.Stream)
		}
	})
}

// TestResetAfterAcks: a reset to the ack floor counts acknowledgements that are not in the log yet.
func TestResetAfterAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"none"}}`, nil)
		w.Call("s", "job")
		w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`)
		var reset jsapi.ResetResponse
		if w.API("CONSUMER.RESET.S.c", "", &reset); reset.ResetSeq != 2 || reset.NumPending != 0 {
			t.Errorf("reset to %d, with %d messages pending", reset.ResetSeq, reset.NumPending)
		}
	})
}

// TestCreateAgainWithEmptyLists: an application repeats its requests at each start, and the server has only kept them
// in their stored form.
func TestCreateAgainWithEmptyLists(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	for range 2 {
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"sources":[],"placement":{"tags":[]}}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","action":"create","config":{"durable_name":"c","backoff":[],"filter_subjects":[]}}`, nil)
		w.Stop()
		w = streamtest.Start(t, w.FS.Kill())
	}
	w.Stop()
}

// TestTimesOutOfRange: a time that can be parsed but not stored is refused in every request.
func TestTimesOutOfRange(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, nil)
	for _, at := range []string{"2020-01-01T00:00:00+24:00", "0000-01-01T00:00:00+02:00", "9999-12-31T23:00:00-02:00"} {
		for subject, body := range map[string]string{
			"STREAM.CREATE.S":     `{"name":"S","sources":[{"name":"B","opt_start_time":%q}]}`,
			"STREAM.RESTORE.R":    `{"config":{"name":"R","mirror":{"name":"B","opt_start_time":%q}},"state":{}}`,
			"CONSUMER.CREATE.S.c": `{"stream_name":"S","config":{"durable_name":"c","deliver_policy":"by_start_time","opt_start_time":%q}}`,
			"CONSUMER.CREATE.S.d": `{"stream_name":"S","config":{"durable_name":"d","pause_until":%q}}`,
			"CONSUMER.PAUSE.S.c":  `{"pause_until":%q}`,
		} {
			if answer := w.Call("$JS.API."+subject, fmt.Sprintf(body, at)); !strings.Contains(answer, "is out of range") {
				t.Errorf("%s with %s: %s", subject, at, answer)
			}
		}
	}
}

// TestResetReleasesAckedJobs: jobs that were acknowledged just before a reset still leave the work queue, although an
// earlier report was still waiting for the disk.
func TestResetReleasesAckedJobs(t *testing.T) {
	gate := new(sync.RWMutex)
	w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.FS = slowDisk{o.FS, gate} })
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"workqueue"}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	var acks []string
	for range 3 {
		w.Call("s", "job")
		reply, _, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", ""), "\n")
		acks = append(acks, reply)
	}
	gate.Lock()
	open := sync.OnceFunc(gate.Unlock)
	defer open()
	for i, ack := range acks {
		w.Client.Request(ack, "", nil, nil)
		w.Until("the job is acknowledged", func() bool {
			var info jsapi.ConsumerResponse
			w.API("CONSUMER.INFO.S.c", "", &info)
			return info.NumAckPending == len(acks)-1-i
		})
	}
	reset := w.Ask("$JS.API.CONSUMER.RESET.S.c", "")
	w.StreamInfo("S") // by now the reset has been proposed
	open()
	if answer := <-reset; !strings.Contains(answer, `"reset_seq":4`) {
		t.Errorf("reset: %s", answer)
	}
	wantMessages(w, "S")
}

// TestNarrowerFilterReleasesMessages: an interest stream keeps only what some consumer still wants, also after a replay.
func TestNarrowerFilterReleasesMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"retention":"interest"}`, nil)
		filter := func(name, to string) {
			w.API("CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"explicit","filter_subject":%q}}`, name, to), nil)
		}
		filter("c", "s.*")
		filter("other", "s.2")
		for i := range 5 {
			w.Call(fmt.Sprint("s.", i), "job")
		}
		filter("c", "s.1")
		for range 2 {
			var info jsapi.StreamInfo
			if w.API("STREAM.INFO.S", "", &info); info.State.Msgs != 2 || info.State.FirstSeq != 2 || info.State.Consumers != 2 {
				t.Errorf("the stream has %+v, want messages 2 and 3, and two consumers", info.State)
			}
			fs := w.FS.Kill()
			w.Stop()
			w = streamtest.Start(t, fs)
		}
		w.Stop()
	})
}

// TestHeadersCountTowardsMaxBytes: with headers_only, a request gets no more bytes than it has asked for.
func TestHeadersCountTowardsMaxBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","headers_only":true}}`, nil)
		w.Publish("s", "Long: "+strings.Repeat("x", 500), "job")
		for delivered, limit := range []int{500, 700} {
			w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", fmt.Sprintf(`{"no_wait":true,"max_bytes":%d}`, limit))
			var info jsapi.ConsumerResponse
			if w.API("CONSUMER.INFO.S.c", "", &info); info.NumAckPending != delivered {
				t.Errorf("with max_bytes %d, %d messages are delivered", limit, info.NumAckPending)
			}
		}
	})
}
