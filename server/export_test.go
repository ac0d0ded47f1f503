package server

import "dunlin/internal/peer/replication"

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
