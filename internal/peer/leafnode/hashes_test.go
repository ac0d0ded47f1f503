package leafnode_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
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

// TestUnresolvedHashInDenyList: if the other side does not name its account, the operator learns that an entry is void.
func TestUnresolvedHashInDenyList(t *testing.T) {
	hub := testkit.StartFromConfig(t, "H", `leafnodes { listen: "127.0.0.1:-1" }`)
	leaf := testkit.Dial(t, hub.LeafNodeAddr().String())
	leaf.Send(`CONNECT {"server_id":"L","deny_pub":["a.{{account-hash-leaf-remote()}}","b.{{account-hash()}}"]}` + "\r\n")
	leaf.Sync()
	if hub.Log.Count("denies nothing") != 1 || hub.Log.Count("b.{{account-hash()}}") != 1 {
		t.Error("the hub has not warned about exactly the second entry")
	}

	old, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	edge := testkit.StartFromConfig(t, "L", fmt.Sprintf(`leafnodes { remotes: [{url: "nats://%s", compression: off,
		deny_imports: "down.{{account-hash-leaf-remote()}}", deny_exports: ["up.{{account-hash-leaf-remote()}}", "local.{{account-hash()}}"]}] }`, old.Addr()))
	nc, err := old.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	const info = `INFO {"server_id":"OLD","client_id":1,"leafnode_urls":["127.0.0.1:1"],"max_payload":1024%s}` + "\r\n"
	_, first := fmt.Fprintf(nc, info, "")
	_, connect := bufio.NewReader(nc).ReadString('\n')
	_, second := fmt.Fprintf(nc, info, `,"connect_info":true`)
	if err := errors.Join(first, connect, second); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the leaf node has connected", func() bool { return edge.NumLeafNodes() == 1 })
	if edge.Log.Count("denies nothing") != 2 || edge.Log.Count("local.{{") > 0 {
		t.Error("the leaf node has not warned about exactly the two entries for the hub's account")
	}
}
