package clustersim

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/testkit/streamtest"
)

var (
	duration  = flag.Duration("promises", 0, "for how much real time TestPromises tries seeds; 0: one seed")
	firstSeed = flag.Uint64("promises.first", 1, "the first seed")
	only      = flag.String("promises.only", "", "the episodes to choose from, separated by commas; all by default")
	keepGoing = flag.Bool("promises.continue", false, "try further seeds after a failure")
)

func TestMain(m *testing.M) { streamtest.Main(m) }

// TestPromises runs clusters through ten episodes each.
func TestPromises(t *testing.T) {
	names := slices.Sorted(maps.Keys(episodes))
	if *only != "" {
		names = strings.Split(*only, ",")
	}
	for _, name := range names {
		if episodes[name] == nil {
			t.Fatalf("there is no episode %q", name)
		}
	}
	var simulated time.Duration
	began, seed := time.Now(), *firstSeed
	for ; seed == *firstSeed || time.Since(began) < *duration && (*keepGoing || !t.Failed()); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulated += simulate(t, seed, names, 10) })
	}
	t.Logf("%d seeds in %s, which were %s for the servers", seed-*firstSeed, time.Since(began).Round(time.Second), simulated.Round(time.Second))
}

// simulate returns how much simulated time has passed.
func simulate(t *testing.T, seed uint64, names []string, count int) (passed time.Duration) {
	runtime.GC() // the bound on memory is for this run
	var seconds atomic.Int64
	defer watchClock(&seconds)()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed)
		w.background.Go(func() {
			for task.Sleep(w.ctx, time.Second) {
				seconds.Add(1)
			}
		})
		w.run(names, count)
		passed = time.Since(w.began)
	})
	return passed
}

// stuckAfter is how long a simulated second may take. The clock stands still in a deadlock, or in a loop that never waits.
const stuckAfter = 30 * time.Second

// watchClock panics with the stacks of all goroutines if a counter stops growing.
func watchClock(seconds *atomic.Int64) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for before := int64(-1); task.Sleep(ctx, stuckAfter); before = seconds.Load() {
			if seconds.Load() == before {
				debug.SetTraceback("all")
				panic("the simulated clock stands still")
			}
		}
	}()
	return stop
}
