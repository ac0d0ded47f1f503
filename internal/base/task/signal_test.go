package task_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
)

// TestAwait: the condition is checked after notifications and at the deadline, and at no other time.
func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var first, second task.Signal
		var value atomic.Int64
		time.AfterFunc(time.Second, func() { value.Store(1); first.Notify() })
		time.AfterFunc(2*time.Second, func() { value.Store(2); second.Notify() })
		began, checks := time.Now(), 0
		ready := task.Await(t.Context(), func(w *task.Waiter) bool {
			checks++
			if w.Watch(&first); value.Load() > 0 {
				w.Watch(&second)
			}
			return value.Load() == 2
		})
		if !ready || checks != 3 || time.Since(began) != 2*time.Second {
			t.Errorf("ready: %t after %d checks and %s", ready, checks, time.Since(began))
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		checks = 0
		if task.Await(ctx, func(*task.Waiter) bool { checks++; return false }) || checks != 2 {
			t.Errorf("%d checks without a notification", checks)
		}
	})
}

// TestChangeDuringTheCheck: a change right after the condition has read the old value is not missed.
func TestChangeDuringTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s task.Signal
		changed := false
		if !task.Await(t.Context(), func(w *task.Waiter) (was bool) {
			w.Watch(&s)
			was, changed = changed, true
			s.Notify()
			return was
		}) {
			t.Error("not ready")
		}
	})
}
