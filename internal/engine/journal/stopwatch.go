package journal

import (
	"sync/atomic"
	"time"
)

// stopwatch times the writer's work on the disk. Any goroutine may read it.
type stopwatch struct {
	zero  time.Time
	began atomic.Int64 // since zero; 0 while the writer is idle
	last  atomic.Int64 // how long the last batch took
}

func (s *stopwatch) start() { s.began.Store(max(1, int64(time.Since(s.zero)))) }

// stop ends the work. wrote means that it included a batch.
func (s *stopwatch) stop(wrote bool) {
	if wrote {
		s.last.Store(int64(time.Since(s.zero)) - s.began.Load())
	}
	s.began.Store(0)
}

// WriteTime is how long the last batch took to write and sync, or how long the writer has been waiting for the disk if
// that is longer. It is never 0.
func (j *Journal) WriteTime() time.Duration {
	s := &j.stopwatch
	took := max(1, time.Duration(s.last.Load()))
	if began := s.began.Load(); began != 0 {
		return max(took, time.Since(s.zero)-time.Duration(began))
	}
	return took
}
