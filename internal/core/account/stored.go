package account

import "sync/atomic"

// StoredSubjects are the subjects of an account's streams, on all servers of this one's domain.
type StoredSubjects struct {
	overlap atomic.Pointer[func(pattern string, responding bool) bool]
}

// Overlap reports whether a stream stores a subject that matches pattern. Streams that store all subjects do not count.
// It is false on a server that has no streams for the account.
func (s *StoredSubjects) Overlap(pattern string) bool { return s.find(pattern, false) }

// Responds is Overlap without the streams that do not acknowledge their messages.
func (s *StoredSubjects) Responds(pattern string) bool { return s.find(pattern, true) }

func (s *StoredSubjects) find(pattern string, responding bool) bool {
	f := s.overlap.Load()
	return f != nil && *f != nil && (*f)(pattern, responding)
}

// Known reports whether this server has streams for the account.
func (s *StoredSubjects) Known() bool {
	f := s.overlap.Load()
	return f != nil && *f != nil
}

// Set replaces the function that Overlap and Responds call; it may be nil.
func (s *StoredSubjects) Set(overlap func(pattern string, responding bool) bool) {
	s.overlap.Store(&overlap)
}
