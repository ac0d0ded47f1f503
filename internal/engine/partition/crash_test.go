package partition_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestAcknowledgedSurvivesACrash cuts the power at any write or sync, while messages are published, delivered and
// acknowledged. Alternatively, it kills the server there, and cuts the power soon after the next one has read what the
// system had in its cache.
func TestAcknowledgedSurvivesACrash(t *testing.T) {
	for seed := range short.Count(uint64(20)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			fs := disk.NewMem()
			w := streamtest.Start(t, fs)
			w.Api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			w.Api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
			stored, settled, open := 0, uint64(0), ""
			for range 3 {
				fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
				stored, settled = work(w, r, stored, settled, &open)
				w.Stop()
				if r.IntN(2) == 0 {
					fs = fs.Kill()
					w = streamtest.Start(t, fs)
					check(w, stored, settled)
					fs.CrashAt(fs.Changes() + 1 + r.IntN(20))
					stored, settled = work(w, r, stored, settled, &open)
					w.Stop()
				}
				fs = fs.Restart(r.Uint64())
				w = streamtest.Start(t, fs)
				check(w, stored, settled)
			}
			w.Stop()
		})
	}
}

// work publishes until the disk fails. It returns how many messages were acknowledged, and the last one whose
// consumption was confirmed. open is the reply subject of a delivery whose acknowledgement is not confirmed. That is
// repeated first: the log may have the delivery alone, which would hold back the ack floor.
func work(w *streamtest.Server, r *rand.Rand, stored int, settled uint64, open *string) (int, uint64) {
	if *open != "" && !w.Confirms(*open) {
		return stored, settled
	}
	*open = ""
	for {
		var acks []<-chan string
		for range 1 + r.IntN(5) {
			acks = append(acks, w.Ask("s.a", fmt.Sprint("m", r.IntN(1000))))
		}
		for _, c := range acks {
			var ack jsapi.PubAckResponse
			_, text, _ := strings.Cut(<-c, "\n")
			if err := json.Unmarshal([]byte(text), &ack); err != nil || ack.Error != nil {
				return stored, settled
			}
			stored = max(stored, int(ack.Seq))
		}
		got := <-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`) // or an error because the stream has stopped
		reply, _, _ := strings.Cut(got, "\n")
		if to, ok := jsapi.ParseAckAddress([]byte(reply)); ok {
			if !w.Confirms(reply) {
				*open = reply
				return stored, settled
			}
			settled = max(settled, to.StreamSeq)
		}
	}
}

func check(w *streamtest.Server, stored int, settled uint64) {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.Api("STREAM.INFO.S", "", &info)
	if int(info.State.LastSeq) < stored || info.State.Msgs != info.State.LastSeq {
		w.T.Fatalf("%d messages up to %d, and %d were acknowledged", info.State.Msgs, info.State.LastSeq, stored)
	}
	var c jsapi.ConsumerResponse
	w.Api("CONSUMER.INFO.S.c", "", &c)
	if c.AckFloor.Stream < settled {
		w.T.Fatalf("the consumer has settled up to %d, and was told of %d", c.AckFloor.Stream, settled)
	}
}

// TestTwoCrashesInARow lets a server work, and then kills it or cuts its power. The next server does a little, or
// nothing, and ends in the same way. Each time, the messages must be the same as before, and the state found by one
// start must also be found by the next.
func TestTwoCrashesInARow(t *testing.T) {
	for seed := range short.Count(uint64(12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 23))
			w := streamtest.Start(t, disk.NewMem())
			const config = `{"name":"S","subjects":["s.*"],"retention":%q,"max_msgs":%d,"discard":%q,"allow_rollup_hdrs":true}`
			retention := []string{"limits", "interest", "workqueue"}[r.IntN(3)]
			settings := func() string {
				return fmt.Sprintf(config, retention, 3+r.IntN(20), []string{"old", "new"}[r.IntN(2)])
			}
			w.Api("STREAM.CREATE.S", settings(), nil)
			for range 6 {
				for range r.IntN(25) {
					w.Something(r, settings)
				}
				before, consumers := w.Snapshot()
				ends := retention == "interest" && strings.Contains(consumers, "passing") // together with its messages
				w = w.Crash(r)
				after, consumers := w.Snapshot()
				if after != before && !ends {
					t.Fatalf("before the crash:\n%s\nafter it:\n%s", before, after)
				}
				w = w.Crash(r)
				if again, same := w.Snapshot(); again != after || same != consumers {
					t.Fatalf("after a crash:\n%s%s\nafter the next one:\n%s%s", after, consumers, again, same)
				}
			}
			w.Stop()
		})
	}
}

// TestMessagesOfAConsumerThatEnded: when the server stops, a consumer that is only in memory ends, and so do the
// messages that were only kept for it. After the restart, no client sees them.
func TestMessagesOfAConsumerThatEnded(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	w.Api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"interest"}`, nil)
	for range 20 {
		w.Api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","mem_storage":true,"ack_policy":"none"}}`, nil)
		w.Call("s", "x")
		w = w.Kill()
		var info jsapi.StreamInfoResponse
		if w.Api("STREAM.INFO.S", "", &info); info.State.Msgs > 0 || info.State.Consumers > 0 {
			t.Fatalf("after a start: %+v", info.State)
		}
	}
	w.Stop()
}
