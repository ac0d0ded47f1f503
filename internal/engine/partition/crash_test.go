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
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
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
	if *open != "" && !ackConfirmed(w, *open) {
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
			if !ackConfirmed(w, reply) {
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
	w.API("STREAM.INFO.S", "", &info)
	if int(info.State.LastSeq) < stored || info.State.Msgs != info.State.LastSeq {
		w.T.Fatalf("%d messages up to %d, and %d were acknowledged", info.State.Msgs, info.State.LastSeq, stored)
	}
	var c jsapi.ConsumerResponse
	w.API("CONSUMER.INFO.S.c", "", &c)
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
			w.API("STREAM.CREATE.S", settings(), nil)
			for range 6 {
				for range r.IntN(25) {
					randomCall(w, r, settings)
				}
				before, consumers := visibleState(w)
				ends := retention == "interest" && strings.Contains(consumers, "transient") // together with its messages
				w = crashAndRestart(w, r)
				after, consumers := visibleState(w)
				if after != before && !ends {
					t.Fatalf("before the crash:\n%s\nafter it:\n%s", before, after)
				}
				w = crashAndRestart(w, r)
				if again, same := visibleState(w); again != after || same != consumers {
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
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"interest"}`, nil)
	for range 20 {
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","mem_storage":true,"ack_policy":"none"}}`, nil)
		w.Call("s", "x")
		w = w.Kill()
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.S", "", &info); info.State.Msgs > 0 || info.State.Consumers > 0 {
			t.Fatalf("after a start: %+v", info.State)
		}
	}
	w.Stop()
}

// ackConfirmed acknowledges a message, and waits for the confirmation or the failure of the disk.
func ackConfirmed(w *streamtest.Server, reply string) bool {
	done := w.Ask(reply, "+ACK")
	for {
		select {
		case <-done:
			return true
		case answer := <-w.Ask("$JS.API.STREAM.PURGE.S", `{"seq":1}`): // removes nothing, but needs the disk
			if strings.Contains(answer, `"error"`) {
				return false
			}
		}
	}
}

// crashAndRestart kills the server or cuts its power, and starts a new one.
func crashAndRestart(w *streamtest.Server, r *rand.Rand) *streamtest.Server {
	if r.IntN(2) == 0 {
		return w.Kill()
	}
	fs := w.FS.Restart(r.Uint64())
	w.Stop()
	return streamtest.Start(w.T, fs)
}

// randomCall makes a random call, which may be refused.
func randomCall(w *streamtest.Server, r *rand.Rand, settings func() string) {
	subject := []string{"a", "b", "c"}[r.IntN(3)]
	switch n := r.IntN(20); {
	case n < 10:
		header := ""
		if r.IntN(3) == 0 {
			header = fmt.Sprintf("Nats-Msg-Id: %d", r.IntN(5))
		} else if r.IntN(8) == 0 {
			header = "Nats-Rollup: sub"
		}
		w.Publish("s."+subject, header, fmt.Sprint(r.IntN(100)))
	case n < 13:
		w.Call("$JS.API.CONSUMER.CREATE.S."+subject, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":"s.%s","ack_policy":"explicit"}}`, subject, subject))
	case n == 13:
		w.Call("$JS.API.CONSUMER.CREATE.S.transient", fmt.Sprintf(`{"stream_name":"S","config":{"name":"transient","filter_subject":"s.%s","ack_policy":"none","mem_storage":true}}`, subject))
	case n == 14:
		w.Call("$JS.API.CONSUMER.DELETE.S."+subject, "")
	case n == 15:
		w.Call("$JS.API.STREAM.UPDATE.S", settings())
	case n == 16:
		w.Call("$JS.API.STREAM.PURGE.S", fmt.Sprintf(`{"filter":"s.%s","keep":%d}`, subject, r.IntN(2)))
	default:
		if !strings.Contains(w.Call("$JS.API.CONSUMER.INFO.S."+subject, ""), "error") {
			if reply, _, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S."+subject, `{"no_wait":true}`), "\n"); reply != "" {
				w.Call(reply, "+ACK")
			}
		}
	}
}

// visibleState returns what clients see of the messages and the consumers.
func visibleState(w *streamtest.Server) (messages, consumers string) {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", "", &info)
	s := info.State
	messages = fmt.Sprintf("%d messages, %d bytes, %d to %d\n", s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq)
	for seq := s.FirstSeq; seq <= s.LastSeq; seq++ {
		messages += w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n"
	}
	var list jsapi.ConsumerListResponse
	w.API("CONSUMER.LIST.S", "", &list)
	for _, c := range list.Consumers {
		consumers += fmt.Sprintf("%s %+v %d %d\n", c.Name, c.AckFloor, c.NumAckPending, c.NumPending)
	}
	return messages, consumers
}
