package leafnode_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestIsolationStopsMessages: an isolated leaf node gets no messages of others, even if a subscriber on the hub draws
// them there.
func TestIsolationStopsMessages(t *testing.T) {
	for name, c := range map[string]struct{ hub, edge func(*server.Options) }{
		"by the hub": {hub: func(o *server.Options) { o.LeafNodes.Isolate = true }},
		"on request": {edge: func(o *server.Options) { o.LeafNodes.Remotes[0].RequestIsolation = true }},
	} {
		t.Run(name, func(t *testing.T) {
			h := hubs(t, 2, c.hub)
			to := testkit.Join(t, topo.StartLeaf(t, "L", c.edge, h[0]).Address(), "")
			center := testkit.Join(t, h[0].Address(), "")
			center.Send("SUB sales 1\r\n")
			var others []*testkit.Client
			for _, s := range h {
				other := testkit.Join(t, topo.StartLeaf(t, "O"+s.Name(), nil, s).Address(), "")
				other.Reached(center, "sales")
				others = append(others, other)
			}
			to.Send("SUB sales 1\r\nSUB sales group 2\r\nSUB mark 3\r\n")
			center.Reached(to, "mark")
			center.Send("SUB done 2\r\n")
			for _, other := range others {
				other.Send("PUB sales 1\r\nx\r\n")
				center.Want("MSG sales 1 1", "x")
				other.Reached(center, "done")
			}
			center.Send("PUB mark 3\r\nend\r\n")
			to.Want("MSG mark 3 3", "end")
		})
	}
}
