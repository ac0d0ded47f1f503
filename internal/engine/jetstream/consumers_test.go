package jetstream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
)

// TestExpiredMessagesLeaveConsumers: a message that expires while it is in flight no longer counts as unacknowledged,
// even if the command that removes it is the consumer's own report.
func TestExpiredMessagesLeaveConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, disk.NewMem())
		defer w.stop()
		w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"max_age":1000000000}`, nil)
		w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","filter_subject":"s.2"}}`, nil)
		w.call("s.1", "first") // after its expiry, the stream waits a moment before it looks for the next
		time.Sleep(time.Millisecond)
		w.call("s.2", "second")
		time.Sleep(901 * time.Millisecond) // the delivery is reported 100 ms later
		if got := w.call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`); got != "second" {
			t.Fatalf("pulled %q", got)
		}
		time.Sleep(3 * time.Second)
		var info jsapi.ConsumerResponse
		if w.api("CONSUMER.INFO.S.c", "", &info); info.NumAckPending != 0 || info.AckFloor.Stream != 2 {
			t.Errorf("%d messages are unacknowledged, and the ack floor is %d", info.NumAckPending, info.AckFloor.Stream)
		}
	})
}

// TestResetAfterAcks: a reset to the ack floor counts acknowledgements that are not in the log yet.
func TestResetAfterAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, disk.NewMem())
		defer w.stop()
		w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"none"}}`, nil)
		w.call("s", "job")
		w.call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`)
		var reset jsapi.ResetResponse
		if w.api("CONSUMER.RESET.S.c", "", &reset); reset.ResetSeq != 2 || reset.NumPending != 0 {
			t.Errorf("reset to %d, with %d messages pending", reset.ResetSeq, reset.NumPending)
		}
	})
}

// TestCreateAgainWithEmptyLists: an application repeats its requests at each start, and the server has only kept them
// in their stored form.
func TestCreateAgainWithEmptyLists(t *testing.T) {
	w := start(t, disk.NewMem())
	for range 2 {
		w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"sources":[],"placement":{"tags":[]}}`, nil)
		w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","action":"create","config":{"durable_name":"c","backoff":[],"filter_subjects":[]}}`, nil)
		w.stop()
		w = start(t, w.fs.Kill())
	}
	w.stop()
}
