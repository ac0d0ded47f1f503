package jetstream_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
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
			w := start(t, fs)
			w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
			stored, settled := 0, uint64(0)
			for range 3 {
				fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
				stored, settled = work(w, r, stored, settled)
				w.stop()
				if r.IntN(2) == 0 {
					fs = fs.Kill()
					w = start(t, fs)
					check(w, stored, settled)
					fs.CrashAt(fs.Changes() + 1 + r.IntN(20))
					stored, settled = work(w, r, stored, settled)
					w.stop()
				}
				fs = fs.Restart(r.Uint64())
				w = start(t, fs)
				check(w, stored, settled)
			}
			w.stop()
		})
	}
}

// work publishes until the disk fails. It returns how many messages were acknowledged, and the last one whose
// consumption was confirmed.
func work(w *world, r *rand.Rand, stored int, settled uint64) (int, uint64) {
	for {
		var acks []<-chan string
		for range 1 + r.IntN(5) {
			acks = append(acks, w.ask("s.a", fmt.Sprint("m", r.IntN(1000))))
		}
		for _, c := range acks {
			var ack jsapi.PubAckResponse
			_, text, _ := strings.Cut(<-c, "\n")
			if err := json.Unmarshal([]byte(text), &ack); err != nil || ack.Error != nil {
				return stored, settled
			}
			stored = max(stored, int(ack.Seq))
		}
		got := <-w.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`) // or an error because the stream has stopped
		reply, _, _ := strings.Cut(got, "\n")
		if to, ok := jsapi.ParseAckAddress([]byte(reply)); ok {
			if !w.confirms(reply) {
				return stored, settled
			}
			settled = max(settled, to.StreamSeq)
		}
	}
}

// confirms acknowledges a message, and waits for the confirmation or the failure of the disk.
func (w *world) confirms(reply string) bool {
	done := w.ask(reply, "+ACK")
	for {
		select {
		case <-done:
			return true
		case answer := <-w.ask("$JS.API.STREAM.PURGE.S", `{"seq":1}`): // removes nothing, but needs the disk
			if strings.Contains(answer, `"error"`) {
				return false
			}
		}
	}
}

func check(w *world, stored int, settled uint64) {
	w.t.Helper()
	var info jsapi.StreamInfoResponse
	w.api("STREAM.INFO.S", "", &info)
	if int(info.State.LastSeq) < stored || info.State.Msgs != info.State.LastSeq {
		w.t.Fatalf("%d messages up to %d, and %d were acknowledged", info.State.Msgs, info.State.LastSeq, stored)
	}
	var c jsapi.ConsumerResponse
	w.api("CONSUMER.INFO.S.c", "", &c)
	if c.AckFloor.Stream < settled {
		w.t.Fatalf("the consumer has settled up to %d, and was told of %d", c.AckFloor.Stream, settled)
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
			w := start(t, disk.NewMem())
			const config = `{"name":"S","subjects":["s.*"],"retention":%q,"max_msgs":%d,"discard":%q,"allow_rollup_hdrs":true}`
			retention := []string{"limits", "interest", "workqueue"}[r.IntN(3)]
			settings := func() string {
				return fmt.Sprintf(config, retention, 3+r.IntN(20), []string{"old", "new"}[r.IntN(2)])
			}
			w.api("STREAM.CREATE.S", settings(), nil)
			for range 6 {
				for range r.IntN(25) {
					w.something(r, settings)
				}
				before, consumers := w.snapshot()
				ends := retention == "interest" && strings.Contains(consumers, "passing") // together with its messages
				w = w.crash(r)
				after, consumers := w.snapshot()
				if after != before && !ends {
					t.Fatalf("before the crash:\n%s\nafter it:\n%s", before, after)
				}
				w = w.crash(r)
				if again, same := w.snapshot(); again != after || same != consumers {
					t.Fatalf("after a crash:\n%s%s\nafter the next one:\n%s%s", after, consumers, again, same)
				}
			}
			w.stop()
		})
	}
}

func (w *world) crash(r *rand.Rand) *world {
	if r.IntN(2) == 0 {
		return w.kill()
	}
	fs := w.fs.Restart(r.Uint64())
	w.stop()
	return start(w.t, fs)
}

// something makes a random call, which may be refused.
func (w *world) something(r *rand.Rand, settings func() string) {
	subject := []string{"a", "b", "c"}[r.IntN(3)]
	switch n := r.IntN(20); {
	case n < 10:
		header := ""
		if r.IntN(3) == 0 {
			header = fmt.Sprintf("Nats-Msg-Id: %d", r.IntN(5))
		} else if r.IntN(8) == 0 {
			header = "Nats-Rollup: sub"
		}
		w.publish("s."+subject, header, fmt.Sprint(r.IntN(100)))
	case n < 13:
		w.call("$JS.API.CONSUMER.CREATE.S."+subject, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":"s.%s","ack_policy":"explicit"}}`, subject, subject))
	case n == 13:
		w.call("$JS.API.CONSUMER.CREATE.S.passing", fmt.Sprintf(`{"stream_name":"S","config":{"name":"passing","filter_subject":"s.%s","ack_policy":"none","mem_storage":true}}`, subject))
	case n == 14:
		w.call("$JS.API.CONSUMER.DELETE.S."+subject, "")
	case n == 15:
		w.call("$JS.API.STREAM.UPDATE.S", settings())
	case n == 16:
		w.call("$JS.API.STREAM.PURGE.S", fmt.Sprintf(`{"filter":"s.%s","keep":%d}`, subject, r.IntN(2)))
	default:
		if !strings.Contains(w.call("$JS.API.CONSUMER.INFO.S."+subject, ""), "error") {
			if reply, _, _ := strings.Cut(<-w.ask("$JS.API.CONSUMER.MSG.NEXT.S."+subject, `{"no_wait":true}`), "\n"); reply != "" {
				w.call(reply, "+ACK")
			}
		}
	}
}

// snapshot returns what clients see of the messages and the consumers.
func (w *world) snapshot() (messages, consumers string) {
	w.t.Helper()
	var info jsapi.StreamInfoResponse
	w.api("STREAM.INFO.S", "", &info)
	s := info.State
	messages = fmt.Sprintf("%d messages, %d bytes, %d to %d\n", s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq)
	for seq := s.FirstSeq; seq <= s.LastSeq; seq++ {
		messages += w.call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n"
	}
	var list jsapi.ConsumerListResponse
	w.api("CONSUMER.LIST.S", "", &list)
	for _, c := range list.Consumers {
		consumers += fmt.Sprintf("%s %+v %d %d\n", c.Name, c.AckFloor, c.NumAckPending, c.NumPending)
	}
	return messages, consumers
}

// TestMessagesOfAConsumerThatEnded: when the server stops, a consumer that is only in memory ends, and so do the
// messages that were only kept for it. After the restart, no client sees them.
func TestMessagesOfAConsumerThatEnded(t *testing.T) {
	w := start(t, disk.NewMem())
	w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"interest"}`, nil)
	for range 20 {
		w.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","mem_storage":true,"ack_policy":"none"}}`, nil)
		w.call("s", "x")
		w = w.kill()
		var info jsapi.StreamInfoResponse
		if w.api("STREAM.INFO.S", "", &info); info.State.Msgs > 0 || info.State.Consumers > 0 {
			t.Fatalf("after a start: %+v", info.State)
		}
	}
	w.stop()
}
