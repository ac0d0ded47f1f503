package leafnode_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestDefaultDomainAttractsNothing: the mappings of a leaf node's default domain are not interest in the hub's own calls,
// which would all be sent to it, and never lack responders.
func TestDefaultDomainAttractsNothing(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { shares(o) })
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		shares(o)
		joinAccounts(o, h, "APP")
		o.DefaultDomains = map[string]string{"APP": "hub"}
	}, h)
	onHub := testkit.JoinAs(t, h, "APP")
	imported(onHub, testkit.JoinAs(t, l, "APP"), "", "")
	unanswered(t, onHub, "$KV.bucket.key")
	unanswered(t, testkit.JoinAs(t, h, "APP"), "$JS.API.CONSUMER.MSG.NEXT.S.c")
}
