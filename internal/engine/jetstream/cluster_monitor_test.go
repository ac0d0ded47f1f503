package jetstream_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/streamtest"
)

// TestHealthAfterARestart: a restarted server is healthy only once it has the same data as the others, so that servers
// can be restarted one after another.
func TestHealthAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		for self, w := range f.All() {
			if fault := w.Engine.ClusterHealth(false); fault != nil {
				t.Fatalf("server %d: %s", self, fault.Error)
			}
		}
		away := consensus.Node(f.ClusterInfo("S").Replicas[0].Name[1] - '0')
		fs := f.Kill(away)
		for n := range 1500 {
			f.Request("s", fmt.Sprint("message ", n))
		}
		f.Mu.Lock()
		for other := range f.Servers { // it receives nothing
			f.Cut[[2]consensus.Node{other, away}] = true
		}
		f.Mu.Unlock()
		f.Start(away, fs)
		w := f.All()[away]
		if fault := w.Engine.ClusterHealth(true); fault == nil || fault.Error != "JetStream has not established contact with a meta leader" {
			t.Errorf("alone: %+v", fault)
		}
		f.Heal()
		healthy := func() bool { return w.Engine.ClusterHealth(false) == nil }
		if healthy() {
			t.Error("it is healthy before it has heard anything")
		}
		for range 100 {
			if healthy() {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		if !healthy() {
			t.Fatalf("it never is: %+v", w.Engine.ClusterHealth(false))
		}
		var now sysapi.Jsz
		w.Engine.Jsz(&sysapi.JszQuery{Accounts: true, Streams: true, Raft: true, Limit: 10}, &now)
		s := now.AccountDetails[0].Streams[0]
		if s.State.Msgs < 1500-1000 || s.Stopped != "" || s.Cluster.Leader == "" || len(s.Cluster.Replicas) != 2 || !strings.HasPrefix(s.RaftGroup, "S-R3F-") {
			t.Errorf("%+v with %+v", s, s.Cluster)
		}
		if m := now.Meta; m == nil || m.ClusterSize != 3 || m.Quorum != 2 || len(m.Replicas) != 2 || !strings.HasPrefix(m.Leader, "S") {
			t.Errorf("%+v", m)
		}
		if g := w.Engine.Raftz("A", "")["A"][s.RaftGroup]; g == nil || g.Size != 3 || len(g.Peers) != 2 || g.Leader == "" || g.Term == 0 {
			t.Errorf("%+v", g)
		}
	})
}

// TestFollowersDescribeConsumers: monitoring asks every server, whether the stream is busy or idle.
func TestFollowersDescribeConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Request("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":3600000000000}}`)
		for range 3 {
			f.Request("s", "job")
		}
		f.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", "1")
		for _, after := range []time.Duration{time.Second, 5 * time.Minute} {
			time.Sleep(after)
			pending := uint64(0)
			for self, w := range f.All() {
				var j sysapi.Jsz
				w.Engine.Jsz(&sysapi.JszQuery{Accounts: true, Streams: true, Consumers: true, Limit: 10}, &j)
				account := j.AccountDetails[0]
				if list := account.Streams[0].Consumers; len(list) != 1 || list[0].NumAckPending != 1 {
					t.Fatalf("after %v, server %d lists %s", after, self, jsapi.Encode(list))
				}
				pending += account.Streams[0].Consumers[0].NumPending
				if after == time.Second && len(w.Engine.Partition(account.Name, "S").Detail(false).Consumers) > 0 {
					t.Errorf("server %d describes consumers that were not requested", self)
				}
				if w.Engine.Health(account.Name, "S", "c") != nil || w.Engine.Health(account.Name, "S", "other") == nil {
					t.Errorf("after %v, the health of server %d does not tell the consumer from a missing one", after, self)
				}
			}
			if pending != 2 {
				t.Errorf("after %v, the servers report %d pending messages in all, want 2", after, pending)
			}
		}
	})
}
