package server_test

import (
	"testing"
	"time"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"

	"github.com/nats-io/nats.go"
)

// TestLinksCarryTheLargestMessage: as with nats-server, that holds even if the other server has a lower max_payload.
func TestLinksCarryTheLargestMessage(t *testing.T) {
	const size = 66 << 20
	allow := func(i int, o *server.Options) {
		if o.MaxPending = 2 * size; i == 0 {
			o.MaxPayload = size
		}
	}
	for name, start := range map[string]func(*testing.T) (from, to *testkit.Server){
		"route": func(t *testing.T) (_, _ *testkit.Server) {
			c := topo.StartCluster(t, 2, allow)
			c.WaitForRoutes(t, topo.DefaultRoutes)
			return c[0], c[1]
		},
		"gateway": func(t *testing.T) (_, _ *testkit.Server) {
			u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) { allow(c, o) })
			u.WaitForGateways(t)
			return u[0][0], u[1][0]
		},
		"leaf node": func(t *testing.T) (_, _ *testkit.Server) {
			hub := topo.StartHub(t, "hub", func(o *server.Options) { allow(0, o) })
			return hub, topo.StartLeaf(t, "leaf", func(o *server.Options) { allow(1, o) }, hub)
		},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := start(t)
			sender := testkit.Connect(t, from)
			sub := testkit.Must[*nats.Subscription](t)(testkit.Connect(t, to).Subscribe("large", func(m *nats.Msg) { _ = m.Respond(nil) }))
			if err := sub.SetPendingLimits(-1, -1); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "the subscription is known", func() bool {
				_, err := sender.Request("large", nil, time.Second)
				return err == nil
			})
			if _, err := sender.Request("large", make([]byte, size), 10*testkit.Patience); err != nil { // the race detector makes copies slow
				t.Error(err)
			}
		})
	}
}
