package partition_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// slowLink is a route to a server that answers no PING until it is released.
type slowLink struct {
	to       *streamtest.Server
	released atomic.Bool
}

// connectSlowly gives a server a slowLink.
func connectSlowly(s *streamtest.Server) *slowLink {
	synctest.Wait()
	l := &slowLink{to: s}
	s.Account.Servers = l
	return l
}

func (l *slowLink) Announce(*account.Account, bool) bool { return true }
func (l *slowLink) Answered(uint32) bool                 { return l.released.Load() }

func (l *slowLink) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

func (l *slowLink) DeliverQueues(*wire.Msg, *sublist.Sub, []string, *sublist.Batch) bool {
	return false
}

func (l *slowLink) Fence(f sublist.Fence, _ *account.Account) sublist.Fence {
	return append(f, sublist.Ping{Link: l})
}

func (l *slowLink) Await(ctx context.Context, _ uint32) {
	for !l.released.Load() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
}

// request lets a request arrive on the link.
func (l *slowLink) request(subject string) <-chan string {
	answers, reply := make(chan string, 10), fmt.Sprint("reply.", l.to.LastID.Add(1))
	l.to.Client.Subscribe(reply, "", func(m *local.Msg) { answers <- string(m.Payload) })
	pub := broker.New(l.to.Account, 1)
	pub.Kind, pub.Origin, pub.Link, pub.MayControl = forward.Route, l, l, true
	var m wire.Msg
	m.Compose(nil, []byte(subject), []byte(reply), nil, nil)
	pub.Publish(&m, pub.Lookup(m.Subject), false)
	pub.FlushAll()
	return answers
}

func TestHandOverStoresWhatIsOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		_, first := f.Expect("s", "", `"seq":1`)
		link := connectSlowly(f.All()[first])
		steppedDown := link.to.Ask("$JS.API.STREAM.LEADER.STEPDOWN.S", "")
		time.Sleep(50 * time.Millisecond)
		acks := link.request("s")
		link.released.Store(true)
		if got := responses(acks); !strings.Contains(got, `"seq":2`) {
			t.Errorf("the publisher gets %q", got)
		}
		if got := responses(steppedDown); !strings.Contains(got, `"success":true`) {
			t.Errorf("the step-down is answered with %q", got)
		}
		if _, next := f.Expect("s", "", `"seq":3`); next == first {
			t.Error("the leader has not changed")
		}
	})
}

func TestLeaderWithoutSuccessorContinuesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Expect("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":1}`, `"num_replicas":1`)
		time.Sleep(5 * time.Second)
		_, leader := f.Expect("s", "", `"seq":1`)
		s, began := f.All()[leader], time.Now()
		s.API("STREAM.LEADER.STEPDOWN.S", "", nil)
		if s.StreamInfo("S"); time.Since(began) > 100*time.Millisecond {
			t.Errorf("the next call is answered after %s", time.Since(began))
		}
	})
}

// TestLeaderContinuesIfItsSuccessorDies: that server never learns that it should take over.
func TestLeaderContinuesIfItsSuccessorDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		makeLeader(f, 1)
		f.Expect("s", "", `"seq":1`)
		time.Sleep(10 * time.Millisecond)
		f.Mu.Lock()
		f.Cut[[2]consensus.Node{1, 2}] = true
		f.Mu.Unlock()
		f.All()[1].Ask("$JS.API.STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"S2"}}`)
		time.Sleep(10 * time.Millisecond)
		p := f.All()[1].Engine.Partition("A", "S")
		if p.Accepts() {
			t.Fatal("the hand-over has not begun")
		}
		f.Kill(2)
		if time.Sleep(200 * time.Millisecond); !p.Accepts() {
			t.Error("the leader still waits")
		}
	})
}

// TestLateCallRemovesNothing: a purge that was sent before the leader's term may have been executed already.
func TestLateCallRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		_, first := f.Expect("s", "", `"seq":1`)
		next := 1 + first%3
		link := connectSlowly(f.All()[next])
		time.Sleep(time.Second)
		f.All()[first].API("STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, next), nil)
		time.Sleep(time.Second)
		if got := responses(link.request("$JS.API.STREAM.PURGE.S")); !strings.Contains(got, `"err_code":10008`) {
			t.Errorf("the late purge gets %q", got)
		}
		link.released.Store(true)
		if got := responses(link.request("$JS.API.STREAM.PURGE.S")); !strings.Contains(got, `"purged":1`) {
			t.Errorf("a later one gets %q", got)
		}
	})
}

// TestElectedServerKeepsCalls: the client's server already counts on a server that has been elected but does not lead yet.
func TestElectedServerKeepsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		_, first := f.Expect("s", "", `"seq":1`)
		time.Sleep(time.Second)
		next := f.All()[1+first%3]
		p := next.Engine.Partition("A", "S")
		f.Mu.Lock()
		f.Delay = 20 * time.Millisecond
		f.Mu.Unlock()
		f.All()[first].API("STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, 1+first%3), nil)
		for i := 0; !p.Group.Elected() && i < 10_000; i++ {
			time.Sleep(100 * time.Microsecond)
		}
		link := &slowLink{to: next}
		if got := responses(link.request("$JS.API.STREAM.PURGE.S")); !strings.Contains(got, `"purged":1`) {
			t.Errorf("the call gets %q", got)
		}
	})
}
