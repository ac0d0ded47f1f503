package leafnode_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestLeafAnswersOtherClusters: a service on a leaf node responds to requests from another cluster. Each has a new
// inbox, and may arrive at any server of the local cluster.
func TestLeafAnswersOtherClusters(t *testing.T) {
	u := topo.StartSupercluster(t, 2, 2, func(_, _ int, o *server.Options) { o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1 })
	u.WaitForGateways(t)
	l := topo.StartLeaf(t, "L", nil, u[1][0])
	service := testkit.Must[*nats.Conn](t)(nats.Connect(l.ClientURL()))
	defer service.Close()
	testkit.Must[*nats.Subscription](t)(service.QueueSubscribe("service", "group", func(m *nats.Msg) { _ = m.Respond(m.Data) }))
	for _, from := range []*testkit.Server{u[0][0], u[0][1], u[1][0], u[1][1]} {
		nc := testkit.Must[*nats.Conn](t)(nats.Connect(from.ClientURL(), nats.UseOldRequestStyle()))
		defer nc.Close()
		testkit.Eventually(t, "the service is known at "+from.Name(), func() bool { _, err := nc.Request("service", nil, testkit.Patience/20); return err == nil })
		for i := range 200 {
			if m, err := nc.Request("service", []byte(fmt.Sprint(i)), testkit.Patience/4); err != nil || string(m.Data) != fmt.Sprint(i) {
				t.Fatalf("request %d from %s: %v", i, from.Name(), err)
			}
		}
	}
}
