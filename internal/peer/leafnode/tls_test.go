package leafnode_test

import (
	"testing"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestLeafTLSFirst: both sides may start with the TLS handshake. A hub that also accepts other leaf nodes waits for it
// for a moment.
func TestLeafTLSFirst(t *testing.T) {
	a := testkit.NewAuthority(t)
	for _, c := range []struct {
		fallback  time.Duration
		leafFirst bool
	}{{0, true}, {time.Millisecond, false}, {time.Minute, true}} {
		h := topo.StartHub(t, "H", func(o *server.Options) {
			o.LeafNodes.TLS = &tlsconf.Options{Certs: []tlsconf.Pair{a.IssueFor("hub", "127.0.0.1")}, HandshakeFirst: true, HandshakeFirstFallback: c.fallback}
		})
		l := topo.StartLeaf(t, "L", func(o *server.Options) {
			o.LeafNodes.Remotes[0].TLS = &tlsconf.Options{CAFile: a.File, HandshakeFirst: c.leafFirst}
		}, h)
		converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
	}
}
