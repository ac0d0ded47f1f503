package jetstream_test

import (
	"encoding/json"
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

// TestServersFindEachOther: servers form a cluster for streams once a majority of the configured servers is up. Streams
// that one of them already had are kept.
func TestServersFindEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		alone := streamtest.Start(t, fs)
		alone.API("STREAM.CREATE.OLD", `{"name":"OLD","subjects":["old"]}`, nil)
		alone.Call("old", "before")
		alone.Stop()

		f := &streamtest.Cluster{T: t, Discover: true}
		f.Start(1, fs)
		time.Sleep(time.Minute)
		if f.All()[1].Engine.Self().Meta != 0 {
			t.Fatal("one server of three begins alone")
		}
		f.Start(2, disk.NewMem())
		if answer, _ := f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":2,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
			t.Fatal(answer)
		}
		for _, c := range [...][2]string{{"s", `"seq":1`}, {"old", `"seq":2`}} {
			if answer, _ := f.Request(c[0], ""); !strings.Contains(answer, c[1]) {
				t.Errorf("%s: %s", c[0], answer)
			}
		}
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["OLD","S"]`) // the others soon know about the old stream
		f.Until("$JS.API.STREAM.INFO.OLD", "", `"messages":2`)
		if text, err := disk.Read(f.All()[1].FS, "js/catalog"); err != nil || !strings.HasPrefix(string(text), "dunlin catalog 2\n") {
			t.Errorf("older versions would serve a replicated stream alone: %q %v", text, err)
		}
		if one, two := f.All()[1].Engine.Self().Meta, f.All()[2].Engine.Self().Meta; one == 0 || one != two {
			t.Errorf("the servers belong to the groups %x and %x", uint64(one), uint64(two))
		}
		f.KillAll()
	})
}

// TestStreamOnThreeServers publishes while the leader loses its power, again and again. In the end, each acknowledged
// message exists at its sequence, whichever server is the leader, and a consumer continues where it was.
func TestStreamOnThreeServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		expect := func(subject, body, want string) (answer string, by consensus.Node) {
			t.Helper()
			if answer, by = f.Request(subject, body); !strings.Contains(answer, want) {
				t.Fatalf("%s: %s", subject, answer)
			}
			return answer, by
		}
		expect("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`, `"did_create":true`)
		expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"all"}}`, `"name":"c"`)
		acked := map[uint64]string{}
		publish := func(body string) (by consensus.Node) {
			t.Helper()
			answer, by := expect("s", body, `"seq"`)
			var ack jsapi.PubAck
			if err := json.Unmarshal([]byte(answer), &ack); err != nil || acked[ack.Seq] != "" {
				t.Fatal(answer, err)
			}
			acked[ack.Seq] = body
			return by
		}
		for round := range 6 {
			leader := consensus.Node(0)
			for n := range 20 {
				leader = publish(fmt.Sprint("message ", round, " ", n))
			}
			expect("$JS.API.CONSUMER.MSG.NEXT.S.c", "", acked[uint64(round+1)]) // it continues with the next one
			time.Sleep(time.Second)                                             // this is logged within 0.1 s
			fs := f.Kill(leader)
			if by := publish(fmt.Sprint("message ", round, " after")); by == leader {
				t.Fatalf("server %d leads, and was killed", by)
			}
			f.Start(leader, fs)
		}
		for range 3 {
			list, leader := f.Messages()
			for seq, body := range acked {
				if int(seq) > len(list) || list[seq-1] != body {
					t.Fatalf("server %d has %d messages, and not %q at %d", leader, len(list), body, seq)
				}
			}
			fs := f.Kill(leader)
			f.Messages()
			f.Start(leader, fs)
		}
		f.KillAll()
	})
}

// TestServersStopInTurn: a server that stops hands over its leaderships, so that its clients do not have to wait for an
// election.
func TestServersStopInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		if answer, _ := f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
			t.Fatal(answer)
		}
		for range 6 {
			_, leader := f.Request("s", "before")
			w := f.All()[leader]
			w.Stop()
			f.Disconnect(leader)
			asked := time.Now()
			if _, by := f.Request("s", "after"); by == leader || time.Since(asked) > 500*time.Millisecond {
				t.Errorf("server %d answers %s after server %d has stopped", by, time.Since(asked), leader)
			}
			f.Start(leader, w.FS.Restart(1))
		}
		f.KillAll()
	})
}

// TestFollowersGiveSpaceBack publishes more than fits into a journal. For that, each server writes checkpoints, and
// continues from them after a restart.
func TestFollowersGiveSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"],"max_msgs":10}`)
		body := strings.Repeat("x", 50_000)
		for range 300 {
			if answer, _ := f.Request("s", body); !strings.Contains(answer, `"seq"`) {
				t.Fatal(answer)
			}
		}
		for self := range f.All() {
			f.Start(self, f.Kill(self))
			time.Sleep(5 * time.Second) // it catches up
			if answer, _ := f.Request("s", body); !strings.Contains(answer, `"seq"`) {
				t.Fatal(answer)
			}
		}
		for self, w := range f.All() {
			if fault := w.Engine.Health("A", "S", ""); fault != nil {
				t.Errorf("server %d: %+v", self, fault)
			}
		}
		f.KillAll()
	})
}
