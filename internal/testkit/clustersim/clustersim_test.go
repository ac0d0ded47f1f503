package clustersim

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed)
		w.run(names, count)
		passed = time.Since(w.began)
	})
	return passed
}
