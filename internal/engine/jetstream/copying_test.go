package jetstream_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
)

// TestCopiesUnderFaults: journals are so small that servers constantly need copies.
func TestCopiesUnderFaults(t *testing.T) {
	for seed := range short.Count(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				underFaults(t, uint64(seed), 10_000, smallJournal)
			})
		})
	}
}

// expect sends a request and checks that the response contains a text.
func (f *flock) expect(subject, body, want string) (answer string, by consensus.Node) {
	f.t.Helper()
	if answer, by = f.request(subject, body); !strings.Contains(answer, want) {
		f.t.Fatalf("%s: %.300s", subject, answer)
	}
	return answer, by
}

// lead makes a server the leader of S.
func (f *flock) lead(by consensus.Node) {
	f.t.Helper()
	for range 20 {
		if _, leader := f.expect("$JS.API.STREAM.INFO.S", "", `"state"`); leader == by {
			return
		}
		f.request("$JS.API.STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, by))
		time.Sleep(3 * time.Second)
	}
	f.t.Fatalf("server %d never leads", by)
}

// look returns everything that users see of S and its consumer c.
func (f *flock) look() string {
	f.t.Helper()
	var all []string
	info, _ := f.expect("$JS.API.STREAM.INFO.S", `{"deleted_details":true}`, `"state"`)
	var stream jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(info), &stream); err != nil {
		f.t.Fatal(err)
	}
	all = append(all, fmt.Sprintf("%+v", stream.State))
	for seq := stream.State.FirstSeq; seq <= stream.State.LastSeq; seq++ {
		message, _ := f.request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq))
		all = append(all, message)
	}
	info, _ = f.expect("$JS.API.CONSUMER.INFO.S.c", "", `"ack_floor"`)
	var consumer jsapi.ConsumerInfo
	if err := json.Unmarshal([]byte(info), &consumer); err != nil {
		f.t.Fatal(err)
	}
	return strings.Join(append(all, fmt.Sprintf("%+v %+v %d", consumer.Delivered.Stream, consumer.AckFloor.Stream, consumer.NumPending)), "\n")
}

// counter counts the copies that servers log.
type counter struct {
	slog.Handler
	copies    *atomic.Int64
	completed *atomic.Int64 // copies that contained only missing data
}

func (c counter) Enabled(context.Context, slog.Level) bool { return true }
func (c counter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "was copied from another server") {
		c.copies.Add(1)
	}
	if strings.Contains(r.Message, "was completed from another server") {
		c.copies.Add(1)
		c.completed.Add(1)
	}
	return nil
}

func newFlock(t *testing.T, sizes journal.Options) *flock {
	f := &flock{t: t, journal: sizes, servers: map[consensus.Node]*world{}, random: rand.New(rand.NewPCG(1, 24)), cut: map[[2]consensus.Node]bool{}}
	for self := range consensus.Node(3) {
		f.start(self+1, disk.NewMem())
	}
	return f
}

func (f *flock) killAll() {
	for self := range f.all() {
		f.kill(self)
	}
}

var smallJournal = journal.Options{FileSize: 64 << 10, Total: 8 << 20, Long: 64 << 10, Batch: 16 << 10, Part: 8 << 10}

