package server

import (
	"context"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/jetstream"
)

// Simulated runs the server on a simulated network, and lets streams replace its disk. It is for Dunlin's own tests:
// other modules cannot name the type that streams needs.
func Simulated(network netx.Network, streams func(*jetstream.Options)) Option {
	return func(s *Server) {
		s.group, s.simulation = task.NewGroupWith(netx.WithNetwork(context.Background(), network), "server"), streams
	}
}
