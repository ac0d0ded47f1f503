package differ

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dunlin/conformance/target"
)

var shrinkTime = flag.Duration("differ-shrink", 3*time.Minute, "in a topology, spend so long on making the cases that differ smaller")

// batchSize is how many cases share the servers of a topology.
const batchSize = 40

// TestTopologies has the subtests TOPOLOGY/messages and TOPOLOGY/streams, which run at the same time because they mostly
// wait. Each topology gets the time that -differ sets.
func TestTopologies(t *testing.T) {
	t.Parallel()
	reference, err := target.Reference(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dunlin, err := target.Dunlin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	known, err := ReadDeviations("testdata/deviations.txt", "testdata/topologies.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, topology := range Topologies() {
		t.Run(topology.Name, func(t *testing.T) {
			t.Parallel()
			s := &Search{Topology: topology, Reference: reference, Dunlin: dunlin, Known: known}
			var done sync.WaitGroup
			done.Go(func() { t.Run("messages", func(t *testing.T) { search(t, s, *cases/5, topology.GenerateMessages) }) })
			t.Run("streams", func(t *testing.T) { search(t, s, *cases/10, topology.GenerateStreams) })
			done.Wait()
		})
	}
}

// search plays the given number of seeds, or those set by the flags.
func search(t *testing.T, s *Search, seeds uint64, generate func(uint64) Case) {
	if testing.Short() {
		seeds /= 5
	}
	var confirmed []Finding
	var total Result
	for next := upTo(seeds); ; {
		var batch []Finding
		for len(batch) < batchSize {
			seed, ok := next()
			if !ok {
				break
			}
			replay := fmt.Sprintf("go -C conformance test ./differ -run '%s' -differ-seed %d", exactly(t.Name()), seed)
			batch = append(batch, Finding{Seed: seed, Case: generate(seed), Replay: replay})
		}
		if len(batch) == 0 {
			break
		}
		suspects, compared, err := s.Play(t.Context(), batch)
		if err != nil {
			t.Fatalf("seeds from %d on: %v", batch[0].Seed, err)
		}
		total.Cases, total.Compared = total.Cases+len(batch), total.Compared+compared
		steady, unsteady, err := s.Confirm(t.Context(), suspects)
		if err != nil {
			t.Fatalf("seeds from %d on, played again: %v", batch[0].Seed, err)
		}
		for _, f := range unsteady {
			t.Logf("not every time: %s seed %d: %.600s", t.Name(), f.Seed, f.Differences[0])
		}
		confirmed = append(confirmed, steady...)
	}
	if total.Compared == 0 {
		t.Error("nothing was compared")
	}
	t.Logf("%s: %d cases, %d steps were the same", t.Name(), total.Cases, total.Compared)
	report(t, s, confirmed)
}

// exactly returns the pattern for -run that selects only the test with this name.
func exactly(name string) string { return strings.ReplaceAll(name, "/", "$/^") }

// report shows the smallest case for each kind of difference.
func report(t *testing.T, s *Search, findings []Finding) {
	kinds := map[string][]Finding{}
	for _, f := range findings {
		kind := f.Differences[0].signature()
		if !f.Case.usesStreams() { // the signature says little about the cause
			kind = fmt.Sprint(f.Seed)
		}
		kinds[kind] = append(kinds[kind], f)
	}
	end := time.Now().Add(*shrinkTime)
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		f, err := s.Shrink(t.Context(), slices.MinFunc(kinds[kind], func(a, b Finding) int { return len(a.Case) - len(b.Case) }), end)
		if err != nil {
			t.Error(err)
		}
		t.Errorf("%d times: %s", len(kinds[kind]), f)
	}
}
