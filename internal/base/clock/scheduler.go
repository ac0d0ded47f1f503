package clock

import (
	"sync"
	"time"

	"dunlin/internal/base/task"
)

// Sleeper is an item of a Scheduler.
type Sleeper interface {
	Timed
	// Wake is called once the item is due. It must not wait.
	Wake()
}

// Scheduler wakes items when they are due, with a single timer for all.
type Scheduler[T Sleeper] struct {
	clock *Clock
	tasks *task.Group

	mu      sync.Mutex
	items   Heap[T]
	timer   *time.Timer
	firesAt int64 // when the timer fires; 0 if it is not set
}

// NewScheduler returns a scheduler whose timer runs in tasks.
func NewScheduler[T Sleeper](c *Clock, tasks *task.Group) *Scheduler[T] {
	return &Scheduler[T]{clock: c, tasks: tasks}
}

// pollInterval is how often the scheduler checks the clock while it has items: timers do not run while the system is
// suspended, or when its clock is set.
const pollInterval = int64(time.Minute)

// Set schedules an item for a time, in place of the time set before. 0 removes it.
func (s *Scheduler[T]) Set(item T, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.items.Set(item, at)
	s.arm()
}

func (s *Scheduler[T]) arm() {
	next := s.items.Next()
	if next == 0 || s.firesAt != 0 && s.firesAt <= next {
		return // firing too early does no harm
	}
	now := s.clock.Now()
	s.firesAt = min(next, now+pollInterval)
	wait := time.Duration(max(0, s.firesAt-now))
	if s.timer == nil {
		s.timer = time.AfterFunc(wait, func() { s.tasks.Run(s.fire) })
		return
	}
	s.timer.Reset(wait)
}

func (s *Scheduler[T]) fire() {
	now := s.clock.Now()
	var due []T
	s.mu.Lock()
	for {
		item, ok := s.items.PopDue(now)
		if !ok {
			break
		}
		due = append(due, item)
	}
	s.firesAt = 0
	s.arm()
	s.mu.Unlock()
	for _, item := range due {
		item.Wake()
	}
}

func (s *Scheduler[T]) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
}
