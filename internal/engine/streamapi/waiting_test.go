package streamapi_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestNoLeader: without a majority, the client's own server reports that quickly, before the client's request times
// out.
func TestNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Create(`{"name":"ONE","subjects":["one"]}`)
		time.Sleep(time.Second)
		ask := func(w *streamtest.Server, subject, want string) {
			t.Helper()
			asked := time.Now()
			if answer := w.Call("$JS.API."+subject, ""); !strings.Contains(answer, want) || time.Since(asked) > 3*time.Second {
				t.Errorf("%s after %s: %s, want %s", subject, time.Since(asked), answer, want)
			}
		}
		has := consensus.Node(f.ClusterInfo("ONE").Leader[1] - '0')
		fs := f.Kill(has)
		time.Sleep(5 * time.Second)
		for _, w := range f.All() {
			ask(w, "STREAM.INFO.ONE", `"err_code":10118,"description":"stream is offline"`)
		}
		asked := time.Now()
		f.ExpectError("STREAM.LIST", "", `"missing":["ONE"],"offline":{"ONE":"stream is offline"}`)
		if time.Since(asked) > time.Second {
			t.Errorf("a list waits %s for a server that is away", time.Since(asked))
		}
		f.Start(has, fs)
		time.Sleep(5 * time.Second)

		left := 1 + has%3
		for self := range f.All() {
			if self != left {
				f.Kill(self)
			}
		}
		time.Sleep(5 * time.Second)
		w := f.All()[left]
		var now sysapi.Jsz
		if w.Engine.Jsz(&sysapi.JszQuery{}, &now); now.Leaderless != 1 {
			t.Errorf("%d streams have no leader, want 1", now.Leaderless)
		}
		for _, call := range []string{"INFO", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO.S", "STREAM.PURGE.S", "STREAM.DELETE.S", "CONSUMER.NAMES.S", "STREAM.LEADER.STEPDOWN.S", "STREAM.INFO.NOPE"} {
			ask(w, call, `"error":{"code":503,"err_code":10008,"description":"JetStream system temporarily unavailable"}`)
		}
	})
}

// TestCallsWaitForALeader: a call that arrives while there is no leader is executed as soon as there is one.
func TestCallsWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		f.Kill(consensus.Node(f.ClusterInfo("S").Leader[1] - '0'))
		for self, w := range f.All() {
			if answer := w.Call("$JS.API.STREAM.INFO.S", ""); !strings.Contains(answer, `"num_replicas":3`) {
				t.Errorf("server %d: %s", self, answer)
			}
		}
	})
}

// TestMajorityGoesDuringACall: a call that needs a majority is soon refused, and does not delay others.
func TestMajorityGoesDuringACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"ONE","subjects":["one"]}`)
		left := f.MetaLeader().Servers
		for self := range f.All() {
			if left[self] == nil {
				f.Mu.Lock()
				for other := range left { // the leader does not know it yet
					f.Cut[[2]consensus.Node{self, other}], f.Cut[[2]consensus.Node{other, self}] = true, true
				}
				f.Mu.Unlock()
			}
		}
		for _, w := range left {
			asked := time.Now()
			created := w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`)
			time.Sleep(time.Millisecond)
			if answer := w.Call("$JS.API.STREAM.NAMES", ""); !strings.Contains(answer, `"streams":["ONE"]`) || time.Since(asked) > 100*time.Millisecond {
				t.Errorf("the names come after %s: %s", time.Since(asked), answer)
			}
			if answer := <-created; !strings.Contains(answer, `"err_code":10008`) || time.Since(asked) > 3500*time.Millisecond {
				t.Errorf("after %s: %s", time.Since(asked), answer)
			}
		}
	})
}

// TestUpdateAfterNewStream: a stream is deleted, created again and updated at once, while some servers still have the
// old one. The new one is updated, and no server responds for the old one.
func TestUpdateAfterNewStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		for n := range 20 {
			f.Create(`{"name":"S","subjects":["s"]}`)
			update := fmt.Sprintf(`{"name":"S","subjects":["s"],"description":"%d"}`, n)
			if answer, _ := f.Request("$JS.API.STREAM.UPDATE.S", update); !strings.Contains(answer, fmt.Sprintf(`"description":"%d"`, n)) {
				t.Fatalf("update %d: %s", n, answer)
			}
			if answer, _ := f.Request("$JS.API.STREAM.DELETE.S", ""); !strings.Contains(answer, `"success":true`) {
				t.Fatalf("delete %d: %s", n, answer)
			}
		}
	})
}

