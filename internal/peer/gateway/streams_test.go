package gateway_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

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
