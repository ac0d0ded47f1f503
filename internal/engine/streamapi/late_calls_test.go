package streamapi_test

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// isolate cuts off a sleeping leader without telling it, and returns the other servers once they have replaced it.
func isolate(f *streamtest.Cluster, old consensus.Node) *streamtest.Cluster {
	others := f.Subset(1+old%3, 1+(old+1)%3)
	f.Mu.Lock()
	f.Island = map[consensus.Node]int{old: 1}
	f.Mu.Unlock()
	for _, s := range others.All() {
		s.Engine.Down(old)
	}
	time.Sleep(3 * time.Second)
	return others
}

// TestLateDeleteAtAReplacedLeader: the others have executed a call and its repetition, and have created the stream again.
func TestLateDeleteAtAReplacedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(5 * time.Second)
		var old consensus.Node
		for old = range f.MetaLeader().All() {
		}
		others := isolate(f, old)
		others.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		others.Create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		others.Expect("s", "message", `"seq":1`)
		if !f.All()[old].Engine.MetaGroup().IsLeader() {
			t.Fatal("the old leader knows that it has been replaced")
		}
		f.All()[old].Ask("$JS.API.STREAM.DELETE.S", "")
		f.All()[old].Ask("$JS.API.STREAM.DELETE.S", "")
		synctest.Wait()
		f.JoinIslands()
		time.Sleep(10 * time.Second)
		others.Expect("s", "message", `"seq":2`)
	})
}

// TestLateUpdateAtAReplacedLeader: it knows the latest metadata, but not that the stream has another leader.
func TestLateUpdateAtAReplacedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		_, old := f.Expect("s", "message", `"seq":1`)
		time.Sleep(5 * time.Second)
		others, p := f.Subset(1+old%3, 1+(old+1)%3), f.All()[old].Engine.Partition("A", "S")
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool {
			return to == old && frame[0] == consensus.FrameKind && binary.LittleEndian.Uint64(frame[1:]) == uint64(p.ID)
		}
		f.Mu.Unlock()
		for _, s := range others.All() {
			s.Engine.Down(old)
		}
		time.Sleep(3 * time.Second)
		others.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":100}`, `"max_msgs":100`)
		time.Sleep(100 * time.Millisecond)
		if !p.IsLeader() {
			t.Fatal("the old leader knows that it has been replaced")
		}
		f.All()[old].Ask("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":1}`)
		time.Sleep(5 * time.Second)
		others.Expect("$JS.API.STREAM.INFO.S", "", `"max_msgs":100`)
	})
}

// TestReplacedLeaderDescribesNothing: it is cut off, and knows neither the latest message nor the new consumer.
func TestReplacedLeaderDescribesNothing(t *testing.T) {
	for call, want := range map[string]string{
		"STREAM.INFO.S":     `"last_seq":2`, // only this call reaches the other servers
		"CONSUMER.INFO.S.c": "10008",
		"CONSUMER.NAMES.S":  "10008",
	} {
		t.Run(call, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := streamtest.NewCluster(t)
				f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
				_, old := f.Expect("s", "message", `"seq":1`)
				time.Sleep(5 * time.Second)
				others := isolate(f, old)
				others.Expect("s", "message", `"seq":2`)
				others.Expect("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
				if !f.All()[old].Engine.Partition("A", "S").IsLeader() {
					t.Fatal("the old leader knows that it has been replaced")
				}
				if got := <-f.All()[old].Ask("$JS.API."+call, ""); !strings.Contains(got, want) {
					t.Errorf("it answers %s", got)
				}
			})
		})
	}
}

// TestLateDeleteAtANewLeader: n0 becomes the meta leader while its link from the client's server is stalled.
func TestLateDeleteAtANewLeader(t *testing.T) {
	const deleted, purged = `"success":true`, `"initiated":true`
	t.Run("stream", func(t *testing.T) { lateAtANewLeader(t, withSlowRoute, "plain", "STREAM.DELETE.S", nil, deleted) })
	t.Run("account", func(t *testing.T) { lateAtANewLeader(t, withSlowRoute, "admin", "ACCOUNT.PURGE.$G", nil, purged) })
	t.Run("gateway", func(t *testing.T) { lateAtANewLeader(t, withSlowGateway, "plain", "STREAM.DELETE.S", nil, deleted) })
	t.Run("sent again", func(t *testing.T) {
		lateAtANewLeader(t, withSlowRoute, "plain", "STREAM.DELETE.S", nats.Header{"Dunlin-Again": {"1"}}, deleted)
	})
}

func withStreams(t *testing.T, o *server.Options) {
	o.JetStream, o.StoreDir, o.Tags = true, t.TempDir(), []string{o.ServerName}
	o.SystemAccount, o.Accounts = "SYS", []*server.Account{{Name: "SYS"}}
	o.Auth.NoAuthUser, o.Auth.Users = "plain", []*server.User{{Name: "plain", Password: "plain"}, {Name: "admin", Password: "admin", Account: "SYS"}}
}

// withSlowRoute starts three servers, of which n1 reaches n0 through a relay.
func withSlowRoute(t *testing.T, slow *topo.Relay) (servers topo.Cluster) {
	for i := range 3 {
		servers = append(servers, servers.Start(t, i, slog.LevelInfo, func(i int, o *server.Options) {
			if withStreams(t, o); i == 1 {
				slow.Aim(servers[0].ClusterAddr())
				o.Cluster.Routes = []*url.URL{{Scheme: "nats-route", Host: slow.Addr().String()}}
			}
		}))
		servers.WaitForRoutes(t, topo.DefaultRoutes)
	}
	return servers
}

// withSlowGateway does the same with three clusters of one server.
func withSlowGateway(t *testing.T, slow *topo.Relay) topo.Cluster {
	var all topo.Supercluster
	for range 3 {
		all = all.Grow(t, 1, func(c, _ int, o *server.Options) {
			o.ServerName, o.Cluster = fmt.Sprint("n", c), server.Cluster{Name: o.Gateway.Name, Host: "127.0.0.1", Port: -1}
			if withStreams(t, o); c == 1 {
				slow.Aim(all[0][0].GatewayAddr())
				o.Gateway.Remotes[0].URLs[0].Host = slow.Addr().String()
			}
		})
		all.WaitForGateways(t)
	}
	return slices.Concat(all...)
}

func lateAtANewLeader(t *testing.T, start func(*testing.T, *topo.Relay) topo.Cluster, user, call string, header nats.Header, done string) {
	slow := topo.NewRelay(t)
	servers := start(t, slow)
	admin, far, near := testkit.ConnectAs(t, servers[2], "admin"), testkit.JetStream(t, servers[1]), testkit.JetStream(t, servers[2])
	create := func() {
		testkit.Eventually(t, "there is a stream", func() bool {
			_, err := near.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Placement: &jetstream.Placement{Tags: []string{"n2"}}})
			return err == nil
		})
	}
	create()
	leadMeta(t, admin, "n2")
	testkit.Eventually(t, "n1 knows the leader", func() bool { _, err := far.AccountInfo(t.Context()); return err == nil })
	caller := testkit.ConnectAs(t, servers[1], user)
	slow.Hold()
	answers := testkit.Receive(t, caller, "answer")
	if err := caller.PublishMsg(&nats.Msg{Subject: "$JS.API." + call, Reply: "answer", Header: header}); err != nil {
		t.Fatal(err)
	}
	if got := answers(testkit.Patience); !strings.Contains(got, done) {
		t.Fatal(got)
	}
	create()
	leadMeta(t, admin, "n0")
	slow.Release()
	if got := answers(time.Second); strings.Contains(got, done) { // there is none if the route has been given up
		t.Error("the new stream was deleted, too")
	}
}

func leadMeta(t *testing.T, admin *nats.Conn, name string) {
	t.Helper()
	testkit.Eventually(t, name+" is the meta leader", func() bool {
		_, _ = admin.Request("$JS.API.META.LEADER.STEPDOWN", fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name), time.Second)
		m, err := admin.Request("$SYS.REQ.SERVER.PING.JSZ", fmt.Appendf(nil, `{"server_name":%q,"leader_only":true}`, name), 200*time.Millisecond)
		return err == nil && strings.Contains(string(m.Data), `"leader":"`+name)
	})
}

