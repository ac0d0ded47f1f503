package partition_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// lead makes a server the leader of S.
func lead(t *testing.T, js jetstream.JetStream, name string) {
	t.Helper()
	testkit.Eventually(t, name+" leads", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := js.Stream(ctx, "S")
		if err != nil || s.CachedInfo().Cluster.Leader == name {
			return err == nil
		}
		_, _ = js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.S", fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name))
		return false
	})
}

// TestLateCopyIsNotStored: a hub sends each message to the old and the new leader, because its link to the old one is
// stalled. When that server leads again, it ignores its copies.
func TestLateCopyIsNotStored(t *testing.T) {
	hub, slow := topo.StartHub(t, "H", nil), topo.NewRelay(t)
	slow.Aim(hub.LeafNodeAddr())
	servers := topo.StartCluster(t, 3, func(i int, o *server.Options) {
		o.JetStream, o.StoreDir, o.LeafNodes.Remotes = true, t.TempDir(), []*config.RemoteLeaf{topo.RemoteTo(hub)}
		if i == 0 {
			o.LeafNodes.Remotes[0].URLs = []*url.URL{{Scheme: "nats-leaf", Host: slow.Addr().String()}}
		}
	})
	js, publisher := testkit.JetStream(t, servers[0]), testkit.Connect(t, hub)
	testkit.Eventually(t, "there is a stream", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err == nil
	})
	testkit.Eventually(t, "all are connected", func() bool { return hub.NumLeafNodes() == 3 })
	lead(t, js, "n0")
	copies := testkit.Must[*nats.Subscription](t)(js.Conn().SubscribeSync("s")) // so n0 gets copies whoever leads
	testkit.Eventually(t, "the hub reaches n0", func() bool { _, err := publisher.Request("s", []byte("first"), time.Second); return err == nil })
	lead(t, js, "n1")
	testkit.Eventually(t, "the hub reaches n1", func() bool { _, err := publisher.Request("s", []byte("second"), time.Second); return err == nil })

	slow.Hold()
	testkit.Must[*nats.Msg](t)(publisher.Request("s", []byte("once"), testkit.Patience))
	stored := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "S")).CachedInfo().State.Msgs
	lead(t, js, "n0")
	slow.Release()
	awaitText(t, copies, "once")
	if ack := testkit.Must[*jetstream.PubAck](t)(js.Publish(t.Context(), "s", nil)); ack.Sequence != stored+1 {
		t.Errorf("the message after %d has the sequence %d", stored, ack.Sequence)
	}
	testkit.Eventually(t, "the link is in use again", func() bool { _, err := publisher.Request("s", nil, time.Second); return err == nil })
}

// startWithSlowRoute starts a cluster with the stream S, which n0 leads. The relay is between n1 and n0. The clients
// belong to n1 and n2.
func startWithSlowRoute(t *testing.T) (servers topo.Cluster, slow *topo.Relay, far, near jetstream.JetStream) {
	slow = topo.NewRelay(t)
	for i := range 3 {
		servers = append(servers, servers.Start(t, i, slog.LevelInfo, func(i int, o *server.Options) {
			o.JetStream, o.StoreDir, o.Streams.KeepLeaders = true, t.TempDir(), true
			if i == 1 {
				slow.Aim(servers[0].ClusterAddr())
				o.Cluster.Routes = []*url.URL{{Scheme: "nats-route", Host: slow.Addr().String()}}
			}
		}))
		servers.WaitForRoutes(t, topo.DefaultRoutes)
	}
	far, near = testkit.JetStream(t, servers[1]), testkit.JetStream(t, servers[2])
	testkit.Eventually(t, "there is a stream", func() bool {
		_, err := near.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3, AllowDirect: true})
		return err == nil
	})
	lead(t, near, "n0")
	publish(t, far, "first")
	return servers, slow, far, near
}

// publish repeats a message until the stream has it.
func publish(t *testing.T, js jetstream.JetStream, text string) (ack *jetstream.PubAck) {
	t.Helper()
	testkit.Eventually(t, text+" is stored", func() bool {
		ack, _ = js.Publish(t.Context(), "s", []byte(text), jetstream.WithMsgID(text))
		return ack != nil
	})
	return ack
}

// TestLateCopyOnARoute is TestLateCopyIsNotStored within a cluster.
func TestLateCopyOnARoute(t *testing.T) {
	servers, slow, far, near := startWithSlowRoute(t)
	copies := testkit.Must[*nats.Subscription](t)(testkit.Connect(t, servers[0]).SubscribeSync("s"))
	slow.Hold()
	lead(t, near, "n2")
	publish(t, far, "n1 knows the new leader")
	stored := testkit.Must[*jetstream.PubAck](t)(far.Publish(t.Context(), "s", []byte("once"))).Sequence
	lead(t, near, "n0")
	publish(t, near, "n0 has subscribed")
	slow.Release()
	awaitText(t, copies, "once")
	if ack := publish(t, near, "last"); ack.Sequence != stored+2 {
		t.Errorf("two messages after %d, the sequence is %d", stored, ack.Sequence)
	}
}

