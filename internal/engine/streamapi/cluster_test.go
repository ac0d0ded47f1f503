package streamapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestClusterInfo: the leader lists the other servers and their progress.
func TestClusterInfo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Create(`{"name":"ONE","subjects":["one"]}`)
		f.Request("s", "message")
		time.Sleep(time.Second) // until the followers have the message
		c := f.ClusterInfo("S")
		if len(c.Replicas) != 2 || !strings.HasPrefix(c.RaftGroup, "S-R3F-") || c.LeaderSince == nil || time.Since(*c.LeaderSince) < time.Second {
			t.Fatalf("%+v", c)
		}
		for _, p := range c.Replicas {
			if p.Name == c.Leader || !p.Current || p.Offline || p.Lag != 0 || p.Active > time.Second || len(p.Peer) != 8 {
				t.Errorf("%s leads: %+v", c.Leader, p)
			}
		}
		if one := f.ClusterInfo("ONE"); one.RaftGroup != "" || one.Replicas != nil || one.LeaderSince != nil {
			t.Errorf("a single replica: %+v", one)
		}

		gone := consensus.Node(c.Replicas[0].Name[1] - '0')
		fs := f.Kill(gone)
		f.Request("s", "message")
		time.Sleep(3 * time.Second)
		for _, p := range f.ClusterInfo("S").Replicas {
			if off := p.Name == fmt.Sprint("S", gone); p.Offline != off || p.Current == off || off && (p.Lag == 0 || p.Active < 3*time.Second) {
				t.Errorf("server %d is down: %+v", gone, p)
			}
		}
		f.Start(gone, fs)
	})
}

// TestStepDown: another server becomes the leader, preferably the one that the client has named.
func TestStepDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Create(`{"name":"ONE","subjects":["one"]}`)
		f.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","name":"c","ack_policy":"explicit"}}`, new(jsapi.ConsumerResponse))
		time.Sleep(time.Second) // until all have opened it
		for range 3 {
			c := f.ClusterInfo("S")
			f.ExpectError("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"`+c.Leader+`"}}`, `"err_code":10005,"description":"preferred server \"`+c.Leader+`\" is already leader"`)
			time.Sleep(time.Second) // until the other servers have applied that, too
			next := c.Replicas[1].Name
			f.ExpectError("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"`+next+`"}}`, `"type":"io.nats.jetstream.api.v1.stream_leader_stepdown_response","success":true`)
			time.Sleep(time.Second)
			if now := f.ClusterInfo("S").Leader; now != next {
				t.Errorf("%s leads after %s, and %s was preferred", now, c.Leader, next)
			}
		}
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"NOPE"}}`, `"err_code":10005,"description":"preferred server \"NOPE\" not known"`)
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", `{"placement":{"tags":["az:x"]}}`, `"err_code":10005,"description":"no replacement peer connected"`)
		f.ExpectError("STREAM.LEADER.STEPDOWN.ONE", ``, `"success":true`)
		f.ExpectError("STREAM.LEADER.STEPDOWN.NOPE", ``, `"err_code":10059`)
		f.ExpectError("CONSUMER.LEADER.STEPDOWN.S.nope", ``, `"err_code":10014`)

		time.Sleep(20 * time.Second)
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", ``, `"success":true`)
		time.Sleep(time.Second)
		was := f.ClusterInfo("S").Leader
		f.ExpectError("CONSUMER.LEADER.STEPDOWN.S.c", ``, `"err_code":10005`) // otherwise tools would send it in circles
		time.Sleep(10 * time.Second)
		f.ExpectError("CONSUMER.LEADER.STEPDOWN.S.c", ``, `"success":true`)
		time.Sleep(time.Second)
		if now := f.ClusterInfo("S").Leader; now == was {
			t.Errorf("%s still leads", now)
		}
	})
}

// TestMoves moves replicas off servers. No message is lost.
func TestMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		f.Request("s", "message")
		c := f.ClusterInfo("S")
		leader, other := c.Leader, c.Replicas[0].Name
		third := fmt.Sprint("S", 6-int(leader[1]-'0')-int(other[1]-'0'))
		sorted := func(names ...string) []string { slices.Sort(names); return names }

		f.ExpectError("STREAM.PEER.REMOVE.S", `{"peer":"`+third+`"}`, `"code":400,"err_code":10040,"description":"peer not a member"`)
		f.ExpectError("STREAM.PEER.REMOVE.S", ``, `"err_code":10003`)
		f.ExpectError("STREAM.PEER.REMOVE.NOPE", `{"peer":"S1"}`, `"err_code":10059`)
		f.ExpectError("STREAM.PEER.REMOVE.S", `{"peer":"`+other+`"}`, `"type":"io.nats.jetstream.api.v1.stream_remove_peer_response","success":true`)
		f.AwaitReplicas("S", 1, sorted(leader, third)...)

		if answer := f.SystemRequest("ACCOUNT.STREAM.MOVE.A.S", `{"server":"`+leader+`"}`); !strings.Contains(answer, `"type":"io.nats.jetstream.api.v1.stream_update_response","config"`) {
			t.Error(answer)
		}
		f.AwaitReplicas("S", 1, sorted(other, third)...)
		for call, want := range map[string]string{
			`ACCOUNT.STREAM.MOVE.A.S {"server":"` + leader + `"}`: `10040`,
			`ACCOUNT.STREAM.MOVE.A.S {"cluster":"NOPE"}`:          `10005`,
			`ACCOUNT.STREAM.MOVE.A.S {"domain":"NOPE"}`:           `10044`,
			`ACCOUNT.STREAM.MOVE.A.NOPE {}`:                       `10059`,
			`ACCOUNT.STREAM.MOVE.NOPE.S {}`:                       `10035`,
			`ACCOUNT.STREAM.CANCEL_MOVE.A.S `:                     `10129`,
			`SERVER.EVACUATE {"peer":"NOPE"}`:                     `10044`,
			`SERVER.REMOVE `:                                      `10003`,
			`META.LEADER.STEPDOWN {"placement":{"tags":["x"]}}`:   `no replacement peer connected`,
			`META.RESCUE {"quorum_needed":1}`:                     `10224`,
		} {
			subject, body, _ := strings.Cut(call, " ")
			if answer := f.SystemRequest(subject, body); !strings.Contains(answer, want) {
				t.Errorf("%s: %s, want %s", call, answer, want)
			}
		}
		if answer := f.SystemRequest("SERVER.EVACUATE", `{"peer":"`+third+`"}`); !strings.Contains(answer, `"success":true`) {
			t.Error(answer)
		}
		f.AwaitReplicas("S", 1, sorted(other, leader)...)
		if answer := f.SystemRequest("META.LEADER.STEPDOWN", ``); !strings.Contains(answer, `"success":true`) {
			t.Error(answer)
		}
		time.Sleep(time.Second)                                                 // otherwise the request would be sent twice
		f.ExpectError("STREAM.PEER.REMOVE.S", `{"peer":"`+leader+`"}`, `10075`) // only the evacuated server is left
		f.Options = func(o *jetstream.Options) { o.ID = "second run" }
		evacuated := consensus.Node(third[1] - '0')
		f.Start(evacuated, f.Kill(evacuated))
		time.Sleep(3 * time.Second)
		f.ExpectError("STREAM.PEER.REMOVE.S", `{"peer":"`+leader+`"}`, `"success":true`)
	})
}

// TestNameIsUsedAgain deletes a stream and creates another one with the same name. After restarts, all servers have the
// second one.
func TestNameIsUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		for round := range 5 {
			f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
			if answer, _ := f.RequestWithHeader([]byte("NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"), "s", "message"); !strings.Contains(answer, `"seq":1`) {
				t.Fatalf("round %d: %s", round, answer)
			}
			for n := range 40 { // a restarted server replays all that, and may apply the first part at once
				f.API("STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":3,"description":"%d"}`, n), new(jsapi.StreamResponse))
			}
			if round < 4 {
				f.ExpectError("STREAM.DELETE.S", "", `"success":true`)
			}
		}
		for self := range consensus.Node(3) {
			f.Start(self+1, f.Kill(self+1))
			time.Sleep(5 * time.Second)
		}
		groups := map[string]bool{}
		for self, w := range f.All() {
			for name, g := range w.Engine.Raftz("A", "")["A"] {
				if groups[name] = true; g.Leader == "" || len(g.Peers) != 2 {
					t.Errorf("server %d: %+v", self, g)
				}
			}
			if fault := w.Engine.ClusterHealth(false); fault != nil {
				t.Errorf("server %d: %s", self, fault.Error)
			}
		}
		if len(groups) != 1 {
			t.Errorf("servers have different streams: %v", groups)
		}
	})
}

