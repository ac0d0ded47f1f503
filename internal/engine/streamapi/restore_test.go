package streamapi_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// recorded returns a backup made by nats-server.
func recorded(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../archive/testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// asRecorded is the configuration of the streams in these backups.
const asRecorded = `{"name":"S","subjects":["s.>"],"allow_msg_ttl":true,"allow_direct":true%s}`

// TestRestore: a stream continues from a backup in the same state, even after a restart.
func TestRestore(t *testing.T) {
	for name, storage := range map[string]string{"current.s2": "file", "older.s2": "file", "current.s2 in memory": "memory"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				name, _, _ = strings.Cut(name, " ")
				answer := restoreArchive(w, fmt.Sprintf(asRecorded, `,"storage":"`+storage+`"`), recorded(t, name))
				if !strings.Contains(answer, `"type":"io.nats.jetstream.api.v1.stream_create_response","config":{"name":"S"`) {
					t.Fatal(answer)
				}
				checkAsRecorded(w)
				if storage == "file" {
					fs := w.FS.Restart(1)
					w.Stop()
					w = streamtest.Start(t, fs)
					checkAsRecorded(w)
				}
				if answer := w.Call("s.a", "goes on"); answer != `{"stream":"S","seq":18}` {
					t.Error(answer)
				}
				if answer := w.Publish("s.t", "Nats-Msg-Id: x1", "known"); !strings.Contains(answer, `"seq":19`) {
					t.Error("an id of a message that was deleted: ", answer)
				}
				w.Stop()
			})
		})
	}
}

// TestRestoreInCluster: restored streams are distributed like new ones, with the configured number of replicas, and all
// their data is moved there.
func TestRestoreInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		archive, leaders := recorded(t, "current.s2"), map[string]bool{}
		for name, more := range map[string]string{
			"A": "", "B": "", "C": "", "MEMORY": `,"storage":"memory"`, "TWO": `,"num_replicas":2`, "THREE": `,"num_replicas":3`,
		} {
			var q jsapi.RestoreResponse
			f.API("STREAM.RESTORE."+name, fmt.Sprintf(`{"config":{"name":%q,"subjects":[%q],"allow_msg_ttl":true%s},"state":{}}`, name, strings.ToLower(name), more), &q)
			f.Expect(q.DeliverSubject, archive, "")
			f.Expect(q.DeliverSubject, "", `"messages":14,`)
		}
		time.Sleep(10 * time.Second)
		for name, replicas := range map[string]int{"A": 1, "B": 1, "C": 1, "MEMORY": 1, "TWO": 2, "THREE": 3} {
			c := f.ClusterInfo(name)
			if len(c.Replicas)+1 != replicas {
				t.Errorf("%s is on %s and %+v, not on %d servers", name, c.Leader, c.Replicas, replicas)
			}
			if len(name) == 1 {
				leaders[c.Leader] = true
			}
			f.Expect("$JS.API.STREAM.INFO."+name, "", `"messages":14,`)
			f.Expect("$JS.API.CONSUMER.INFO."+name+".work", "", `"delivered":{"consumer_seq":7,"stream_seq":8`)
			f.Expect(strings.ToLower(name), "goes on", `"seq":18`)
		}
		if len(leaders) < 2 {
			t.Errorf("all streams with one replica are on %v", leaders)
		}
		f.KillAll()
	})
}

