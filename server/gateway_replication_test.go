package server_test

import (
	"bytes"
	"log/slog"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// everywhere makes all servers of all clusters take part, and waits until they are connected.
func everywhere(t *testing.T, u topo.Supercluster) (list []*replica) {
	t.Helper()
	for _, n := range u {
		for _, s := range n {
			list = append(list, replicate(s, uint64(len(list)+1)))
		}
	}
	seeEachOther(t, list)
	return list
}

// TestReplicationAcrossClusters: each server sends frames to each server of three clusters, in order. These connections
// do not count as gateways.
func TestReplicationAcrossClusters(t *testing.T) {
	u := topo.StartSupercluster(t, 3, 2, nil)
	list := everywhere(t, u)
	u.WaitForGateways(t)
	sizes := []int{1, 3 << 20, 1, 300 << 10, 100}
	for _, from := range list {
		for _, to := range list {
			for i, size := range sizes {
				if to != from && !from.net.Send(to.node, 7, pattern(size, i)) {
					t.Fatalf("%s cannot send frame %d to %s", from.Name(), i, to.Name())
				}
			}
		}
	}
	for _, to := range list {
		for _, from := range list {
			if to == from {
				continue
			}
			testkit.Eventually(t, "all frames arrive", func() bool { return len(to.got(from.node)) == len(sizes) })
			for i, frame := range to.got(from.node) {
				if !bytes.Equal(frame, pattern(sizes[i], i)) {
					t.Fatalf("frame %d from %s to %s has %d bytes, want %d, or others", i, from.Name(), to.Name(), len(frame), sizes[i])
				}
			}
		}
		if out := to.NumOutboundGateways(); out != 2 {
			t.Errorf("%s counts %d other clusters, want 2", to.Name(), out)
		}
	}
}

// TestReplicationOverAnyGateway: the connections use the settings of gateways: TLS, credentials, compression.
func TestReplicationOverAnyGateway(t *testing.T) {
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("server")
	for name, change := range map[string]func(g *config.Gateway){
		"TLS": func(g *config.Gateway) {
			g.TLS = &tlsconf.Options{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}
		},
		"password":    func(g *config.Gateway) { g.Username, g.Password = "r", "s" },
		"compression": func(g *config.Gateway) { g.Compression.Mode = config.CompressionFast },
	} {
		t.Run(name, func(t *testing.T) {
			list := everywhere(t, topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { change(&o.Gateway) }))
			for i, r := range list {
				other := list[1-i]
				if !other.net.Send(r.node, 1, pattern(1<<20, i)) {
					t.Fatal("cannot send")
				}
				testkit.Eventually(t, "the frame arrives", func() bool { return len(r.got(other.node)) == 1 })
				if !bytes.Equal(r.got(other.node)[0], pattern(1<<20, i)) {
					t.Error("the frame is damaged")
				}
			}
		})
	}
}

// TestReplicationOfAnotherClusterRestarts: when a server of another cluster stops, it is reported as down, and as up
// once it has returned with another address.
func TestReplicationOfAnotherClusterRestarts(t *testing.T) {
	t.Parallel()
	u := topo.StartSupercluster(t, 2, 2, nil)
	list := everywhere(t, u)
	u[1][1].Shutdown()
	for _, r := range list[:3] {
		testkit.Eventually(t, r.Name()+" notices the end", func() bool { return len(r.net.Peers()) == 2 })
	}
	u[1][1] = u[1].Start(t, 1, slog.LevelDebug, u.Member(1, 2, nil))
	list[3] = replicate(u[1][1], 4)
	seeEachOther(t, list)
}
