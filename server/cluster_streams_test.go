package server_test

import (
	"net/url"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestClusterSubscribesToAConsumerLater: a consumer already exists when its client subscribes, on another server than
// the stream's. The consumer notices that, and also when the client disconnects.
func TestClusterSubscribesToAConsumerLater(t *testing.T) {
	t.Parallel()
	n := form(t, 2, func(i int, o *server.Options) {
		if i == 0 {
			o.JetStream, o.StoreDir = true, t.TempDir()
		}
	})
	n.settled(t, defaultRoutes)
	ctx, js := t.Context(), testkit.JetStream(t, n[0])
	var stream jetstream.Stream
	testkit.Eventually(t, "the only server with streams leads", func() (ok bool) {
		var err error
		stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
		return err == nil
	})
	push := jetstream.ConsumerConfig{Durable: "c", DeliverSubject: "to.me", AckPolicy: jetstream.AckNonePolicy}
	consumer := testkit.Must[jetstream.PushConsumer](t)(stream.CreatePushConsumer(ctx, push))
	other := testkit.Must[*nats.Conn](t)(nats.Connect(n[1].ClientURL()))
	defer other.Close()
	for _, text := range []string{"first", "second"} {
		testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "s", []byte(text)))
		sub := testkit.Must[*nats.Subscription](t)(other.SubscribeSync("to.me"))
		if m := testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)); string(m.Data) != text {
			t.Errorf("the client got %q, not %q", m.Data, text)
		}
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the consumer has nobody to deliver to", func() bool {
			return !testkit.Must[*jetstream.ConsumerInfo](t)(consumer.Info(ctx)).PushBound
		})
	}
}

// TestMostServersWithoutStreams: servers without JetStream do not count towards the majority that starts the streams.
func TestMostServersWithoutStreams(t *testing.T) {
	t.Parallel()
	n := form(t, 3, func(int, *server.Options) {})
	o := &server.Options{ServerName: "streams", JetStream: true, StoreDir: t.TempDir()}
	o.Cluster = server.Cluster{Name: n[0].ClusterName(), Host: "127.0.0.1", Port: -1}
	for _, s := range n {
		o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
	}
	js := testkit.JetStream(t, testkit.Start(t, o))
	testkit.Eventually(t, "the only server with streams leads", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		return err == nil
	})
}
