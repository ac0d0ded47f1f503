package server_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestOnlyLiteralSubscriptionBinds: wherever the clients of a push consumer are connected, one that watches all
// subjects does not consume its messages, and one that subscribes to the deliver subject gets them.
func TestOnlyLiteralSubscriptionBinds(t *testing.T) {
	t.Parallel()
	streams := func(t *testing.T, o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() }
	// Each topology returns a client beside the stream, and one elsewhere that sees subjects with a prefix.
	for name, start := range map[string]func(t *testing.T) (near, far *nats.Conn, prefix string){
		"route": func(t *testing.T) (near, far *nats.Conn, prefix string) {
			n := form(t, 2, func(i int, o *server.Options) {
				if i == 0 {
					streams(t, o)
				}
			})
			return testkit.ConnectAs(t, n[0], ""), testkit.ConnectAs(t, n[1], ""), ""
		},
		"gateway": func(t *testing.T) (near, far *nats.Conn, prefix string) {
			u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
				if c == 0 {
					streams(t, o)
				}
			})
			u.WaitForGateways(t)
			return testkit.ConnectAs(t, u[0][0], ""), testkit.ConnectAs(t, u[1][0], ""), ""
		},
		"leaf node": func(t *testing.T) (near, far *nats.Conn, prefix string) {
			h := topo.StartHub(t, "H", func(o *server.Options) { streams(t, o) })
			return testkit.ConnectAs(t, h, ""), testkit.ConnectAs(t, topo.StartLeaf(t, "L", nil, h), ""), ""
		},
		"import": func(t *testing.T) (near, far *nats.Conn, prefix string) {
			o := &server.Options{}
			sharers(o)
			streams(t, o)
			o.Accounts[0].JetStream = new(server.AccountStreams)
			s := testkit.Start(t, o)
			return testkit.ConnectAs(t, s, "a"), testkit.ConnectAs(t, s, "b"), "from.a."
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			near, far, prefix := start(t)
			testBinding(t, near, far, prefix)
		})
	}
}

func testBinding(t *testing.T, near, far *nats.Conn, prefix string) {
	watcher := subscribed(t, far, prefix+"ev.>")
	testkit.Eventually(t, "the wildcard subscription is known beside the stream", func() bool {
		pending, _, _ := watcher.Pending()
		return near.Publish("ev.probe", nil) == nil && pending > 0
	})
	testkit.Eventually(t, "the stream is created", func() bool {
		m, err := near.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S","subjects":["s"]}`), testkit.Patience)
		return err == nil && !strings.Contains(string(m.Data), `"error"`)
	})
	if _, err := near.Request("s", []byte("kept"), testkit.Patience); err != nil {
		t.Fatal(err)
	}
	callAPI(t, near, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","deliver_subject":"ev.to","ack_policy":"none"}}`)
	unbound := func() bool { return !strings.Contains(callAPI(t, near, "CONSUMER.INFO.S.c", ""), `"push_bound":true`) }
	if !unbound() {
		t.Fatal("a wildcard subscription binds the consumer")
	}
	receiver := subscribed(t, far, prefix+"ev.to")
	if got := string(nextMsg(t, receiver).Data); got != "kept" {
		t.Errorf("received %q", got)
	}
	if err := receiver.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the consumer is unbound although the wildcard subscription remains", unbound)
}
