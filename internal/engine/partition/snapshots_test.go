package partition_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestSnapshotsUnderFaults: journals are so small that servers constantly need snapshots.
func TestSnapshotsUnderFaults(t *testing.T) {
	for seed := range short.Count(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				publishUnderFaults(t, uint64(seed), 10_000, streamtest.SmallJournal)
			})
		})
	}
}

// TestFollowerWasAwayForLong: the others' journals no longer contain what a follower lacks. It gets a snapshot while
// messages are published, over a connection that loses frames. After that, it has the same data as the others.
func TestFollowerWasAwayForLong(t *testing.T) {
	for _, loss := range []int{0, 20} {
		synctest.Test(t, func(t *testing.T) {
			f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
			f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"num_replicas":3,"max_msgs_per_subject":40,"duplicate_window":3600000000000}`, `"did_create":true`)
			f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
			_, leader := f.Expect("s.0", "first", `"seq":1`)
			away := 1 + leader%3
			body := strings.Repeat("x", 40_000)
			seq := 1
			publish := func(n int) {
				t.Helper()
				for range n {
					seq++
					answer, _ := f.RequestWithHeader(fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", seq), fmt.Sprint("s.", seq%7), fmt.Sprint(seq, body))
					if !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
						t.Fatal(answer)
					}
					if seq%10 == 0 {
						f.Expect("$JS.API.STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq-5), `_delete_response"`) // a second try finds none
						f.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
					}
				}
			}
			publish(100)
			time.Sleep(time.Second)
			fs := f.Kill(away)
			publish(200)
			f.Mu.Lock()
			f.Loss, f.Delay = loss, time.Duration(loss)*time.Millisecond
			f.Mu.Unlock()
			f.Start(away, fs)
			publish(50)
			f.Heal()
			time.Sleep(time.Minute)
			want := describeStream(f)
			makeLeader(f, away)
			if got := describeStream(f); got != want {
				t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
			}
			answer, _ := f.RequestWithHeader([]byte("NATS/1.0\r\nNats-Msg-Id: 200\r\n\r\n"), "s.1", "again")
			if !strings.Contains(answer, `"duplicate": true`) || !strings.Contains(answer, `"seq":200`) {
				t.Errorf("a message that was published before: %s", answer)
			}
			publish(1)
			if f.KillAll(); f.IncrementalSnapshots.Load() == 0 {
				t.Errorf("%d snapshots, and none of only what was missing", f.Snapshots.Load())
			}
		})
	}
}

// TestLeaderDiesDuringASnapshot: the next leader starts a new snapshot, even while the third server is away.
func TestLeaderDiesDuringASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		_, leader := f.Expect("s", "first", `"seq":1`)
		away := 1 + leader%3
		fs := f.Kill(away)
		for range 200 {
			f.Expect("s", strings.Repeat("x", 40_000), `"seq"`)
		}
		time.Sleep(10 * time.Second)
		want := describeStream(f)
		_, leader = f.Expect("$JS.API.STREAM.INFO.S", "", `"state"`)
		f.Mu.Lock()
		f.Delay = time.Second
		f.Mu.Unlock()
		f.Start(away, fs)
		time.Sleep(2 * time.Second)
		if f.Snapshots.Load() > 0 {
			t.Fatal("the snapshot was too fast")
		}
		fs = f.Kill(leader)
		time.Sleep(time.Minute)
		f.Heal()
		time.Sleep(time.Minute) // an election may have taken long
		if f.Snapshots.Load() == 0 {
			t.Error("there is no other snapshot")
		}
		makeLeader(f, away)
		if got := describeStream(f); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
		}
		f.Start(leader, fs)
		f.KillAll()
	})
}

