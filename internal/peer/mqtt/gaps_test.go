package mqtt_test

import (
	"net/url"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestMessageLostBetweenServers: the log republishes a message only once. If a link loses it, the subscriber still gets
// it, before any later one.
func TestMessageLostBetweenServers(t *testing.T) {
	t.Parallel()
	port := server.MQTT{Host: "127.0.0.1", Port: -1}
	hub := topo.StartHub(t, "hub", func(o *server.Options) { o.MQTT, o.JetStream, o.StoreDir = port, true, t.TempDir() })
	link := topo.NewRelay(t)
	link.Aim(hub.LeafNodeAddr())
	leaf := topo.StartLeaf(t, "leaf", func(o *server.Options) {
		o.MQTT = port
		o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: link.Addr().String()}}}}
	})
	pub := lasting(t, hub, "pub", 0)
	publish := func(payload string) {
		t.Helper()
		pub.Send(0x32, "q", 0, 1, []byte(payload))
		pub.Want(0x40, 0, 1)
	}
	// The hub stores messages for an offline session, whatever it knows about the leaf node.
	away := lasting(t, hub, "away", 0)
	away.Send(0x82, 0, 1, "q", 1)
	away.Want(0x90, 0, 1, 1)
	hangUp(t, away)
	awaitLink := func() {
		t.Helper()
		for _, ends := range [][2]*testkit.Server{{hub, leaf}, {leaf, hub}} {
			from, to := testkit.Connect(t, ends[0]), testkit.Connect(t, ends[1])
			probe, err := to.SubscribeSync(to.NewInbox())
			if err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "messages cross the link", func() bool {
				n, _, _ := probe.Pending()
				return from.Publish(probe.Subject, nil) == nil && n > 0
			})
		}
	}
	awaitLink()
	sub := lasting(t, leaf, "sub", 0)
	sub.Send(0x82, 0, 1, "q", 1)
	sub.Want(0x90, 0, 1, 1)
	receive := func(payload string) {
		t.Helper()
		got := sub.Read()
		if string(got[7:]) != payload {
			t.Fatalf("got %q, want %q", got[7:], payload)
		}
		sub.Send(0x40, got[5:7])
	}
	awaitLink()
	publish("first")
	receive("first")

	link.Hold()
	publish("lost")
	link.Cut()
	link.Release()
	awaitLink()
	publish("later")
	receive("lost")
	receive("later")
}