// TestConsumersFollowTheLeader: the official client pulls again as soon as the leader has stepped down, when there is no
// new one yet. No responders would make it wait for half a minute.
func TestConsumersFollowTheLeader(t *testing.T) { checkConsumersFollow(t, false) }

// TestWatchedConsumersFollowTheLeader: a subscriber to all subjects is no leader.
func TestWatchedConsumersFollowTheLeader(t *testing.T) { checkConsumersFollow(t, true) }

func checkConsumersFollow(t *testing.T, watched bool) {
	_, _, far, near := startWithSlowRoute(t)
	if watched {
		testkit.Must[*nats.Subscription](t)(near.Conn().Subscribe("$JS.>", func(*nats.Msg) {}))
	}
	durable := testkit.Must[jetstream.Consumer](t)(far.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"}))
	ordered := testkit.Must[jetstream.Consumer](t)(far.OrderedConsumer(t.Context(), "S", jetstream.OrderedConsumerConfig{}))
	var last [2]atomic.Value
	for i, c := range []jetstream.Consumer{durable, ordered} {
		defer testkit.Must[jetstream.ConsumeContext](t)(c.Consume(func(m jetstream.Msg) { last[i].Store(string(m.Data())) })).Stop()
	}
	for _, name := range []string{"n0", "n2", "n1"} {
		lead(t, near, name)
		publish(t, near, name)
		testkit.Eventually(t, name+" delivers", func() bool { return last[0].Load() == name && last[1].Load() == name })
	}
}

// TestLostRequestsAreAnswered: when the route to the leader ends, the client's server answers what was on its way.
func TestLostRequestsAreAnswered(t *testing.T) {
	checkLostRequests(t, func(slow *topo.Relay, _ jetstream.JetStream) { slow.LoseDialers() })
}

// TestRequestsToASilentLeaderAreAnswered: the route stays open, but another server takes over. The old leader must get no
// further direct gets.
func TestRequestsToASilentLeaderAreAnswered(t *testing.T) {
	checkLostRequests(t, func(_ *topo.Relay, near jetstream.JetStream) { lead(t, near, "n2") })
}

func checkLostRequests(t *testing.T, lose func(slow *topo.Relay, near jetstream.JetStream)) {
	servers, slow, far, near := startWithSlowRoute(t)
	testkit.Must[jetstream.Consumer](t)(far.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c", DeliverPolicy: jetstream.DeliverNewPolicy}))
	nc := testkit.Connect(t, servers[1])
	send := func(subject, body string, header nats.Header) *nats.Subscription {
		sub := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync(nats.NewInbox()))
		if err := errors.Join(nc.PublishMsg(&nats.Msg{Subject: subject, Reply: sub.Subject, Header: header, Data: []byte(body)}), nc.Flush()); err != nil {
			t.Fatal(err)
		}
		return sub
	}
	answered := send("$JS.API.DIRECT.GET.S.s", "", nil)
	testkit.Must[*nats.Msg](t)(answered.NextMsg(testkit.Patience))
	slow.Hold()
	defer slow.Release()
	pull := send("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"batch":7,"expires":60000000000,"idle_heartbeat":30000000000}`, nil)
	plain, withID := send("s", "", nil), send("s", "", nats.Header{"Nats-Msg-Id": {"1"}})
	purge := send("$JS.API.STREAM.PURGE.S", "", nil)
	lose(slow, near)
	for _, c := range []struct {
		sub  *nats.Subscription
		want string
	}{
		{pull, "Description:[Leadership Change] Nats-Pending-Bytes:[0] Nats-Pending-Messages:[7]"}, {pull, "Status:[408]"},
		{plain, `"err_code":10008`}, {withID, nats.ErrNoResponders.Error()}, {purge, `"err_code":10008`},
	} {
		m, err := c.sub.NextMsg(testkit.Patience)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(m.Header, string(m.Data))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
	if n, _, _ := answered.Pending(); n > 0 {
		t.Error("a request is answered twice")
	}
	if ledElsewhere := testkit.Must[jetstream.Stream](t)(near.Stream(t.Context(), "S")).CachedInfo().Cluster.Leader != "n0"; ledElsewhere {
		for range 20 {
			testkit.Must[*nats.Msg](t)(nc.Request("$JS.API.DIRECT.GET.S.s", nil, testkit.Patience))
		}
		if servers[1].NumRoutes() < 2*topo.DefaultRoutes {
			t.Error("the answers waited for the end of the routes")
		}
	}
}

// awaitText reads messages until one has the text.
func awaitText(t *testing.T, sub *nats.Subscription, text string) {
	t.Helper()
	for string(testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)).Data) != text {
	}
}
