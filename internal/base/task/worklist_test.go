package task

import (
	"slices"
	"sync/atomic"
	"testing"
)

func TestWorklist(t *testing.T) {
	var w Worklist[int]
	var listed [4]atomic.Bool
	for _, n := range []int{2, 0, 2, 1, 3} {
		w.Add(n, &listed[n])
	}
	var visited []int
	w.Drain(func(n int) bool {
		visited = append(visited, n)
		if n == 1 {
			w.Add(1, &listed[1]) // it changes during its visit
			w.Add(3, &listed[3]) // its visit is still to come
		}
		if items := w.Items(); !slices.Equal(items, []int{2, 0, 1, 3}) {
			t.Errorf("during the visit of %d, the items are %v", n, items)
		}
		return n == 0
	})
	if left := w.Items(); !slices.Equal(visited, []int{2, 0, 1, 3}) || !slices.Equal(left, []int{0, 1}) {
		t.Errorf("visited %v, and %v are left", visited, left)
	}
}