// TestReplicatedMax: a server gets no more replicated streams than the limit. Other streams are not limited.
func TestReplicatedMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"BEFORE","subjects":["before"],"num_replicas":3}`)
		for _, w := range f.All() {
			w.Engine.SetLimits(jetstream.Limits{Replicated: 2})
		}
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		f.ExpectError("STREAM.CREATE.MORE", `{"name":"MORE","num_replicas":3}`, `"err_code":10005,"description":"no suitable peers for placement, miscellaneous issue"`)
		for n := range 3 {
			f.Create(fmt.Sprintf(`{"name":"ONE%d","subjects":["one%d"]}`, n, n))
		}
		f.ExpectError("STREAM.UPDATE.BEFORE", `{"name":"BEFORE","subjects":["before"],"num_replicas":3,"description":"new"}`, `"description":"new"`)
		crowded := map[string]bool{}
		c := f.ClusterInfo("S")
		for _, name := range []string{c.Leader, c.Replicas[0].Name} {
			crowded[name] = true
		}
		for n := range 3 {
			name := fmt.Sprint("ONE", n)
			want := `"err_code":10005`
			if crowded[f.ClusterInfo(name).Leader] {
				want = `"err_code":10023`
			}
			f.ExpectError("STREAM.UPDATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["one%d"],"num_replicas":3}`, name, n), want)
		}
		f.ExpectError("STREAM.DELETE.S", "", `"success":true`)
		time.Sleep(time.Second)
		f.Create(`{"name":"MORE","subjects":["more"],"num_replicas":3}`)
	})
}

// TestStepDownsReachEveryReplica: operators repeat the command until a certain server leads.
func TestStepDownsReachEveryReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		led := map[string]bool{}
		for range 3 {
			time.Sleep(2 * time.Second)
			f.ExpectError("STREAM.LEADER.STEPDOWN.S", ``, `"success":true`)
			time.Sleep(time.Second)
			led[f.ClusterInfo("S").Leader] = true
		}
		if len(led) != 3 {
			t.Errorf("only %v have led", led)
		}
	})
}
