package streamapi_test

import (
	"crypto/sha512"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

const always = 1 << 30

// TestBackupAndRestore: a stream is restored in the same state, while clients continue.
func TestBackupAndRestore(t *testing.T) {
	for _, storage := range []string{"file", "memory"} {
		t.Run(storage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				defer w.Stop()
				config := `{"name":"S","subjects":["s.*"],"max_msgs_per_subject":2,"allow_msg_ttl":true,"first_seq":100,"storage":"` + storage + `"}`
				w.API("STREAM.CREATE.S", config, nil)
				w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","filter_subject":"s.1"}}`, nil)
				for n := range 300 {
					w.Publish(fmt.Sprint("s.", n%100), fmt.Sprintf("Nats-Msg-Id: %d", n), fmt.Sprint("message ", n, strings.Repeat("x", n)))
				}
				replies := w.Pull(1)
				synctest.Wait()
				before := describeStream(w)
				b := receiveBackup(w, "chunks", always)
				over := subscribe(w, "$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S")
				var q jsapi.SnapshotResponse
				w.API("STREAM.SNAPSHOT.S", `{"deliver_subject":"chunks","chunk_size":1024,"window_size":2048}`, &q)
				if q.State.Msgs != 200 || q.Config.Name != "S" {
					t.Errorf("%+v", q)
				}
				if end := <-b.ended; end != "NATS/1.0 204\r\n\r\n" || b.chunks < 3 {
					t.Errorf("%d chunks end with %q", b.chunks, end)
				}
				if done := <-over; strings.Contains(done, `"error"`) {
					t.Error(done)
				}
				w.API("STREAM.DELETE.S", "", nil)
				if answer := restoreArchive(w, config, b.archive.String()); strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
				if after := describeStream(w); after != before {
					t.Errorf("the stream was\n%s\nand is\n%s", before, after)
				}
				if answer := w.Publish("s.1", "Nats-Msg-Id: 250", "again"); !strings.Contains(answer, `"duplicate": true`) {
					t.Error(answer)
				}
				for _, reply := range replies {
					w.Call(reply, "+ACK") // for a message that the client received before
				}
				var c jsapi.ConsumerResponse
				if w.API("CONSUMER.INFO.S.c", "", &c); c.AckFloor.Consumer != 1 || c.NumPending != 1 {
					t.Errorf("%+v", c.ConsumerInfo)
				}
			})
		})
	}
}

// TestBackupIsAborted: if a client stops confirming chunks, or is not subscribed, its backup ends.
func TestBackupIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"]}`, nil)
		for n := range 50 {
			w.Call("s.a", fmt.Sprintf("%x", sha512.Sum512([]byte{byte(n)}))) // this does not compress well
		}
		over := subscribe(w, "$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S")
		b := receiveBackup(w, "chunks", 1)
		w.API("STREAM.SNAPSHOT.S", `{"deliver_subject":"chunks","chunk_size":1024,"window_size":1024}`, nil)
		if end := <-b.ended; end != "NATS/1.0 408 No Flow Response\r\n\r\n" || b.chunks != 2 {
			t.Errorf("%d chunks end with %q", b.chunks, end)
		}
		if done := <-over; !strings.Contains(done, `"error":"no flow response"`) {
			t.Error(done)
		}
		begun := time.Now()
		w.API("STREAM.SNAPSHOT.S", `{"deliver_subject":"nobody","chunk_size":1024}`, nil)
		if done := <-over; !strings.Contains(done, `"error":"no interest"`) || time.Since(begun) != 2*time.Second {
			t.Error(done, time.Since(begun))
		}
		for body, says := range map[string]string{
			"": "bad request", "{}": "bad request", `{"deliver_subject":"a.*"}`: "deliver subject not valid", `{"deliver_subject":"s.a"}`: "deliver subject not valid",
		} {
			if answer := w.Call("$JS.API.STREAM.SNAPSHOT.S", body); !strings.Contains(answer, says) {
				t.Errorf("%s: %s", body, answer)
			}
		}
	})
}

// TestRestoreOnThreeServers: the replicas of a restored stream are equal, and one of them may fail.
func TestRestoreOnThreeServers(t *testing.T) {
	for _, config := range []string{`,"num_replicas":3`, `,"num_replicas":3,"storage":"memory"`, `,"num_replicas":1`, `,"num_replicas":1,"storage":"memory"`} {
		t.Run(config, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := streamtest.NewCluster(t)
				answer, by := f.Request("$JS.API.STREAM.RESTORE.S", `{"config":`+fmt.Sprintf(asRecorded, config)+`,"state":{}}`)
				_, subj, ok := strings.Cut(answer, `"deliver_subject":"`)
				if !ok {
					t.Fatal(answer)
				}
				subj = strings.TrimSuffix(subj, `"}`)
				w := f.All()[by]
				w.Call(subj, recorded(t, "current.s2"))
				if answer := w.Call(subj, ""); strings.Contains(answer, "error") || !strings.Contains(answer, `"messages":14,`) {
					t.Fatal(answer)
				}
				f.Until("$JS.API.CONSUMER.INFO.S.work", "", `"ack_floor":{"consumer_seq":2,"stream_seq":4`)
				if !strings.Contains(config, "3") {
					f.KillAll()
					return
				}
				time.Sleep(time.Minute) // until the others have copied it
				for range 3 {
					answer, leader := f.Request("s.a", "more")
					if !strings.Contains(answer, `"seq"`) {
						t.Fatal(answer)
					}
					if answer, _ := f.Request("$JS.API.STREAM.MSG.GET.S", `{"seq":16}`); !strings.Contains(answer, `"subject":"s.t"`) {
						t.Errorf("server %d: %s", leader, answer)
					}
					f.Start(leader, f.Kill(leader))
					time.Sleep(time.Minute)
				}
				for self, w := range f.All() {
					if fault := w.Engine.Health("A", "S", ""); fault != nil {
						t.Errorf("server %d: %+v", self, fault)
					}
				}
				f.KillAll()
			})
		})
	}
}

// subscribe collects the messages published to a subject.
func subscribe(w *streamtest.Server, subj string) <-chan string {
	c := make(chan string, 100)
	w.Client.Subscribe(subj, "", func(m *local.Msg) { c <- string(m.Payload) })
	return c
}

// backup is the archive that a client has received.
type backup struct {
	archive strings.Builder
	chunks  int
	ended   chan string // the header of the last message
}

// receiveBackup subscribes to the chunks, and confirms the given number of them.
func receiveBackup(w *streamtest.Server, subj string, confirms int) *backup {
	b := &backup{ended: make(chan string, 1)}
	w.Client.Subscribe(subj, "", func(m *local.Msg) {
		if len(m.Payload) == 0 {
			b.ended <- string(m.Header)
			return
		}
		b.archive.Write(m.Payload)
		if b.chunks++; b.chunks <= confirms {
			m.Respond(nil, nil)
		}
	})
	return b
}

// describeStream returns everything that clients see of S and its consumer c.
func describeStream(w *streamtest.Server) string {
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", `{"deleted_details":true}`, &info)
	var all strings.Builder
	fmt.Fprintf(&all, "%+v\n%+v\n", info.Config, info.State)
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
		all.WriteString(w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n")
	}
	var c jsapi.ConsumerResponse
	w.API("CONSUMER.INFO.S.c", "", &c)
	fmt.Fprintf(&all, "%+v %d %d %d %d %d %d %d", c.Config, c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Consumer, c.AckFloor.Stream, c.NumAckPending, c.NumRedelivered, c.NumPending)
	return all.String()
}
