package differ

import (
	"context"
	"flag"
	"maps"
	"slices"
	"testing"
	"time"

	"dunlin/conformance/target"
)

var (
	cases  = flag.Uint64("differ-cases", 400, "play so many fixed cases of streams, and a quarter as many configurations")
	length = flag.Duration("differ", 0, "look for differences for so long, with new seeds; 0 plays the fixed ones")
	first  = flag.Uint64("differ-seed", 0, "play only the case of this seed; with -differ, those from there on")
)

func TestStreams(t *testing.T) {
	differ(t, *cases, func(r *Run) (Result, error) { return r.Streams(context.Background()) })
}

func TestConfigurations(t *testing.T) {
	differ(t, *cases/4, (*Run).Configurations)
}

// TestSeedsRepeat: a seed always gives the same case, so a finding can be played again.
func TestSeedsRepeat(t *testing.T) {
	generators := map[string]func(uint64) Case{"streams": Generate, "configurations": GenerateConfig, "upgrades": generateStored}
	hub := Topologies()[2]
	generators["replicated streams"], generators["messages"] = hub.GenerateStreams, hub.GenerateMessages
	for name, generate := range generators {
		for seed := range uint64(400) {
			if a, b := generate(seed).String(), generate(seed).String(); a != b {
				t.Fatalf("%s, seed %d: first\n%s\nthen\n%s", name, seed, a, b)
			}
		}
	}
}

// differ runs cases for the given number of seeds, or for those set by the flags.
func differ(t *testing.T, seeds uint64, play func(*Run) (Result, error)) {
	t.Parallel()
	if testing.Short() {
		seeds /= 5
	}
	ctx := context.Background()
	reference, err := target.Reference(ctx)
	if err != nil {
		t.Fatal(err)
	}
	dunlin, err := target.Dunlin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	known, err := ReadDeviations("testdata/deviations.txt")
	if err != nil {
		t.Fatal(err)
	}
	smallest, times := map[string]Finding{}, map[string]int{}
	run := &Run{Reference: reference, Dunlin: dunlin, Known: known, Workers: 4, Seeds: upTo(seeds), Report: func(f Finding) {
		kind := f.Differences[0].signature()
		if times[kind]++; times[kind] == 1 || len(f.Case.String()) < len(smallest[kind].Case.String()) {
			smallest[kind] = f
		}
	}}
	result, err := play(run)
	for _, kind := range slices.Sorted(maps.Keys(smallest)) {
		t.Errorf("%d times: %s", times[kind], smallest[kind])
	}
	if err != nil {
		t.Error(err)
	}
	if result.Compared == 0 {
		t.Error("nothing was compared")
	}
	t.Logf("%d cases, %d steps were the same", result.Cases, result.Compared)
}

// upTo returns the seeds from 1 to last, or those set by the flags.
func upTo(last uint64) func() (uint64, bool) {
	next, over := uint64(1), time.Now().Add(*length)
	switch {
	case *first != 0:
		next, last = *first, *first
	case *length != 0:
		next = uint64(over.UnixNano())
	}
	return func() (uint64, bool) {
		next++
		return next - 1, next-1 <= last && *length == 0 || *length != 0 && time.Now().Before(over)
	}
}
