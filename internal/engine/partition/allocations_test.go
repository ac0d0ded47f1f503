package partition_test

import (
	"runtime"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// TestNoAllocationPerDirectGet requests the last message of a subject while nobody writes.
func TestNoAllocationPerDirectGet(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.KV", bucket, nil)
	a := newGetClient(w, 1)
	a.store(1)
	get := func() {
		a.ask()
		for a.answers.Load() < a.asked { // keep the stream busy
			runtime.Gosched()
		}
	}
	for range 100 { // fill the caches
		get()
	}
	if n := testing.AllocsPerRun(1000, get); n > 0 {
		t.Errorf("a direct get takes %v allocations", n)
	}
}