// TestRestoreOfInvalidBackup: a damaged, truncated or oversized backup leaves nothing behind, and the error gives the reason.
func TestRestoreOfInvalidBackup(t *testing.T) {
	whole := recorded(t, "current.s2")
	bad := []byte(whole)
	bad[len(bad)/2] ^= 1
	for _, c := range []struct{ name, archive, config, says string }{
		{"cut off", whole[:len(whole)-100], "", "restore failed: "},
		{"empty", "", "", "restore failed: the archive ends too early"},
		{"damaged", string(bad), "", "restore failed: s2: corrupt input"},
		{"no archive", strings.Repeat("garbage ", 500), "", "restore failed: s2: corrupt input"},
		{"too large", whole, `,"storage":"memory"`, "resource limits exceeded for account"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				defer w.Stop()
				limits := streamtest.Unlimited
				limits.MaxMemory = 300
				if err := w.Engine.Enable(w.Account, &limits); err != nil {
					t.Fatal(err)
				}
				over := subscribe(w, "$JS.EVENT.ADVISORY.STREAM.RESTORE_COMPLETE.S")
				if answer := restoreArchive(w, fmt.Sprintf(asRecorded, c.config), c.archive); !strings.Contains(answer, c.says) || !strings.Contains(answer, `"err_code":10062`) {
					t.Error(answer)
				}
				checkNothingLeft(w)
				if n := len(over); n != 1 {
					t.Errorf("%d advisories", n)
				}
				w.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
			})
		})
	}
}

// TestRestoreIsInterrupted: the client, the machine or the disk fails during a restore. Nobody ever sees the stream.
func TestRestoreIsInterrupted(t *testing.T) {
	for _, fault := range []string{"the client", "the machine", "the disk"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.SegmentBytes = 1 << 10 })
				over := subscribe(w, "$JS.EVENT.ADVISORY.STREAM.RESTORE_COMPLETE.S")
				var q jsapi.RestoreResponse
				config := fmt.Sprintf(asRecorded, "")
				w.API("STREAM.RESTORE.S", `{"config":`+config+`,"state":{}}`, &q)
				archive := recorded(t, "current.s2")
				w.Call(q.DeliverSubject, archive[:800])
				switch fault {
				case "the client":
					time.Sleep(time.Minute)
					if len(over) != 1 {
						t.Errorf("%d advisories", len(over))
					}
				case "the machine":
					fs := w.FS.Restart(1)
					w.Stop()
					w = streamtest.Start(t, fs)
				case "the disk":
					w.FS.Script(func(op disk.Op, name string) error {
						if op == disk.OpCreate && strings.HasPrefix(name, "js/messages/") {
							return errors.New("input/output error")
						}
						return nil
					})
					w.Call(q.DeliverSubject, archive[800:])
					if answer := w.Call(q.DeliverSubject, ""); !strings.Contains(answer, "restore failed: ") {
						t.Error(answer)
					}
					w.FS.Script(nil)
				}
				checkNothingLeft(w)
				if answer := restoreArchive(w, config, archive); strings.Contains(answer, "error") {
					t.Error(answer)
				}
				checkAsRecorded(w)
				w.Stop()
			})
		})
	}
}

// TestRestoreRefused: mistakes in the request are reported at once.
func TestRestoreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.THERE", `{"name":"THERE","subjects":["there.>"]}`, nil)
		for _, c := range []struct{ stream, body, says string }{
			{"S", "", "bad request"},
			{"S", `{"config":{"name":"X"},"state":{}}`, "stream name in subject does not match request"},
			{"THERE", `{"config":{"name":"THERE"},"state":{}}`, "stream name already in use, cannot restore"},
			{"S", `{"config":{"name":"S","subjects":["there.a"]},"state":{}}`, "subjects overlap with an existing stream"},
			{"S", `{"config":{"name":"S","num_replicas":6},"state":{}}`, "maximum replicas is 5"},
		} {
			answer := w.Call("$JS.API.STREAM.RESTORE."+c.stream, c.body)
			var got jsapi.RestoreResponse
			if err := json.Unmarshal([]byte(answer), &got); err != nil || got.Error == nil || got.Error.Description != c.says {
				t.Errorf("%s: %s, not %q", c.body, answer, c.says)
			}
		}
	})
}

// restoreArchive sends an archive in chunks, and returns the response to the last one.
func restoreArchive(w *streamtest.Server, config, archive string) string {
	w.T.Helper()
	var q jsapi.RestoreResponse
	w.API("STREAM.RESTORE.S", `{"config":`+config+`,"state":{}}`, &q)
	for len(archive) > 0 {
		n := min(len(archive), 500)
		if answer := w.Call(q.DeliverSubject, archive[:n]); answer != "" {
			w.T.Fatalf("a chunk is answered with %q", answer)
		}
		archive = archive[n:]
	}
	return w.Call(q.DeliverSubject, "")
}

