package gateway_test

import (
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestStreamsOfAnotherCluster: clients of one cluster use the streams of another one, which has a single server.
// Messages arrive with their original subject, and can be acknowledged.
func TestStreamsOfAnotherCluster(t *testing.T) {
	t.Parallel()
	u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
		if c == 0 {
			o.JetStream, o.StoreDir = true, t.TempDir()
		}
	})
	u.WaitForGateways(t)
	ctx, js := t.Context(), testkit.JetStream(t, u[1][0])
	testkit.Eventually(t, "the streams are known in the other cluster", func() bool {
		_, err := js.AccountInfo(ctx)
		return err == nil
	})
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}))
	testkit.Eventually(t, "the subjects of the stream are known there", func() bool {
		_, err := js.Publish(ctx, "s.first", []byte("x"))
		return err == nil
	})
	other := testkit.Must[jetstream.Consumer](t)(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy}))
	m := testkit.Must[jetstream.Msg](t)(other.Next())
	if about, err := m.Metadata(); m.Subject() != "s.first" || err != nil || about.Sequence.Stream != 1 {
		t.Errorf("got %s, %+v, %v", m.Subject(), about, err)
	}
	if err := m.DoubleAck(ctx); err != nil {
		t.Errorf("acknowledge: %v", err)
	}
}

// startWithSlowGateway starts the clusters A and B with the stream S in B, and C, which has no streams. The relay
// carries the messages from C to A.
func startWithSlowGateway(t *testing.T) (u topo.Supercluster, slow *topo.Relay, js jetstream.JetStream, stream jetstream.StreamConfig) {
	slow = topo.NewRelay(t)
	for range 2 {
		u = u.Grow(t, 1, func(_, _ int, o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() })
	}
	slow.Aim(u[0][0].GatewayAddr())
	u = u.Grow(t, 1, func(_, _ int, o *server.Options) {
		o.Gateway.Remotes = []*config.RemoteGateway{{Name: "A", URLs: []*url.URL{{Scheme: "nats", Host: slow.Addr().String()}}}}
	})
	u.WaitForGateways(t)
	js = testkit.JetStream(t, u[1][0])
	stream = jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Placement: &jetstream.Placement{Cluster: "B"}}
	testkit.Eventually(t, "there is a stream", func() bool { _, err := js.CreateStream(t.Context(), stream); return err == nil })
	return u, slow, js, stream
}

// TestLateCopyAfterAMove: a stream stores a message in one cluster, and is told to move to another one, to which a copy
// is still on its way.
func TestLateCopyAfterAMove(t *testing.T) {
	t.Parallel()
	u, slow, js, stream := startWithSlowGateway(t)
	publisher, copies := testkit.Connect(t, u[2][0]), testkit.Must[*nats.Subscription](t)(testkit.Connect(t, u[0][0]).SubscribeSync("s"))
	testkit.Eventually(t, "both clusters get a message", func() bool {
		_, err := publisher.Request("s", nil, time.Second)
		n, _, _ := copies.Pending()
		return err == nil && n > 0
	})
	info := func() *jetstream.StreamInfo {
		if s, err := js.Stream(t.Context(), "S"); err == nil {
			return s.CachedInfo()
		}
		return &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{}}
	}
	resume := slow.StallTarget()
	testkit.Must[*nats.Msg](t)(publisher.Request("s", []byte("once"), testkit.Patience))
	stored := info().State.LastSeq
	stream.Placement.Cluster = "A"
	testkit.Must[jetstream.Stream](t)(js.UpdateStream(t.Context(), stream))
	testkit.Eventually(t, "the stream moves or waits", func() bool { return u[1][0].Log.Count("is stalled") > 0 || info().Cluster.Leader == "A0" })
	resume()
	for string(testkit.Must[*nats.Msg](t)(copies.NextMsg(testkit.Patience)).Data) != "once" {
	}
	testkit.Eventually(t, "the stream has moved", func() bool { return info().Cluster.Leader == "A0" })
	if ack := testkit.Must[*jetstream.PubAck](t)(testkit.JetStream(t, u[0][0]).Publish(t.Context(), "s", nil)); ack.Sequence != stored+1 {
		t.Errorf("the message after %d has the sequence %d", stored, ack.Sequence)
	}
}

// TestPublishThatMissesTheLeader: the publisher's cluster learns too late that the stream has no leader.
func TestPublishThatMissesTheLeader(t *testing.T) {
	t.Parallel()
	slow := topo.NewRelay(t)
	u := topo.StartSupercluster(t, 1, 3, func(_, _ int, o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() })
	js := testkit.JetStream(t, u[0][0])
	testkit.Eventually(t, "there is a stream", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err == nil
	})
	slow.Aim(u[0][0].GatewayAddr())
	u = u.Grow(t, 1, func(_, _ int, o *server.Options) {
		o.Gateway.Remotes = []*config.RemoteGateway{{Name: "A", URLs: []*url.URL{{Scheme: "nats", Host: slow.Addr().String()}}}}
	})
	u.WaitForGateways(t)
	publisher := testkit.Connect(t, u[1][0])
	testkit.Eventually(t, "a message is stored", func() bool { _, err := publisher.Request("s", nil, time.Second); return err == nil })
	answer, resume := testkit.Must[*nats.Subscription](t)(publisher.SubscribeSync(nats.NewInbox())), slow.StallTarget()
	if err := errors.Join(publisher.PublishRequest("s", answer.Subject, nil), publisher.Flush()); err != nil {
		t.Fatal(err)
	}
	u[0][1].Shutdown()
	u[0][2].Shutdown()
	testkit.Eventually(t, "there is no leader", func() bool {
		_, err := js.Conn().Request("s", nil, 100*time.Millisecond)
		return errors.Is(err, nats.ErrNoResponders)
	})
	resume()
	if _, err := answer.NextMsg(testkit.Patience); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("the publisher gets %v", err)
	}
}