// deleteThrough creates and deletes streams through a server, until a deletion is reported as a success.
func deleteThrough(t *testing.T, s *testkit.Server) {
	t.Helper()
	js := testkit.JetStream(t, s)
	testkit.Eventually(t, "a stream is deleted through "+s.Name(), func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		return err == nil && js.DeleteStream(t.Context(), "S") == nil
	})
}

// TestDeleteThroughARemovedServer: it still has clients, but no longer learns of elections.
func TestDeleteThroughARemovedServer(t *testing.T) {
	servers := topo.StartCluster(t, 4, func(_ int, o *server.Options) { withStreams(t, o) })
	admin := testkit.ConnectAs(t, servers[0], "admin")
	testkit.Eventually(t, "n1 is removed", func() bool {
		m, err := admin.Request("$JS.API.SERVER.REMOVE", []byte(`{"peer":"n1"}`), testkit.Patience)
		return err == nil && strings.Contains(string(m.Data), `"success":true`)
	})
	leadMeta(t, admin, "n0")
	leadMeta(t, admin, "n2")
	deleteThrough(t, servers[1])
}

// TestCallThatMissesBothMetaLeaders: it reaches n2 before that is elected, and n0 when that knows its successor.
func TestCallThatMissesBothMetaLeaders(t *testing.T) {
	for call, want := range map[string]string{"STREAM.CREATE.S": `"did_create":true`, "STREAM.NAMES": `"total":0`, "INFO": `"streams":0`} {
		t.Run(call, func(t *testing.T) {
			slow := topo.NewRelay(t)
			servers := withSlowRoute(t, slow)
			admin, caller := testkit.ConnectAs(t, servers[0], "admin"), testkit.ConnectAs(t, servers[1], "plain")
			atSuccessor := testkit.Receive(t, testkit.ConnectAs(t, servers[2], "plain"), "$JS.API."+call)
			// n0 only repeats calls in the first moments, which a busy machine may miss.
			testkit.Eventually(t, "the call is answered", func() bool {
				leadMeta(t, admin, "n0")
				testkit.Eventually(t, "n1 knows the leader", func() bool {
					_, err := caller.Request("$JS.API.STREAM.LIST", nil, time.Second)
					return err == nil
				})
				inbox := nats.NewInbox()
				answers := testkit.Receive(t, caller, inbox)
				slow.Hold()
				if err := caller.PublishRequest("$JS.API."+call, inbox, []byte(`{"name":"S","placement":{"tags":["n2"]}}`)); err != nil {
					t.Fatal(err)
				}
				atSuccessor(testkit.Patience)
				leadMeta(t, admin, "n2")
				slow.Release()
				return strings.Contains(answers(2*time.Second), want)
			})
		})
	}
}
