package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

var oddHeaders = []string{
	"x", "\n", "\r\n", "NATS/1.0", "NATS/1.0\r\n", "NATS/1.0\r\nA: b", "NATS/1.0\r\nA: b\r\n", "A: b\r\n\r\n",
	"NATS/1.0 100 Idle Heartbeat", "NATS/1.0 404\nA: b\n\n", "NATS/1.0\r\n\r\nA: b\r\n\r\n", "\r\nNats-Request-Info:",
	"NATS/1.0\r\nA: b\nNats-Expected-Stream: S\r\n\r\n",
	"NATS/1.0\r\nNats-Incr: 1\r\nNats-Counter-Sources: null\r\n\r\n",
	"NATS/1.0\r\nNats-Incr: 1\r\nNats-Counter-Sources: {\"A\":null}\r\n\r\n",
	"Nats-TTL: 1\nNats-Rollup: sub\nNats-Msg-Id:\x00",
	"\nNats-Expected-Last-Subject-Sequence: 0\nNats-Expected-Last-Subject-Sequence-Subject: s..>.*",
	"\nNats-Batch-Id: b\nNats-Batch-Sequence: 1\nNats-Batch-Commit: 1",
	"\nNats-Batch-Id: b\nNats-Batch-Sequence: 1\nNats-Batch-Commit: eob",
	"Nats-Schedule: @every 1s\nNats-Schedule-Target: s.t\nNats-Schedule-Source: s.u\nNats-Schedule-TTL: 1",
	"NATS/1.0\r\nNats-Schedule: * * * * * *\r\nNats-Schedule-Time-Zone: UTC\r\nNats-Schedule-Target: s.t",
	"\nNats-Scheduler: s.t\nNats-Schedule-Next: purge",
}

// FuzzStoredHeader sends a message with any header through everything that reads or extends the headers of stored
// messages. Nothing crashes or stalls, and the fields that the server adds can be read.
func FuzzStoredHeader(f *testing.F) {
	for _, header := range oddHeaders {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, header []byte) {
		if len(header) > 4096 {
			t.Skip("streams refuse very long headers")
		}
		synctest.Test(t, func(t *testing.T) {
			w := streamtest.Start(t, disk.NewMem())
			defer w.Stop()
			countWithHeader(w, header)
			storeWithHeader(w, header)
		})
	})
}

// countWithHeader increments a counter with header, and then through a source.
func countWithHeader(w *streamtest.Server, header []byte) {
	w.API("STREAM.CREATE.A", `{"name":"A","subjects":["a"],"allow_msg_counter":true}`, nil)
	w.API("STREAM.CREATE.SUM", `{"name":"SUM","subjects":["sum"],"allow_msg_counter":true,
		"sources":[{"name":"A","subject_transforms":[{"src":"a","dest":"sum"}]}]}`, nil)
	w.Client.Publish("sum", "", header, nil)
	w.Client.Publish("a", "", header, nil)
	synctest.Wait()
	w.Publish("a", "Nats-Incr: 1", "")
}

// storeWithHeader publishes a message with header, and reads it in every way.
func storeWithHeader(w *streamtest.Server, header []byte) {
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"allow_direct":true,"allow_msg_ttl":true,"allow_atomic":true,
		"allow_msg_schedules":true,"allow_rollup_hdrs":true,"republish":{"src":"s.>","dest":"again.>"}}`, nil)
	w.API("STREAM.CREATE.COPY", `{"name":"COPY","sources":[{"name":"S"}],"allow_direct":true}`, nil)
	w.API("STREAM.CREATE.MIRROR", `{"name":"MIRROR","mirror":{"name":"S"},"allow_direct":true}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","headers_only":true,
		"priority_groups":["g"],"priority_policy":"pinned_client","metadata":{"dunlin.dead_letter":"dead"}}}`, nil)
	republished, dead := firstHeader(w, "again.k"), firstHeader(w, "dead")
	w.Client.Publish("s.k", "", header, nil)
	synctest.Wait()
	if got := w.Call("$JS.API.DIRECT.GET.S.s.k", ""); got != "NATS/1.0 404 Message Not Found\r\n\r\n" {
		wantFields(w, "direct get", got, jsapi.HdrSeq)
		wantFields(w, "direct get of a batch", w.Call("$JS.API.DIRECT.GET.S", `{"batch":1,"seq":1}`), jsapi.HdrNumPending)
		wantFields(w, "republish", <-republished, jsapi.HdrSeq)
		wantFields(w, "source", w.Call("$JS.API.DIRECT.GET.COPY.s.k", ""), jsapi.HdrStreamSource)
		wantFields(w, "mirror", w.Call("$JS.API.DIRECT.GET.MIRROR.s.k", ""), jsapi.HdrSeq)
		ack, got, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"group":"g"}`), "\n")
		wantFields(w, "consumer", got, jsapi.HdrMsgSize, jsapi.HdrPinID)
		w.Call(ack, "+TERM")
		letter := <-dead
		wantFields(w, "dead letter", letter, jsapi.HdrDeadReason)
		if strings.Count(letter, "\nNats-") != 1 { // its id
			w.T.Errorf("the dead letter %q has fields that were meant for the first stream", letter)
		}
	} else if !strings.Contains(string(header), "Nats-") {
		w.T.Errorf("the message with the header %q was not stored", header)
	}
	time.Sleep(3 * time.Second) // for schedules and lifetimes
	w.API("STREAM.INFO.S", "", nil)
}

// firstHeader returns a channel for the header of the first message on a subject.
func firstHeader(w *streamtest.Server, subject string) <-chan string {
	c := make(chan string, 1)
	w.Client.Subscribe(subject, "", func(m *local.Msg) {
		select {
		case c <- string(m.Header):
		default:
		}
	})
	return c
}

// wantFields checks that header is well-formed, is not a status, and has the named fields.
func wantFields(w *streamtest.Server, what, header string, names ...string) {
	w.T.Helper()
	what = fmt.Sprintf("%s: the header %q", what, header)
	if !strings.HasPrefix(header, "NATS/1.0\r\n") || strings.Index(header, "\r\n\r\n") != len(header)-4 {
		w.T.Errorf("%s is malformed", what)
	}
	for _, name := range names {
		if wire.Field([]byte(header), name) == nil {
			w.T.Errorf("%s lacks %s", what, name)
		}
	}
}
