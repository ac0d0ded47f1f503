//go:build !race

package server_test

import (
	"strings"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestNoAllocationPerGatewayMessage counts the allocations of two servers and the gateway between them.
func TestNoAllocationPerGatewayMessage(t *testing.T) {
	msgs := short.Count(200_000)
	body := strings.Repeat("x", 128)
	for _, c := range []struct{ name, subscribe, send, deliver string }{
		{"plain", "SUB hot 1\r\n", "PUB hot 128\r\n" + body + "\r\n", "MSG hot 1 128\r\n" + body + "\r\n"},
		{"reply", "SUB hot 1\r\n", "PUB hot answer.here 128\r\n" + body + "\r\n", "MSG hot 1 answer.here 128\r\n" + body + "\r\n"},
		{"queue", "SUB hot q 1\r\n", "PUB hot 128\r\n" + body + "\r\n", "MSG hot 1 128\r\n" + body + "\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { o.HTTPHost, o.HTTPPort = "127.0.0.1", -1 })
			u.WaitForGateways(t)
			sub := testkit.Join(t, u[1][0].Address(), "")
			sub.Send("%s", c.subscribe)
			sub.Sync()
			testkit.Eventually(t, "A knows of the subscription", func() bool { return len(topo.GatewayInterest(t, u[0][0], "B")) == 1 })
			f := newFlow(t, testkit.Join(t, u[0][0].Address(), ""), []*testkit.Client{sub}, c.send, c.deliver)
			f.run(msgs / 10)
			noAllocation(t, "message", 0.01, func() float64 { return f.run(msgs) })
		})
	}
}
