package task

import (
	"context"
	"slices"
	"sync"
)

// Signal wakes the goroutines that wait for something to change. The zero value is ready to use.
type Signal struct {
	mu      sync.Mutex
	waiters map[*Waiter]struct{}
}

// Notify reports a change that has just been made. It does not wait, and may be called under any lock.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.waiters {
		select {
		case w.woken <- struct{}{}:
		default: // it will check again anyway
		}
	}
}

// Waiter is one call of Await.
type Waiter struct {
	woken   chan struct{}
	signals []*Signal
}

// Watch makes the waiter check its condition again whenever s is notified. Call it before reading what s is about.
func (w *Waiter) Watch(s *Signal) {
	if slices.Contains(w.signals, s) {
		return
	}
	w.signals = append(w.signals, s)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiters == nil {
		s.waiters = map[*Waiter]struct{}{}
	}
	s.waiters[w] = struct{}{}
}

// Await calls ready at once, after each notification of a signal that it has watched, and a last time when ctx ends. It
// returns true as soon as ready does.
func Await(ctx context.Context, ready func(*Waiter) bool) bool {
	w := &Waiter{woken: make(chan struct{}, 1)}
	defer func() {
		for _, s := range w.signals {
			s.mu.Lock()
			delete(s.waiters, w)
			s.mu.Unlock()
		}
	}()
	for !ready(w) {
		select {
		case <-w.woken:
		case <-ctx.Done():
			return ready(w)
		}
	}
	return true
}
