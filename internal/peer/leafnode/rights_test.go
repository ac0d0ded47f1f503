package leafnode_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestDenyImportsLetsRepliesOut: a leaf node that wants no replies from its hub still answers the hub's requests.
func TestDenyImportsLetsRepliesOut(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes[0].DenyImports = []string{"_INBOX.>"} }, h)
	from, service := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	service.Send("SUB svc 1\r\nSUB _INBOX.b 2\r\n")
	from.Reached(service, "svc")
	from.Send("SUB _INBOX.a.* 1\r\nSUB _INBOX.q q 2\r\nPUB _INBOX.b 0\r\n\r\nPUB svc _INBOX.a.1 1\r\n?\r\n")
	service.Want("MSG svc 1 _INBOX.a.1 1", "?")
	service.Reached(from, "_INBOX.q")
	service.Send("PUB _INBOX.a.1 1\r\n!\r\n")
	from.Want("MSG _INBOX.a.1 1 1", "!")
}
