package task

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Worklist holds the items that a periodic task has to visit, so that the task need not look at all of them. The zero
// value is empty.
type Worklist[T any] struct {
	mu       sync.Mutex
	waiting  []workItem[T]
	visiting []workItem[T] // what Drain has taken
}

type workItem[T any] struct {
	item   T
	listed *atomic.Bool
}

// Add lists an item, unless it is waiting already; in that case, Add takes no lock. listed is a flag that the item
// reserves for this list.
func (w *Worklist[T]) Add(item T, listed *atomic.Bool) {
	if listed.Load() || listed.Swap(true) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = append(w.waiting, workItem[T]{item, listed})
}

// Drain visits the items in the order in which they were added. An item stays on the list if visit returns true, or if it
// is added again once its visit has begun.
func (w *Worklist[T]) Drain(visit func(T) (keep bool)) {
	w.mu.Lock()
	taken := w.waiting
	w.waiting, w.visiting = nil, taken
	w.mu.Unlock()
	for _, e := range taken {
		if e.listed.Store(false); visit(e.item) {
			w.Add(e.item, e.listed)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.visiting = nil
}

// Items returns the listed items, including those of a Drain that is in progress.
func (w *Worklist[T]) Items() (items []T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := map[*atomic.Bool]bool{}
	for _, e := range slices.Concat(w.visiting, w.waiting) {
		if !seen[e.listed] {
			seen[e.listed] = true
			items = append(items, e.item)
		}
	}
	return items
}
