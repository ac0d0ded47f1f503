package account

import "sync/atomic"

// StoredSubjects are the subjects of an account's streams, on all servers of this one's domain.
type StoredSubjects struct {
	overlap atomic.Pointer[func(pattern string) bool]
}

// Overlap reports whether a stream stores a subject that matches pattern. Streams that store all subjects do not count.
// It is false on a server that has no streams for the account.
func (s *StoredSubjects) Overlap(pattern string) bool {
	f := s.overlap.Load()
	return f != nil && *f != nil && (*f)(pattern)
}

// Known reports whether this server has streams for the account.
func (s *StoredSubjects) Known() bool {
	f := s.overlap.Load()
	return f != nil && *f != nil
}

// Set replaces the function that Overlap calls; it may be nil.
func (s *StoredSubjects) Set(overlap func(pattern string) bool) { s.overlap.Store(&overlap) }
