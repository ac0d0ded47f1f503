package partition_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestDeadLetters has a worker that fails, gives up or is too late. Each message arrives in the other stream once, even
// if the server stops before it knows that.
func TestDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.DEAD", `{"name":"DEAD","subjects":["dead.>"],"duplicate_window":3600000000000}`, nil)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","max_age":600000000000,"metadata":{"dunlin.dead_letter":"dead.jobs"}}`, nil)
		if answer := w.Call("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","metadata":{"dunlin.dead_letter":"s.dead"}}}`); !strings.Contains(answer, "which the consumer itself reads") {
			t.Errorf("letters to the consumer itself: %s", answer)
		}
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000,"max_deliver":2}}`, nil)
		for _, job := range []string{"spoilt", "ended", "done", "late"} {
			w.Publish("s."+job, "Nats-Msg-Id: "+job+"\r\nCustomer: ann", job)
		}
		replies := w.Pull(3)
		w.Call(replies["ended"], "+TERM no such customer")
		w.Call(replies["done"], "+ACK")
		time.Sleep(1100 * time.Millisecond)
		w.Pull(1)
		time.Sleep(1100 * time.Millisecond) // nobody acknowledges that delivery either
		synctest.Wait()

		dead := func(want int) {
			t.Helper()
			var info jsapi.StreamInfoResponse
			if w.API("STREAM.INFO.DEAD", "", &info); info.State.Msgs != uint64(want) {
				t.Errorf("there are %d dead letters, and not %d", info.State.Msgs, want)
			}
		}
		dead(2)
		w.Stop()
		w = streamtest.Start(t, w.FS)
		defer w.Stop()
		time.Sleep(11 * time.Minute) // "late" expires while the stream is idle
		synctest.Wait()
		dead(3)
		for subject, want := range map[string]string{"spoilt": "max_deliver", "ended": "terminated", "late": "expired"} {
			found := false
			for seq := 1; seq <= 3; seq++ {
				header := storedHeader(w, "DEAD", seq)
				if !strings.Contains(header, "Dunlin-Dead-Subject: s."+subject+"\r\n") {
					continue
				}
				found = true
				for _, field := range []string{"Dunlin-Dead-Reason: " + want, "Dunlin-Dead-Stream: S", "Dunlin-Dead-Consumer: c", "Customer: ann"} {
					if !strings.Contains(header, field+"\r\n") {
						t.Errorf("the letter of %s has no %q:\n%s", subject, field, header)
					}
				}
			}
			if !found {
				t.Errorf("there is no letter of %s", subject)
			}
		}
	})
}

// TestRefusedDeadLetterIsPublishedAgain: the other stream is full at first. Its refusal names it, like a confirmation.
func TestRefusedDeadLetterIsPublishedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.DEAD", `{"name":"DEAD","subjects":["dead"],"max_msgs":1,"discard":"new"}`, nil)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"workqueue","metadata":{"dunlin.dead_letter":"dead"}}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		w.Call("dead", "earlier")
		w.Call("s", "job")
		w.Call(w.Pull(1)["job"], "+TERM")
		time.Sleep(time.Minute)
		w.API("STREAM.PURGE.DEAD", "", nil)
		time.Sleep(10 * time.Second)
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.DEAD", "", &info); info.State.Msgs != 1 {
			t.Errorf("there are %d dead letters, want 1", info.State.Msgs)
		}
	})
}

// TestDeadLetterWaitsForItsStream: that stream has lost its majority, so nothing answers.
func TestDeadLetterWaitsForItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"DEAD","subjects":["dead"],"num_replicas":3}`)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"retention":"workqueue","metadata":{"dunlin.dead_letter":"dead"}}`)
		f.Expect("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
		_, leader := f.Expect("s", "job", `"seq":1`)
		w := f.All()[leader]
		dead := w.Engine.Partition("A", "DEAD")
		f.Mu.Lock()
		f.Drop = func(_ consensus.Node, frame []byte) bool {
			return frame[0] == consensus.FrameKind && binary.LittleEndian.Uint64(frame[1:]) == uint64(dead.ID)
		}
		f.Mu.Unlock()
		for _, s := range f.All() {
			s.Ask("dead", "wakes the leader, which then resigns")
		}
		time.Sleep(20 * time.Second)
		w.Call(w.Pull(1)["job"], "+TERM")
		time.Sleep(time.Minute)
		f.Expect("$JS.API.STREAM.INFO.S", "", `"messages":1`)
	})
}

// TestDeadLettersOfAStreamThatWasCreatedAgain: both messages have the same sequence, and neither is a duplicate.
func TestDeadLettersOfAStreamThatWasCreatedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.DEAD", `{"name":"DEAD","subjects":["dead"]}`, nil)
		for range 2 {
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"workqueue","metadata":{"dunlin.dead_letter":"dead"}}`, nil)
			w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
			w.Call("s", "job")
			w.Call(w.Pull(1)["job"], "+TERM")
			time.Sleep(time.Second)
			w.API("STREAM.DELETE.S", "", nil)
		}
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.DEAD", "", &info); info.State.Msgs != 2 {
			t.Errorf("there are %d dead letters, want 2", info.State.Msgs)
		}
	})
}

// storedHeader returns the header of a stored message.
func storedHeader(w *streamtest.Server, stream string, seq int) string {
	w.T.Helper()
	var got jsapi.MsgGetResponse
	w.API("STREAM.MSG.GET."+stream, fmt.Sprintf(`{"seq":%d}`, seq), &got)
	return string(got.Message.Header)
}