// TestFollowerWasAwayForLong: the others' journals no longer contain what a follower lacks. It gets a copy of the
// stream while messages are published, over a connection that loses frames. After that, it has the same data as the
// others.
func TestFollowerWasAwayForLong(t *testing.T) {
	for _, loss := range []int{0, 20} {
		synctest.Test(t, func(t *testing.T) {
			f := newFlock(t, smallJournal)
			f.expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"num_replicas":3,"max_msgs_per_subject":40,"duplicate_window":3600000000000}`, `"did_create":true`)
			f.expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
			_, leader := f.expect("s.0", "first", `"seq":1`)
			away := 1 + leader%3
			body := strings.Repeat("x", 40_000)
			seq := 1
			publish := func(n int) {
				t.Helper()
				for range n {
					seq++
					answer, _ := f.requestWith(fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", seq), fmt.Sprint("s.", seq%7), fmt.Sprint(seq, body))
					if !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
						t.Fatal(answer)
					}
					if seq%10 == 0 {
						f.expect("$JS.API.STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq-5), `_delete_response"`) // a second try finds none
						f.request("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
					}
				}
			}
			publish(100)
			time.Sleep(time.Second)
			fs := f.kill(away)
			publish(200)
			f.mu.Lock()
			f.loss, f.delay = loss, time.Duration(loss)*time.Millisecond
			f.mu.Unlock()
			f.start(away, fs)
			publish(50)
			f.heal()
			time.Sleep(time.Minute)
			want := f.look()
			f.lead(away)
			if got := f.look(); got != want {
				t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
			}
			answer, _ := f.requestWith([]byte("NATS/1.0\r\nNats-Msg-Id: 200\r\n\r\n"), "s.1", "again")
			if !strings.Contains(answer, `"duplicate": true`) || !strings.Contains(answer, `"seq":200`) {
				t.Errorf("a message that was published before: %s", answer)
			}
			publish(1)
			if f.killAll(); f.completed.Load() == 0 {
				t.Errorf("%d copies, and none of only what was missing", f.copies.Load())
			}
		})
	}
}

// TestLeaderDiesDuringACopy: the next leader starts a new copy, even while the third server is away.
func TestLeaderDiesDuringACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, smallJournal)
		f.expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		_, leader := f.expect("s", "first", `"seq":1`)
		away := 1 + leader%3
		fs := f.kill(away)
		for range 200 {
			f.expect("s", strings.Repeat("x", 40_000), `"seq"`)
		}
		time.Sleep(10 * time.Second)
		want := f.look()
		_, leader = f.expect("$JS.API.STREAM.INFO.S", "", `"state"`)
		f.mu.Lock()
		f.delay = time.Second
		f.mu.Unlock()
		f.start(away, fs)
		time.Sleep(2 * time.Second)
		if f.copies.Load() > 0 {
			t.Fatal("the copy was too fast")
		}
		fs = f.kill(leader)
		time.Sleep(time.Minute)
		f.heal()
		time.Sleep(time.Minute) // an election may have taken long
		if f.copies.Load() == 0 {
			t.Error("there is no other copy")
		}
		f.lead(away)
		if got := f.look(); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
		}
		f.start(leader, fs)
		f.killAll()
	})
}

// TestNewReplicaGetsACopy moves a replica to a server that never had the stream. No journal contains the start of the
// stream.
func TestNewReplicaGetsACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, smallJournal)
		f.expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"did_create":true`)
		f.expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 200 {
			f.expect("s", strings.Repeat("x", 40_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute)
		answer, leader := f.expect("$JS.API.STREAM.INFO.S", "", `"state"`)
		old, fresh := consensus.Node(0), consensus.Node(0)
		for self := range f.all() {
			switch {
			case self == leader:
			case strings.Contains(answer, fmt.Sprintf(`"name":"S%d"`, self)):
				old = self
			default:
				fresh = self
			}
		}
		want := f.look()
		f.expect("$JS.API.STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, old), `"success":true`)
		time.Sleep(time.Minute)
		if f.copies.Load() == 0 {
			t.Error("nothing was copied")
		}
		f.lead(fresh)
		if got := f.look(); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", fresh, got, want)
		}
		f.killAll()
	})
}

// TestFollowerGetsOnlyWhatItLacks: a follower was away while messages were published, deleted, overwritten, purged and
// expired.
func TestFollowerGetsOnlyWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, smallJournal)
		f.expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"num_replicas":3,"allow_msg_ttl":true}`, `"did_create":true`)
		f.expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		seq, body, leader := 0, strings.Repeat("x", 40_000), consensus.Node(0)
		publish := func(n int) {
			t.Helper()
			for range n {
				seq++
				header := []byte(nil)
				if seq%9 == 0 {
					header = []byte("NATS/1.0\r\nNats-TTL: 1m\r\n\r\n")
				}
				answer := ""
				if answer, leader = f.requestWith(header, fmt.Sprint("s.", seq%7), fmt.Sprintf("message %d.%s", seq, body)); !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
					t.Fatal(answer)
				}
			}
		}
		publish(300)
		time.Sleep(time.Second)
		away := 1 + leader%3
		fs := f.kill(away)
		f.expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":10}`, `"success":true`)
		f.expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":11,"no_erase":true}`, `"success":true`)
		f.expect("$JS.API.STREAM.PURGE.S", `{"filter":"s.3"}`, `"success":true`)
		f.expect("$JS.API.STREAM.PURGE.S", `{"seq":5}`, `"success":true`)
		publish(300)
		f.request("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
		time.Sleep(2 * time.Minute)
		want, sent, copies, completed := f.look(), 0, f.copies.Load(), f.completed.Load() // slow followers may have received some already
		f.mu.Lock()
		f.drop = func(to consensus.Node, frame []byte) bool {
			if to == away && frame[0] == 5 { // part of a copy
				sent += len(frame)
			}
			return false
		}
		f.mu.Unlock()
		f.start(away, fs)
		time.Sleep(time.Minute)
		f.mu.Lock()
		// It may also get messages again that it stored without hearing of their commit. A copy of the whole stream is larger.
		if most := 400 * len(body); f.completed.Load() != completed+1 || f.copies.Load() != copies+1 || sent > most {
			t.Errorf("%d copies with %d bytes, %d of them of what was missing; at most %d bytes were", f.copies.Load()-copies, sent, f.completed.Load()-completed, most)
		}
		f.drop = nil
		f.mu.Unlock()
		f.lead(away)
		if got := f.look(); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
		}
		copies = f.copies.Load()
		publish(10)
		time.Sleep(time.Minute) // in the meantime, the replicas are compared
		if f.copies.Load() != copies {
			t.Error("the replica differs from the others")
		}
		if fs = f.kill(away).Restart(1); !stored(t, fs, "message 12.") || stored(t, fs, "message 10.") {
			t.Error("the message that was to be overwritten is still there, or another one is not")
		}
		f.killAll()
	})
}