// TestNewReplicaGetsASnapshot moves a replica to a server that never had the stream. No journal contains the start of the
// stream.
func TestNewReplicaGetsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 200 {
			f.Expect("s", strings.Repeat("x", 40_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute)
		answer, leader := f.Expect("$JS.API.STREAM.INFO.S", "", `"state"`)
		old, fresh := consensus.Node(0), consensus.Node(0)
		for self := range f.All() {
			switch {
			case self == leader:
			case strings.Contains(answer, fmt.Sprintf(`"name":"S%d"`, self)):
				old = self
			default:
				fresh = self
			}
		}
		want := describeStream(f)
		f.Expect("$JS.API.STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, old), `"success":true`)
		time.Sleep(time.Minute)
		if f.Snapshots.Load() == 0 {
			t.Error("nothing was copied")
		}
		makeLeader(f, fresh)
		if got := describeStream(f); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", fresh, got, want)
		}
		f.KillAll()
	})
}

// TestFollowerGetsOnlyWhatItLacks: a follower was away while messages were published, deleted, overwritten, purged and
// expired.
func TestFollowerGetsOnlyWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"num_replicas":3,"allow_msg_ttl":true}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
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
				if answer, leader = f.RequestWithHeader(header, fmt.Sprint("s.", seq%7), fmt.Sprintf("message %d.%s", seq, body)); !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
					t.Fatal(answer)
				}
			}
		}
		publish(300)
		time.Sleep(time.Second)
		away := 1 + leader%3
		fs := f.Kill(away)
		f.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":10}`, `"success":true`)
		f.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":11,"no_erase":true}`, `"success":true`)
		f.Expect("$JS.API.STREAM.PURGE.S", `{"filter":"s.3"}`, `"success":true`)
		f.Expect("$JS.API.STREAM.PURGE.S", `{"seq":5}`, `"success":true`)
		publish(300)
		f.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
		time.Sleep(2 * time.Minute)
		want, sent, snapshots, incremental := describeStream(f), 0, f.Snapshots.Load(), f.IncrementalSnapshots.Load() // slow followers may have received some already
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool {
			if to == away && frame[0] == 5 { // part of a snapshot
				sent += len(frame)
			}
			return false
		}
		f.Mu.Unlock()
		f.Start(away, fs)
		time.Sleep(time.Minute)
		f.Mu.Lock()
		// It may also get messages again that it stored without learning of their commit. A full snapshot is larger.
		if limit := 400 * len(body); f.IncrementalSnapshots.Load() != incremental+1 || f.Snapshots.Load() != snapshots+1 || sent > limit {
			t.Errorf("%d snapshots with %d bytes, %d of them of what was missing; at most %d bytes were", f.Snapshots.Load()-snapshots, sent, f.IncrementalSnapshots.Load()-incremental, limit)
		}
		f.Drop = nil
		f.Mu.Unlock()
		makeLeader(f, away)
		if got := describeStream(f); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", away, got, want)
		}
		snapshots = f.Snapshots.Load()
		publish(10)
		time.Sleep(time.Minute) // in the meantime, the replicas are compared
		if f.Snapshots.Load() != snapshots {
			t.Error("the replica differs from the others")
		}
		if fs = f.Kill(away).Restart(1); !streamtest.MessagesContain(t, fs, "message 12.") || streamtest.MessagesContain(t, fs, "message 10.") {
			t.Error("the message that was to be overwritten is still there, or another one is not")
		}
		f.KillAll()
	})
}

// TestPowerFailsDuringASnapshot interrupts the follower's power at every change to its disk, until it has the snapshot.
// After that, it gets another snapshot, or has all of the first.
func TestPowerFailsDuringASnapshot(t *testing.T) {
	t.Run("of everything", func(t *testing.T) { powerFails(t, `"max_msgs":5`, false) })
	t.Run("of what is missing", func(t *testing.T) { powerFails(t, `"max_msgs_per_subject":5`, true) })
}

