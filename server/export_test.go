package server

import (
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/replication"
	"dunlin/internal/proto/wire"
)

// Replicate makes a server take part in the replication without having streams.
func (s *Server) Replicate(node uint64, o replication.Options) *replication.Net {
	n := s.streams.newReplication(node, func(*replication.Hello) {}, o)
	s.streams.connectReplicas(n)
	return n
}

// EndReplication reverses Replicate.
func (s *Server) EndReplication(n *replication.Net) {
	s.streams.connectReplicas(nil)
	n.Close()
}

// RequestDrain does what a request of the system account to drain the server does.
func (s *Server) RequestDrain() error {
	_, err := (*systemHost)(s).Drain()
	return err
}

// Trap makes every goroutine panic that delivers a message with a subject in the global account.
func (s *Server) Trap(subject string) {
	s.group.ExpectPanics()
	acc := s.tenants.get(account.Global)
	acc.Subscribe(sublist.NewSub(trap{}, []byte(subject), nil, nil))
	acc.Tell(false)
}

type trap struct{}

func (trap) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { panic("trapped") }
