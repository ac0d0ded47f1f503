package leafnode_test

import (
	"fmt"
	"testing"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// TestAccountHashesInDenyLists: the functions stand for the local account and that of the hub.
func TestAccountHashesInDenyLists(t *testing.T) {
	hub := testkit.StartFromConfig(t, "H", `leafnodes { listen: "127.0.0.1:-1" }
		accounts { HUB { users: [{user: app, password: app}] } }`)
	edge := testkit.StartFromConfig(t, "L", fmt.Sprintf(`accounts { EDGE { users: [{user: app, password: app}] } }
		leafnodes { remotes: [{url: "nats://app:app@%s", account: EDGE,
			deny_imports: "down.{{account-hash-leaf-remote()}}", deny_exports: "up.{{account-hash()}}"}] }`, hub.LeafNodeAddr()))
	atHub, atEdge := subscriber(t, hub, "app", "up.*"), subscriber(t, edge, "app", "down.*")
	atHub.Reached(atEdge, "down.ready")
	atEdge.Reached(atHub, "up.ready")
	ofHub, ofEdge := jsapi.Hash("HUB"), jsapi.Hash("EDGE")
	atHub.Send("PUB down.%s 0\r\n\r\nPUB down.%s 0\r\n\r\n", ofHub, ofEdge)
	atEdge.Want("MSG down."+ofEdge+" 1 0", "")
	atEdge.Send("PUB up.%s 0\r\n\r\nPUB up.%s 0\r\n\r\n", ofEdge, ofHub)
	atHub.Want("MSG up."+ofHub+" 1 0", "")
}
