package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/streamtest"
)

// TestDirectGetsAreNotOld: whichever server responds while the leader changes, it has everything that was acknowledged
// before.
func TestDirectGetsAreNotOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewFlock(t, journal.Options{})
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"max_msgs_per_subject":1,"allow_direct":true}`)
		answered := map[consensus.Node]int{}
		for round := range 30 {
			if round == 10 {
				f.Mu.Lock()
				f.Delay = 20 * time.Millisecond
				f.Mu.Unlock()
			}
			f.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, 1+round%3)) // each becomes the leader
			if answer, _ := f.Request("kv.a", fmt.Sprint("value ", round)); !strings.Contains(answer, `"seq"`) {
				t.Fatal(answer)
			}
			want := fmt.Sprint("\r\n\r\nvalue ", round)
			for _, c := range [][2]string{{"KV.kv.a", ""}, {"KV", `{"last_by_subj":"kv.a"}`}, {"KV", `{"seq":1,"batch":2}`}, {"KV", `{"multi_last":["kv.>"]}`}} {
				for self, w := range f.All() {
					answers := w.Directly(c[0], c[1], 50*time.Millisecond)
					if len(answers) > 0 && !strings.HasSuffix(answers[0], want) {
						t.Fatalf("server %d answers %s %s after value %d was acknowledged: %q", self, c[0], c[1], round, answers)
					}
					answered[self] += len(answers)
				}
			}
		}
		if len(answered) != 3 || answered[1] == 0 || answered[2] == 0 || answered[3] == 0 {
			t.Errorf("answers by server: %v", answered)
		}
	})
}

// TestDirectGetsWithoutLeader: during an election, clients wait for the new leader. If there cannot be one, they get an
// error after which they can try again.
func TestDirectGetsWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewFlock(t, journal.Options{})
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		f.Request("kv.a", "value")
		time.Sleep(time.Second)
		leader := func() (n consensus.Node) {
			_, _ = fmt.Sscanf(f.Cluster("KV").Leader, "S%d", &n)
			return n
		}
		for _, want := range []string{"value", "503 JetStream system temporarily unavailable"} {
			f.Mu.Lock()
			f.Drop = func(_ consensus.Node, frame []byte) bool { return frame[0] == consensus.FrameKind } // nobody is elected
			f.Mu.Unlock()
			f.Kill(leader())
			time.Sleep(500 * time.Millisecond)
			asked, answers := time.Now(), make(chan []string, 3)
			for _, w := range f.All() {
				go func() { answers <- w.Directly("KV.kv.a", "", 4*time.Second) }()
			}
			time.Sleep(500 * time.Millisecond)
			f.Mu.Lock()
			f.Drop = nil
			f.Mu.Unlock()
			for range f.All() {
				if got := <-answers; len(got) != 1 || !strings.Contains(got[0], want) || time.Since(asked) > 3*time.Second {
					t.Errorf("after %s: %q, want %q", time.Since(asked), got, want)
				}
			}
		}
	})
}

// TestReplicaBehindPassesDirectGetsOn: such a replica passes gets on to a server that is up to date. It still receives
// them for a moment after it was the leader.
func TestReplicaBehindPassesDirectGetsOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewFlock(t, journal.Options{})
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		for range 20 {
			if f.PassesOn() {
				return
			}
			time.Sleep(1030 * time.Millisecond) // vary the time since the last check of the leader
		}
		t.Error("no server that was behind has passed a get on")
	})
}
