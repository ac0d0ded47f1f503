package partition_test

import (
	"context"
	"fmt"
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
	for _, text := range []string{"the relay may still forward this one", "once"} {
		testkit.Must[*nats.Msg](t)(publisher.Request("s", []byte(text), testkit.Patience))
	}
	stored := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "S")).CachedInfo().State.Msgs
	lead(t, js, "n0")
	slow.Release()
	awaitText(t, copies, "once")
	if ack := testkit.Must[*jetstream.PubAck](t)(js.Publish(t.Context(), "s", nil)); ack.Sequence != stored+1 {
		t.Errorf("the message after %d has the sequence %d", stored, ack.Sequence)
	}
	testkit.Eventually(t, "the link is in use again", func() bool { _, err := publisher.Request("s", nil, time.Second); return err == nil })
}

// awaitText reads messages until one has the text.
func awaitText(t *testing.T, sub *nats.Subscription, text string) {
	t.Helper()
	for string(testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)).Data) != text {
	}
}
