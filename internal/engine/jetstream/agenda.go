package jetstream

import (
	"sync"
	"time"

	"dunlin/internal/base/task"
)

// Timed is an item of an agenda. Its date holds its position there.
type Timed interface{ Deadline() *Deadline }

// Deadline is when something is due; if it is 0, the item is in no agenda.
type Deadline struct {
	at    int64
	index int
}

// Heap is a heap of items, earliest first.
type Heap[T Timed] struct{ items []T }

// Set adds an item, moves it or, with 0, removes it.
func (a *Heap[T]) Set(item T, at int64) {
	d := item.Deadline()
	switch before := d.at; {
	case at == before:
		return
	case at == 0:
		a.remove(d.index)
	case before == 0:
		d.at, d.index = at, len(a.items)
		a.items = append(a.items, item)
		a.up(d.index)
	default:
		d.at = at
		a.up(d.index)
		a.down(d.index)
	}
}

// Next is when the earliest item is due, 0 for never.
func (a *Heap[T]) Next() int64 {
	if len(a.items) == 0 {
		return 0
	}
	return a.items[0].Deadline().at
}

// PopDue removes and returns the earliest item if it is due.
func (a *Heap[T]) PopDue(now int64) (item T, ok bool) {
	if len(a.items) == 0 || a.Next() > now {
		return item, false
	}
	item = a.items[0]
	a.remove(0)
	return item, true
}

func (a *Heap[T]) remove(i int) {
	last := len(a.items) - 1
	a.items[i].Deadline().at = 0
	if i != last {
		a.put(a.items[last], i)
	}
	var none T
	a.items[last] = none
	if a.items = a.items[:last]; i < last {
		a.up(i)
		a.down(i)
	}
}

func (a *Heap[T]) put(item T, i int) {
	a.items[i] = item
	item.Deadline().index = i
}

func (a *Heap[T]) up(i int) {
	item := a.items[i]
	for i > 0 && item.Deadline().at < a.items[(i-1)/2].Deadline().at {
		a.put(a.items[(i-1)/2], i)
		i = (i - 1) / 2
	}
	a.put(item, i)
}

func (a *Heap[T]) down(i int) {
	item := a.items[i]
	for {
		next := 2*i + 1
		if next >= len(a.items) {
			break
		}
		if next+1 < len(a.items) && a.items[next+1].Deadline().at < a.items[next].Deadline().at {
			next++
		}
		if item.Deadline().at <= a.items[next].Deadline().at {
			break
		}
		a.put(a.items[next], i)
		i = next
	}
	a.put(item, i)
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

// Sleeper is an item of a Scheduler.
type Sleeper interface {
	Timed
	// Wake is called once the item is due. It must not wait.
	Wake()
}

// NewScheduler returns a scheduler whose timer runs in tasks.
func NewScheduler[T Sleeper](c *Clock, tasks *task.Group) *Scheduler[T] {
	return &Scheduler[T]{clock: c, tasks: tasks}
}

// Set wakes a stream at a time, instead of the time set before.
func (s *Scheduler[T]) Set(item T, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.items.Set(item, at)
	s.arm()
}

// pollInterval is how often the wheel checks the clock while something is due: timers do not run while the system is
// suspended, or when its clock is set.
const pollInterval = int64(time.Minute)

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

// Clock provides the time of all commands, in ns since 1970. It runs evenly, and approaches the system's clock by at
// most a tenth of the time that passes. Otherwise, a clock that jumps an hour ahead and back would expire messages, and
// then delay everything that is due for an hour. Only if the system's clock stays ahead is it believed, as after a
// suspend. Time never goes back: if the clock was ahead for long, the correct time is approached slowly.
type Clock struct {
	mu    sync.Mutex
	began time.Time // with its monotonic reading
	ran   int64     // how long it had run at the last call
	last  int64     // the time returned then

	jumped int64 // when, in terms of ran, the system's clock was first seen ahead; 0 if it is not ahead
	ahead  int64 // by how much it was ahead of ran then

	skew func() time.Duration // by how much the system's clock is wrong, in simulations
}

const (
	jumpMin    = int64(10 * time.Second) // smaller differences are corrected within two minutes
	trustAfter = int64(2 * time.Minute)
)

// newClock returns a clock that starts at the system's time. skew is nil, except in simulations.
func newClock(skew func() time.Duration) *Clock {
	now := time.Now()
	c := &Clock{began: now, last: now.UnixNano(), skew: skew}
	if skew != nil {
		c.last += int64(skew())
	}
	return c
}

func (c *Clock) Now() int64 {
	now := time.Now()
	wall := now.UnixNano()
	if c.skew != nil {
		wall += int64(c.skew())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.advance(int64(now.Sub(c.began)), wall)
}

// advance returns the time after the clock has run for ran, when the system's clock shows wall.
func (c *Clock) advance(ran, wall int64) int64 {
	passed := ran - c.ran
	if passed <= 0 {
		return c.last
	}
	next := c.last + passed
	c.ran = ran
	moved := wall - ran - c.ahead
	switch {
	case wall-next <= jumpMin:
		c.jumped = 0
	case c.jumped == 0 || max(moved, -moved) > jumpMin:
		c.jumped, c.ahead = ran, wall-ran
	case ran-c.jumped >= trustAfter:
		c.jumped, c.last = 0, wall
		return wall
	}
	c.last = next + min(max(wall-next, -passed/10), passed/10)
	return c.last
}
