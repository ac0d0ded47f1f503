package account

import "sync/atomic"

// StoredSubjects are the subjects of an account's streams, on all servers of this one's domain.
type StoredSubjects struct {
	find atomic.Pointer[func(pattern string, responding bool) []string]
}

// Overlap reports whether a stream stores a subject that matches pattern. Streams that store all subjects do not count.
// It is false on a server that has no streams for the account.
func (s *StoredSubjects) Overlap(pattern string) bool { return len(s.Beside(pattern)) > 0 }

// Responds is Overlap without the streams that do not acknowledge their messages.
func (s *StoredSubjects) Responds(pattern string) bool { return len(s.subjects(pattern, true)) > 0 }

// Beside returns all subjects of the streams that Overlap finds.
func (s *StoredSubjects) Beside(pattern string) []string { return s.subjects(pattern, false) }

func (s *StoredSubjects) subjects(pattern string, responding bool) []string {
	if f := s.find.Load(); f != nil && *f != nil {
		return (*f)(pattern, responding)
	}
	return nil
}

// Known reports whether this server has streams for the account.
func (s *StoredSubjects) Known() bool {
	f := s.find.Load()
	return f != nil && *f != nil
}

// Set replaces the function that finds the streams, and returns their subjects; it may be nil.
func (s *StoredSubjects) Set(find func(pattern string, responding bool) []string) {
	s.find.Store(&find)
}
