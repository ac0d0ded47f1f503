package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/testkit/streamtest"
)

// TestDirectGetsAreNotStale: whichever server responds while the leader changes, it has everything that was acknowledged
// before.
func TestDirectGetsAreNotStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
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
					answers := directGet(w, c[0], c[1], 50*time.Millisecond)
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
		f := streamtest.NewCluster(t)
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		f.Request("kv.a", "value")
		time.Sleep(time.Second)
		leader := func() (n consensus.Node) {
			_, _ = fmt.Sscanf(f.ClusterInfo("KV").Leader, "S%d", &n)
			return n
		}
		for _, want := range []string{"value", "503 JetStream system temporarily unavailable"} {
			old := leader()
			f.Mu.Lock()
			f.Drop = func(_ consensus.Node, frame []byte) bool { return frame[0] == consensus.FrameKind } // nobody is elected
			f.Mu.Unlock()
			f.Kill(old)
			time.Sleep(500 * time.Millisecond)
			asked, answers := time.Now(), make(chan []string, 3)
			for _, w := range f.All() {
				go func() { answers <- directGet(w, "KV.kv.a", "", 4*time.Second) }()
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

// TestDirectGetOnItsWayToTheOldLeader: that server still answers it, although it has unsubscribed.
func TestDirectGetOnItsWayToTheOldLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		_, old := f.Request("kv.a", "value")
		time.Sleep(time.Second)
		f.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV", "")
		for _, answers := range []int{1, 0} {
			time.Sleep(1500 * time.Millisecond)
			if got := directGet(f.All()[old], "KV.kv.a", "", time.Second); len(got) != answers {
				t.Errorf("the old leader answers %q, want %d answers", got, answers)
			}
		}
	})
}

// TestNewLeaderKeepsDirectGets: a follower that stood in during an election, and then won it, continues to answer.
func TestNewLeaderKeepsDirectGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		_, leader := f.Request("kv.a", "value")
		time.Sleep(time.Second)
		w := f.All()[leader]
		w.Engine.Partition(w.Client.Account().Name, "KV").EndCoverLate()
		if got := directGet(w, "KV.kv.a", "", time.Second); len(got) != 1 || !strings.HasSuffix(got[0], "value") {
			t.Errorf("the leader answers %q", got)
		}
	})
}

// TestLaggingReplicaForwardsDirectGets: such a replica passes gets on to a server that is up to date. It still receives
// them for a moment after it was the leader.
func TestLaggingReplicaForwardsDirectGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"KV","subjects":["kv.>"],"num_replicas":3,"allow_direct":true}`)
		for range 20 {
			if forwardsGet(f) {
				return
			}
			time.Sleep(1030 * time.Millisecond) // vary the time since the last check of the leader
		}
		t.Error("no server that was behind has passed a get on")
	})
}

// directGet sends a direct get to one server, and returns the responses that arrive within the given time.
func directGet(w *streamtest.Server, subject, body string, within time.Duration) (answers []string) {
	c := w.Ask("$JS.API.DIRECT.GET."+subject, body)
	for late := time.After(within); ; {
		select {
		case answer := <-c:
			_, text, _ := strings.Cut(answer, "\n")
			if answers = append(answers, text); !strings.Contains(text, "Nats-Num-Pending") || strings.Contains(text, "204 EOB") {
				return answers
			}
		case <-late:
			return answers
		}
	}
}

// forwardsGet makes the leader of KV a follower that lacks the last message, and requests that message from it. It returns
// false if the server no longer received direct gets, or became the leader again.
func forwardsGet(f *streamtest.Cluster) bool {
	f.T.Helper()
	f.Request("kv.a", "old")
	time.Sleep(time.Second)
	var behind consensus.Node
	_, _ = fmt.Sscanf(f.ClusterInfo("KV").Leader, "S%d", &behind)
	w, long := f.All()[behind], strings.Repeat("new", 1000)
	f.Mu.Lock()
	f.Drop = func(to consensus.Node, frame []byte) bool { return to == behind && len(frame) > len(long) }
	f.Mu.Unlock()
	defer func() {
		f.Mu.Lock()
		f.Drop = nil
		f.Mu.Unlock()
	}()
	f.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV", "")
	f.Request("kv.a", long)
	passed := make(chan string, 10)
	answers := w.Ask("$JS.API.DIRECT.GET.KV.kv.a", "")
	time.Sleep(100 * time.Millisecond)
	sub := w.Client.Subscribe("$JS.API.DIRECT.GET.KV.kv.a", "_sys_", func(m *local.Msg) { passed <- m.Reply }) // another server
	time.Sleep(5 * time.Second)
	sub.Unsubscribe()
	if len(answers) > 0 {
		if answer := <-answers; !strings.Contains(answer, long) {
			f.T.Errorf("a server that is behind answers %.100q", answer)
		}
	}
	return len(passed) == 1
}