func powerFails(t *testing.T, limit string, completes bool) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s","old"],"num_replicas":3,`+limit+`}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		_, leader := f.Expect("old", "first", `"seq":1`)
		f.Expect("old", "second", `"seq":2`)
		away := 1 + leader%3
		time.Sleep(2 * time.Minute) // until there are checkpoints
		disks := map[consensus.Node]*disk.Mem{away: f.Kill(away)}
		for range 100 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		if completes {
			f.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":1}`, `"success":true`)
		}
		time.Sleep(10 * time.Second)
		want := describeStream(f)
		for self := range f.All() {
			disks[self] = f.Kill(self)
		}
		for at, over := 1, false; !over; at += short.Stride() {
			for self, fs := range disks {
				f.Start(self, fs.Restart(uint64(at)))
			}
			fs := f.All()[away].FS
			last := fs.Changes() + at
			fs.CrashAt(last)
			time.Sleep(20 * time.Second)
			over = fs.Changes() < last
			f.Start(away, f.Kill(away))
			time.Sleep(20 * time.Second)
			makeLeader(f, away)
			if got := describeStream(f); got != want {
				t.Errorf("after change %d, server %d has\n%.2000s\nwant\n%.2000s", at, away, got, want)
			}
			f.KillAll()
		}
		if f.Snapshots.Load() == 0 || completes != (f.IncrementalSnapshots.Load() > 0) {
			t.Errorf("%d snapshots, %d of them of what was missing", f.Snapshots.Load(), f.IncrementalSnapshots.Load())
		}
	})
}

// makeLeader makes a server the leader of S.
func makeLeader(f *streamtest.Cluster, by consensus.Node) {
	f.T.Helper()
	for range 20 {
		if _, leader := f.Expect("$JS.API.STREAM.INFO.S", "", `"state"`); leader == by {
			return
		}
		f.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, by))
		time.Sleep(3 * time.Second)
	}
	f.T.Fatalf("server %d never leads", by)
}

// describeStream returns everything that clients see of S and its consumer c.
func describeStream(f *streamtest.Cluster) string {
	f.T.Helper()
	var all []string
	info, _ := f.Expect("$JS.API.STREAM.INFO.S", `{"deleted_details":true}`, `"state"`)
	var stream jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(info), &stream); err != nil {
		f.T.Fatal(err)
	}
	all = append(all, fmt.Sprintf("%+v", stream.State))
	for seq := stream.State.FirstSeq; seq <= stream.State.LastSeq; seq++ {
		message, _ := f.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq))
		all = append(all, message)
	}
	info, _ = f.Expect("$JS.API.CONSUMER.INFO.S.c", "", `"ack_floor"`)
	var consumer jsapi.ConsumerInfo
	if err := json.Unmarshal([]byte(info), &consumer); err != nil {
		f.T.Fatal(err)
	}
	return strings.Join(append(all, fmt.Sprintf("%+v %+v %d", consumer.Delivered.Stream, consumer.AckFloor.Stream, consumer.NumPending)), "\n")
}

// publishUnderFaults publishes while one or all servers lose their power, connections are interrupted in one or both
// directions, and frames are lost, delayed and reordered. Each message has an id, so that a publisher may repeat it.
func publishUnderFaults(t *testing.T, seed uint64, size int, sizes journal.Options) {
	f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Journal, c.Random = sizes, rand.New(rand.NewPCG(seed, 24)) })
	if answer, _ := f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
		t.Fatal(answer)
	}
	faults := rand.New(rand.NewPCG(seed, 25))
	acked := map[uint64]string{}
	for n := range 300 {
		if n%6 == 0 {
			f.InjectFault(faults)
		}
		body := fmt.Sprint("message ", n, strings.Repeat("x", size))
		answer, _ := f.RequestWithHeader(fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", n), "s", body)
		var ack jsapi.PubAck
		if err := json.Unmarshal([]byte(answer), &ack); err != nil || ack.Seq == 0 {
			t.Fatalf("message %d: %s %v", n, answer, err)
		}
		if was := acked[ack.Seq]; was != "" {
			t.Fatalf("%q and %q have the sequence %d", was, body, ack.Seq)
		}
		acked[ack.Seq] = body
	}
	f.Heal()
	for range 3 { // each server becomes the leader, or has agreed with one
		list, leader := f.Messages()
		if len(list) != len(acked) {
			t.Errorf("server %d has %d messages, and %d were acknowledged", leader, len(list), len(acked))
		}
		for seq, body := range acked {
			if int(seq) > len(list) || list[seq-1] != body {
				t.Fatalf("server %d has %d messages, and not %q at %d", leader, len(list), body, seq)
			}
		}
		f.Start(leader, f.Kill(leader))
	}
	f.KillAll()
}