// checkAsRecorded compares the stream with the original of the backups: 1, 3 and 17 were deleted, and the consumer has
// received 2 to 8, of which 2, 4 and 6 are acknowledged.
func checkAsRecorded(w *streamtest.Server) {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", `{"deleted_details":true}`, &info)
	if s := info.State; s.Msgs != 14 || s.FirstSeq != 2 || s.LastSeq != 17 || fmt.Sprint(s.Deleted) != "[3 17]" || s.Consumers != 1 || s.NumSubjects != 3 {
		w.T.Errorf("%+v", s)
	}
	var got jsapi.MsgGetResponse
	w.API("STREAM.MSG.GET.S", `{"seq":10}`, &got)
	if m := got.Message; m.Subject != "s.a" || string(m.Header) != "NATS/1.0\r\nK: v\r\n\r\n" || string(m.Data) != "a10" || m.Time.Year() != 2026 {
		w.T.Errorf("%+v", m)
	}
	var c jsapi.ConsumerResponse
	w.API("CONSUMER.INFO.S.work", "", &c)
	if c.Delivered.Consumer != 7 || c.Delivered.Stream != 8 || c.AckFloor.Consumer != 2 || c.AckFloor.Stream != 4 || c.NumAckPending != 3 || c.NumRedelivered != 1 || c.NumPending != 8 {
		w.T.Errorf("%+v", c.ConsumerInfo)
	}
}

// checkNothingLeft checks that a failed restore has left nothing behind.
func checkNothingLeft(w *streamtest.Server) {
	w.T.Helper()
	synctest.Wait()
	if names := w.Call("$JS.API.STREAM.NAMES", ""); !strings.Contains(names, `"streams":null`) {
		w.T.Error(names)
	}
	if left, err := w.FS.List("js/messages"); err != nil && !errors.Is(err, fs.ErrNotExist) || len(left) > 0 {
		w.T.Errorf("directories of streams are left: %v %v", left, err)
	}
}

// TestRestoreAfterDelete: the meta leader answers, not a server that has yet to learn of the deletion.
func TestRestoreAfterDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		time.Sleep(10 * time.Second)
		for _, name := range []string{"A", "B", "C"} { // one on each server
			f.Create(`{"name":"` + name + `"}`)
		}
		for node, s := range f.All() {
			for _, name := range []string{"A", "B", "C"} {
				if s.Engine.MetaGroup().IsLeader() || !s.Engine.Has("A", name) {
					continue
				}
				f.WithholdMetadata(node)
				for _, leader := range f.MetaLeader().All() { // it waits for the other server in vain, so the call must not be repeated
					leader.API("STREAM.DELETE."+name, "", nil)
				}
				responses := s.Ask("$JS.API.STREAM.RESTORE."+name, `{"config":{"name":"`+name+`"},"state":{}}`)
				synctest.Wait()
				if len(responses) > 0 {
					t.Errorf("the server that still has the stream answers %s", <-responses)
				}
				f.Expect("$JS.API.STREAM.RESTORE."+name, `{"config":{"name":"`+name+`"},"state":{}}`, `"deliver_subject":"$JS`)
				return
			}
		}
		t.Error("the meta leader has all streams")
	})
}

// TestRestoreSealed: a sealed stream gets its messages back, and stays sealed.
func TestRestoreSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		if answer := restoreArchive(w, fmt.Sprintf(asRecorded, `,"sealed":true`), recorded(t, "current.s2")); strings.Contains(answer, `"error"`) {
			t.Fatal(answer)
		}
		var info jsapi.StreamInfo
		if w.API("STREAM.INFO.S", "", &info); !info.Config.Sealed || !info.Config.DenyPurge || info.State.LastSeq != 17 || info.State.Msgs == 0 {
			t.Errorf("restored as %+v", info)
		}
		if answer := w.Call("s.a", "more"); !strings.Contains(answer, "sealed") {
			t.Error(answer)
		}
	})
}
