package dev_test

import (
	"log/slog"
	"net"
	"testing"

	"dunlin/internal/ops/dev"
	"dunlin/server"
)

// TestDevAgainWhenAPortIsTaken: another program may take a port between its selection and the start.
func TestDevAgainWhenAPortIsTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	o := &dev.Options{Clusters: 1, Nodes: 2, Port: -1, Host: "127.0.0.1"}
	o.StartServer = func(o *server.Options, log *slog.Logger) (dev.Server, error) {
		s, err := server.New(o, server.WithLogger(log))
		if err != nil {
			return nil, err
		}
		return s, s.Start()
	}
	asked := 0
	choose := func(host string, want dev.Ports) (dev.Ports, error) {
		got, err := dev.Choose(host, want)
		if asked++; asked == 2 {
			got.Cluster = taken.Addr().(*net.TCPAddr).Port
		}
		return got, err
	}
	if nodes, err := dev.StartChoosing(t, o, choose); err != nil || nodes != 2 || asked < 3 {
		t.Errorf("%d nodes after %d choices: %v", nodes, asked, err)
	}
}
