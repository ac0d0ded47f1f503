package server

// AccountLoaded reports whether an account of operator mode is in force.
func (s *Server) AccountLoaded(id string) bool { return s.operator.Directory.Current(id) != nil }

// SweepAccount unloads an account if it is unused, without waiting for the next sweeps.
func (s *Server) SweepAccount(id string) {
	if !s.operator.InUse(id) {
		s.operator.Directory.Remove(id)
	}
}