// TestInfoDuringHandOver: whenever a client requests the info of a stream while its leader changes, it quickly gets a
// response.
func TestInfoDuringHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		t.Cleanup(f.KillAll)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Mu.Lock()
		f.Delay = 5 * time.Millisecond
		f.Mu.Unlock()
		for round := range short.Count(20) {
			time.Sleep(time.Second)
			next := fmt.Sprint("S", 1+round%3)
			f.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"`+next+`"}}`)
			asked, answers := time.Now(), map[string]<-chan string{}
			for n := range 30 {
				for self, w := range f.All() {
					answers[fmt.Sprintf("request %d from server %d", n, self)] = w.Ask("$JS.API.STREAM.INFO.S", `{"deleted_details":true}`)
				}
				time.Sleep(time.Millisecond)
			}
			for which, c := range answers {
				select {
				case answer := <-c:
					if !strings.Contains(answer, `"num_replicas":3`) || !strings.Contains(answer, `"leader":"S`) {
						t.Fatalf("round %d, %s: %s", round, which, answer)
					}
				case <-time.After(time.Second - time.Since(asked)):
					t.Fatalf("round %d, %s: no answer", round, which)
				}
			}
		}
	})
}

// TestLeaderBeforeItsRoute: the servers have a leader before an account has a route to it. A call is sent again once
// there is a route, and refused if that takes too long.
func TestLeaderBeforeItsRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		time.Sleep(5 * time.Second)
		f.NoInterest.Store(true)
		refused := 0
		for _, w := range f.All() {
			var sent atomic.Int64
			w.Client.Subscribe("$JS.API.STREAM.NAMES", "", func(*local.Msg) { sent.Add(1) })
			asked := time.Now()
			if strings.Contains(w.Call("$JS.API.STREAM.NAMES", ""), `"err_code":10008`) { // otherwise it is the leader
				refused++
				time.AfterFunc(time.Second, func() {
					f.NoInterest.Store(false)
					for _, w := range f.All() {
						w.Account.Notice(">") // as when a route announces its interest
					}
				})
				w.Client.Request("$JS.API.STREAM.NAMES", "reply", nil, nil)
				time.Sleep(1500 * time.Millisecond)
				if sent.Load() != 3 {
					t.Errorf("one call was refused after %s, and the other sent %d times instead of twice", time.Since(asked), sent.Load()-1)
				}
				f.NoInterest.Store(true)
			}
		}
		if refused != 2 {
			t.Errorf("%d servers refuse the call, and 2 do not lead", refused)
		}
	})
}

// TestResponsesDoNotPoll: on a network and disks that take no time, creating or updating a stream only takes the 5 ms
// by which the leader's interest precedes the response. The wait for that leader is woken by it.
func TestResponsesDoNotPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		time.Sleep(10 * time.Second)
		began := time.Now()
		for _, name := range []string{"A", "B", "C", "A"} { // one for each server, and a name that is used again
			f.Create(`{"name":"` + name + `"}`)
			f.Expect("$JS.API.STREAM.UPDATE."+name, `{"name":"`+name+`","max_msgs":7}`, `"max_msgs":7`)
			if name == "A" {
				f.Expect("$JS.API.STREAM.DELETE.A", "", `"success":true`)
			}
		}
		if took := time.Since(began); took < 40*time.Millisecond || took >= 45*time.Millisecond {
			t.Errorf("the calls took %s", took)
		}
	})
}

// TestCreatorsShareTheirRequests: many clients create the same stream, and the leader is asked far fewer times.
func TestCreatorsShareTheirRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Delay = 20 * time.Millisecond })
		time.Sleep(10 * time.Second)
		for _, w := range f.MetaLeader().Servers {
			var asked atomic.Int64
			w.Client.Subscribe("$JS.API.STREAM.INFO.S", "", func(*local.Msg) { asked.Add(1) })
			var responses []<-chan string
			for range 100 {
				responses = append(responses, w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3}`))
			}
			for _, r := range responses {
				if text := <-r; !strings.Contains(text, `"did_create":true`) {
					t.Fatal(text)
				}
			}
			if n := asked.Load(); n == 0 || n > 20 {
				t.Errorf("the leader was asked %d times", n)
			}
		}
	})
}
