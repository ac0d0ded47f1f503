package leafnode_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestNoAdvertiseSendsEmptyList: without the list, nats-server before 2.15 believes that it has dialed the wrong port.
func TestNoAdvertiseSendsEmptyList(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { o.LeafNodes.NoAdvertise = true })
	got := testkit.Dial(t, h.LeafNodeAddr().String()).Field("leafnode_urls")
	if urls, ok := got.([]any); !ok || len(urls) > 0 {
		t.Errorf("leafnode_urls is %#v", got)
	}
}
