package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/testkit/streamtest"
)

// replaced starts a stream with the message "old", and lets two servers elect a leader without the first one noticing.
// use runs on the first leader until the last moment.
func replaced(t *testing.T, use func(*streamtest.Server)) (first, next *streamtest.Server) {
	f := streamtest.NewCluster(t)
	f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"allow_direct":true}`)
	f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
	_, leader := f.Expect("s", "old", `"seq":1`)
	time.Sleep(3*time.Second - time.Since(time.Now().Truncate(100*time.Millisecond)) - time.Millisecond) // the groups sleep, and a tick is near
	first = f.All()[leader]
	use(first)
	f.Mu.Lock()
	f.Island = map[consensus.Node]int{leader: 1}
	f.Mu.Unlock()
	others := f.All()
	delete(others, leader)
	for _, s := range others {
		s.Engine.Down(leader)
	}
	for range 5000 {
		for _, s := range others {
			if info, _ := s.Engine.Partition("A", "S").Info(); info != nil {
				return first, s
			}
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("no server takes over")
	return nil, nil
}

// responses returns what arrives within a few seconds.
func responses(c <-chan string) (all string) {
	time.Sleep(5 * time.Second)
	for len(c) > 0 {
		all += <-c + "\n"
	}
	return all
}

func TestReplacedLeaderDeliversNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, next := replaced(t, func(*streamtest.Server) {})
		next.Call(next.Pull(1)["old"], "+ACK")
		if got := responses(first.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")); !strings.Contains(got, "409 Leadership Change") {
			t.Errorf("a pull after the confirmed acknowledgement gets %q", got)
		}
	})
}

func TestReplacedLeaderConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, next := replaced(t, func(*streamtest.Server) {})
		next.Call("s", "new")
		if got := responses(first.Ask(next.Pull(2)["new"], "+ACK")); got != "" {
			t.Errorf("an acknowledgement that nobody has recorded gets %q", got)
		}
	})
}

// TestReplacedLeaderAnswersNoGet: the first leader has a lease when the election begins, a millisecond later.
func TestReplacedLeaderAnswersNoGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, next := replaced(t, func(s *streamtest.Server) { s.Call("$JS.API.DIRECT.GET.S.s", "") })
		next.Call("s", "new")
		if got := responses(first.Ask("$JS.API.DIRECT.GET.S.s", "")); strings.Contains(got, "old") {
			t.Errorf("a get after the acknowledged update returns %q", got)
		}
	})
}

// TestBusyLeaderKeepsItsLease: only the first of many gets waits for the other servers.
func TestBusyLeaderKeepsItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"allow_direct":true}`)
		_, leader := f.Expect("s", "value", `"seq":1`)
		f.Mu.Lock()
		f.Delay = 2 * time.Millisecond
		f.Mu.Unlock()
		for i := range 200 {
			asked := time.Now()
			if f.All()[leader].Call("$JS.API.DIRECT.GET.S.s", ""); i > 0 && time.Since(asked) > 0 {
				t.Fatalf("get %d waits for %s", i, time.Since(asked))
			}
			time.Sleep(time.Millisecond)
		}
	})
}

// subscribe returns the payloads of the messages to a subject, and leaves out statuses.
func subscribe(s *streamtest.Server, subject string) <-chan string {
	got := make(chan string, 1000)
	s.Client.Subscribe(subject, "", func(m *local.Msg) {
		if len(m.Payload) > 0 {
			got <- string(m.Payload)
		}
	})
	return got
}

// TestReplacedLeaderRedeliversNothing: the time for the acknowledgement ends after another server has been elected.
func TestReplacedLeaderRedeliversNothing(t *testing.T) {
	for name, settings := range map[string]string{"push": `,"deliver_subject":"to"`, "waiting pull": "", "last delivery": `,"max_deliver":1`} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got, exhausted <-chan string
				replaced(t, func(s *streamtest.Server) {
					got, exhausted = subscribe(s, "to"), subscribe(s, "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>")
					s.Call("$JS.API.CONSUMER.DURABLE.CREATE.S.d", `{"stream_name":"S","config":{"durable_name":"d","ack_policy":"explicit","ack_wait":400000000`+settings+`}}`)
					if name != "push" {
						s.Client.Request("$JS.API.CONSUMER.MSG.NEXT.S.d", "to", nil, []byte("10"))
					}
					<-got
				})
				if got := responses(got) + responses(exhausted); got != "" {
					t.Errorf("the replaced leader sends %q", got)
				}
			})
		})
	}
}

// startPushing returns the leader of a stream with a push consumer, and what that delivers.
func startPushing(t *testing.T, f *streamtest.Cluster) (*streamtest.Server, <-chan string) {
	f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
	f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","deliver_subject":"to","idle_heartbeat":100000000}}`, `"name":"c"`)
	_, leader := f.Expect("s", "first", `"seq":1`)
	got := subscribe(f.All()[leader], "to")
	<-got
	return f.All()[leader], got
}

// TestNewMessageNeedsNoLease: its commit proves as much.
func TestNewMessageNeedsNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		s, got := startPushing(t, f)
		f.Mu.Lock()
		f.Delay = 2 * time.Millisecond
		f.Mu.Unlock()
		time.Sleep(5 * time.Second)
		s.Call("s", "second")
		if synctest.Wait(); len(got) != 1 {
			t.Error("the delivery waits for the other servers")
		}
	})
}

// TestDistantLeaderDelivers: every answer of the other servers takes longer than a lease lasts.
func TestDistantLeaderDelivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		s, got := startPushing(t, f)
		f.Mu.Lock()
		f.Clusters, f.GatewayDelay = map[consensus.Node]string{1: "a", 2: "b", 3: "c"}, 100*time.Millisecond
		f.Mu.Unlock()
		time.Sleep(5 * time.Second)
		for range 900 {
			s.Client.Publish("s", "", nil, []byte("next"))
		}
		if time.Sleep(time.Second); len(got) != 900 {
			t.Errorf("%d messages are delivered in five round trips", len(got))
		}
	})
}
