package conformance

import (
	"fmt"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// A service on a leaf node answers requests from another cluster. Each request has a new inbox.
func TestLeafAnswersOtherClusters(t *testing.T) {
	kinds := []composition{"nn/d", "dd/n", "nd/n", "dn/d"}
	if *real || *update {
		kinds = []composition{"nn/n"}
	}
	over(t, kinds, func(t *testing.T, kinds composition) {
		port, err := target.FreePort()
		must(t, err)
		const system = "accounts { SYS { users [{user: s, password: s}] } }\nsystem_account: SYS\n"
		hubs := joined(t, kinds[:2], func(i int) string {
			if i == 0 {
				return system
			}
			return system + fmt.Sprintf("leafnodes { listen: \"127.0.0.1:%d\" }", port)
		})
		leaf := serveLeaf(t, kinds[3], "server_name: edge", fmt.Sprintf("{ url: \"nats-leaf://127.0.0.1:%d\" }", port))
		service, far := dial(t, leaf), dial(t, hubs[0], nats.UseOldRequestStyle())
		_, err = service.QueueSubscribe("service", "group", func(m *nats.Msg) { _ = m.Respond(m.Data) })
		must(t, err)
		within(t, formed, "the service is known", func() bool { _, err := far.Request("service", nil, 200*time.Millisecond); return err == nil })
		for i := range 200 {
			m, err := far.Request("service", fmt.Append(nil, i), soon)
			if err != nil {
				t.Fatalf("request %d: %v", i, err)
			}
			got(t, "response", string(m.Data), fmt.Sprint(i))
		}
	})
}
