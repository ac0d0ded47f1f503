package journal

import (
	"sync/atomic"
	"time"
)

// Stopwatch times the writer's work on the disk. Any goroutine may read it.
type Stopwatch struct {
	zero   time.Time
	began  atomic.Int64 // since zero; 0 while the writer is idle
	last   atomic.Int64 // how long the last batch took
	before atomic.Int64 // and the one before it
	ended  atomic.Int64 // when the last batch did, since zero
}

func (s *Stopwatch) start() { s.began.Store(max(1, int64(time.Since(s.zero)))) }

// stop ends the work. wrote means that it included a batch.
func (s *Stopwatch) stop(wrote bool) {
	if wrote {
		s.ended.Store(int64(time.Since(s.zero)))
		s.before.Store(s.last.Swap(s.ended.Load() - s.began.Load()))
	}
	s.began.Store(0)
}

// WriteTime is how long the last batch took to write and sync, or how long the writer has been waiting for the disk if
// that is longer. It is never 0.
func (s *Stopwatch) WriteTime() time.Duration {
	took := max(1, time.Duration(s.last.Load()))
	if began := s.began.Load(); began != 0 {
		return max(took, time.Since(s.zero)-time.Duration(began))
	}
	return took
}

// RecentWrites is WriteTime for batches that have ended within age. shorter is the shorter time of the last two.
func (s *Stopwatch) RecentWrites(age time.Duration) (latest, shorter time.Duration) {
	now, last, other := int64(time.Since(s.zero)), s.last.Load(), s.before.Load()
	if now-s.ended.Load() > int64(age) {
		last, other = 0, 0
	}
	running := int64(0)
	if began := s.began.Load(); began != 0 {
		running = now - began
	}
	return time.Duration(max(last, running)), time.Duration(min(last, max(other, running)))
}
