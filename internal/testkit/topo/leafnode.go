package topo

import (
	"log/slog"
	"net/url"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// StartHub starts a server that accepts leaf nodes. change may modify its options.
func StartHub(t *testing.T, name string, change func(*server.Options)) *testkit.Server {
	t.Helper()
	o := &server.Options{ServerName: name, LeafNodes: config.LeafNodes{Host: "127.0.0.1", Port: -1}}
	if change != nil {
		change(o)
	}
	return testkit.StartLogging(t, o, slog.LevelDebug)
}

// StartLeaf starts a leaf node of servers and waits until it is connected to each.
func StartLeaf(t *testing.T, name string, change func(*server.Options), hubs ...*testkit.Server) *testkit.Server {
	t.Helper()
	o := &server.Options{ServerName: name}
	for _, h := range hubs {
		o.LeafNodes.Remotes = append(o.LeafNodes.Remotes, RemoteTo(h))
	}
	if change != nil {
		change(o)
	}
	s := testkit.StartLogging(t, o, slog.LevelDebug)
	testkit.Eventually(t, name+" is connected to its hubs", func() bool { return s.NumLeafNodes() >= len(hubs) })
	return s
}

// RemoteTo returns the remote with which a leaf node connects to h.
func RemoteTo(h *testkit.Server) *config.RemoteLeaf {
	return &config.RemoteLeaf{URLs: []*url.URL{{Scheme: "nats-leaf", Host: h.LeafNodeAddr().String()}}}
}