// stored reports whether the files with a server's messages contain a text.
func stored(t *testing.T, fs *disk.Mem, text string) (found bool) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		list, _ := fs.List(filepath.Join("js/messages", dir.Name))
		for _, entry := range list {
			content, err := disk.Read(fs, filepath.Join("js/messages", dir.Name, entry.Name))
			if err != nil {
				t.Fatal(err)
			}
			found = found || bytes.Contains(content, []byte(text))
		}
	}
	return found
}

// TestPowerFailsDuringACopy interrupts the follower's power at every change to its disk, until it has the copy. After
// that, it gets another copy, or has all of the first.
func TestPowerFailsDuringACopy(t *testing.T) {
	t.Run("of everything", func(t *testing.T) { powerFails(t, `"max_msgs":5`, false) })
	t.Run("of what is missing", func(t *testing.T) { powerFails(t, `"max_msgs_per_subject":5`, true) })
}

func powerFails(t *testing.T, limit string, completes bool) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, smallJournal)
		f.expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s","old"],"num_replicas":3,`+limit+`}`, `"did_create":true`)
		f.expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		_, leader := f.expect("old", "first", `"seq":1`)
		f.expect("old", "second", `"seq":2`)
		away := 1 + leader%3
		time.Sleep(2 * time.Minute) // until there are checkpoints
		disks := map[consensus.Node]*disk.Mem{away: f.kill(away)}
		for range 100 {
			f.expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		if completes {
			f.expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":1}`, `"success":true`)
		}
		time.Sleep(10 * time.Second)
		want := f.look()
		for self := range f.all() {
			disks[self] = f.kill(self)
		}
		for at, over := 1, false; !over; at += short.Stride() {
			for self, fs := range disks {
				f.start(self, fs.Restart(uint64(at)))
			}
			fs := f.all()[away].fs
			last := fs.Changes() + at
			fs.CrashAt(last)
			time.Sleep(20 * time.Second)
			over = fs.Changes() < last
			f.start(away, f.kill(away))
			time.Sleep(20 * time.Second)
			f.lead(away)
			if got := f.look(); got != want {
				t.Errorf("after change %d, server %d has\n%.2000s\nwant\n%.2000s", at, away, got, want)
			}
			f.killAll()
		}
		if f.copies.Load() == 0 || completes != (f.completed.Load() > 0) {
			t.Errorf("%d copies, %d of them of what was missing", f.copies.Load(), f.completed.Load())
		}
	})
}
