package quota_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestAnotherProgramFillsTheDisk: from any write on, the disk is full, except for space that the journal has reserved.
// Readers continue, and once there is space again, the stream accepts messages without a restart. No acknowledged
// message is lost.
func TestAnotherProgramFillsTheDisk(t *testing.T) {
	for from := int64(1); from < 60; from += 3 {
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			t.Parallel()
			fs := disk.NewMem()
			w := streamtest.Start(t, fs)
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
			var writes atomic.Int64
			var space atomic.Bool
			fs.Script(func(op disk.Op, name string) error {
				if !strings.HasSuffix(name, ".journal") && (op == disk.OpWrite || op == disk.OpCreate) && writes.Add(1) >= from && !space.Load() {
					return syscall.ENOSPC
				}
				return nil
			})
			body, acked := strings.Repeat("x", 5000), 0
			var answers []<-chan string
			for writes.Load() < from {
				for range 20 {
					answers = append(answers, w.Ask("s.a", body))
				}
				w.API("STREAM.INFO.S", "", nil)
			}
			if got := w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`); from > 30 && got != body {
				t.Errorf("reading: %.200s", got)
			}
			space.Store(true)
			testkit.Eventually(t, "messages are taken again", func() bool { return !strings.Contains(w.Call("s.a", "x"), "error") })
			count := func(c <-chan string) {
				var ack jsapi.PubAckResponse
				if _, text, _ := strings.Cut(<-c, "\n"); json.Unmarshal([]byte(text), &ack) == nil && ack.Error == nil {
					acked++
				}
			}
			for _, c := range answers {
				count(c)
			}
			acked++
			for range 2 {
				var info jsapi.StreamInfoResponse
				w.API("STREAM.INFO.S", "", &info)
				if int(info.State.Msgs) != acked {
					t.Fatalf("there are %d messages, and %d were acknowledged", info.State.Msgs, acked)
				}
				w.Stop()
				w = streamtest.Start(t, fs.Restart(1))
			}
			w.Stop()
		})
	}
}

// TestAcknowledgedWithoutSpace: acknowledgements that do not even fit into the journal's reserve are not forgotten.
// Once there is space, they are confirmed.
func TestAcknowledgedWithoutSpace(t *testing.T) {
	const whole = 1 << 30
	fs := disk.NewMem()
	fs.SetSpace(whole)
	w := streamtest.Start(t, fs)
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue"}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","max_ack_pending":-1}}`, nil)
	all := 2000
	for range all {
		if answer := w.Call("s.a", "x"); strings.Contains(answer, "error") {
			t.Fatal(answer)
		}
	}
	free, err := fs.Free("")
	if err != nil {
		t.Fatal(err)
	}
	fs.SetSpace(whole - free)
	testkit.Eventually(t, "messages are refused", func() bool {
		refused := strings.Contains(w.Call("s.a", "x"), "insufficient storage resources available")
		if !refused {
			all++
		}
		return refused
	})
	var waiting <-chan string
	done := 0
	for ; waiting == nil && done < all; done++ {
		reply, _, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n")
		confirmed := w.Ask(reply, "+ACK")
		select {
		case <-confirmed:
		case <-time.After(500 * time.Millisecond):
			waiting = confirmed
		}
	}
	if waiting == nil {
		t.Fatal("the reserve was large enough")
	}
	fs.SetSpace(whole)
	select {
	case <-waiting:
	case <-time.After(streamtest.Patience):
		t.Fatalf("acknowledgement %d is not confirmed when there is space again", done)
	}
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", "", &info)
	if int(info.State.Msgs) != all-done {
		t.Errorf("%d messages are left after %d of %d were done", info.State.Msgs, done, all)
	}
}

// TestAServerStartsOnAFullDisk: stored messages can be read, acknowledged and deleted. Once there is space, new ones
// are accepted.
func TestAServerStartsOnAFullDisk(t *testing.T) {
	const whole = 1 << 30
	fs := disk.NewMem()
	fs.SetSpace(whole)
	w := streamtest.Start(t, fs)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	for range 100 {
		if answer := w.Call("s.a", strings.Repeat("x", 5000)); strings.Contains(answer, "error") {
			t.Fatal(answer)
		}
	}
	free, err := fs.Free("")
	if err != nil {
		t.Fatal(err)
	}
	fs.SetSpace(whole - free)
	for range 3 {
		w.Stop()
		w = streamtest.Start(t, fs)
		w.Call(w.Pull(1)[strings.Repeat("x", 5000)], "+ACK")
		if answer := w.Call("s.a", "x"); !strings.Contains(answer, "insufficient storage resources available") {
			t.Errorf("a message for the full disk: %s", answer)
		}
	}
	defer w.Stop()
	fs.SetSpace(whole)
	testkit.Eventually(t, "messages are taken again", func() bool { return !strings.Contains(w.Call("s.a", "x"), "error") })
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", "", &info)
	if info.State.Msgs != 101 {
		t.Errorf("there are %d messages, and 101 were acknowledged", info.State.Msgs)
	}
}
