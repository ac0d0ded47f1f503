package serverfuzz

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/testkit/short"
)

var (
	duration   = flag.Duration("odd", 0, "for how much real time TestOddInput tries seeds; 0: the fixed seeds")
	firstSeed  = flag.Uint64("odd.first", 1, "the first seed")
	keepGoing  = flag.Bool("odd.continue", false, "try further seeds after a failure, and report each kind of failure once")
	reduceTime = flag.Duration("odd.reduce", time.Minute, "for how long to look for fewer steps that fail in the same way")
	stuckAfter = flag.Duration("odd.stuck", time.Minute, "how much real time may pass without progress")
	oneSeed    = flag.Uint64("odd.seed", 0, "run only this seed, in this process, and print its history")
	onlySteps  = flag.String("odd.steps", "all", "the steps of that seed to take, separated by commas")
)

// fixedSeeds is how many seeds a full run tries. Any four in a row have every shape of cluster.
const fixedSeeds = 20

// TestOddInput runs each seed in a process of its own, so that a panic, a hang and a peak in memory have a seed, too.
func TestOddInput(t *testing.T) {
	if *oneSeed != 0 {
		runHere(t)
		return
	}
	seen := map[string]int{}
	began, seed := time.Now(), *firstSeed
	more := func() bool {
		if *duration == 0 {
			return seed-*firstSeed < short.Count[uint64](fixedSeeds)
		}
		return seed == *firstSeed || time.Since(began) < *duration
	}
	for ; more() && (*keepGoing || !t.Failed()); seed++ {
		r := runApart(t, seed, allSteps())
		if r.failure == "" {
			continue
		}
		if seen[r.failure]++; seen[r.failure] > 1 {
			t.Logf("seed %d: again: %s", seed, r.failure)
			continue
		}
		after := time.Since(began).Round(time.Second)
		r = reduce(t, r)
		t.Errorf("seed %d, after %s: %s\n%s\nTo repeat it: go test ./internal/testkit/serverfuzz -run TestOddInput -v -args %s",
			seed, after, r.failure, r.history, strings.Join(r.args(), " "))
	}
	t.Logf("%d seeds of %d steps in %s", seed-*firstSeed, stepsPerRun, time.Since(began).Round(time.Second))
}

func allSteps() (steps []int) {
	for i := range stepsPerRun {
		steps = append(steps, i+1)
	}
	return steps
}

// result is the outcome of a run.
type result struct {
	seed    uint64
	steps   []int
	history string
	failure string // its kind, which stays the same while the steps are reduced; "" if the run has passed
}

func (r result) args() []string {
	args := []string{fmt.Sprint("-odd.seed=", r.seed)}
	if len(r.steps) < stepsPerRun {
		args = append(args, "-odd.steps="+strings.ReplaceAll(strings.Trim(fmt.Sprint(r.steps), "[]"), " ", ","))
	}
	return args
}

var (
	failureLine = regexp.MustCompile(`(?m)^(?:` + failurePrefix + `[^:\n]*|(?:panic|fatal error): .*|WARNING: DATA RACE)`)
	stepLine    = regexp.MustCompile(`(?m)^ *[\d.]+ step (\d+):`)
	number      = regexp.MustCompile(`\d+`)
)

func runApart(t *testing.T, seed uint64, steps []int) result {
	r := result{seed: seed, steps: steps}
	child := exec.Command(os.Args[0], append(r.args(), "-test.run=^TestOddInput$", "-odd.stuck="+stuckAfter.String())...)
	if dir := flag.Lookup("test.gocoverdir").Value.String(); dir != "" {
		child.Args = append(child.Args, "-test.gocoverdir="+dir)
	}
	child.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	output, err := child.CombinedOutput()
	if err == nil {
		return r
	}
	r.history, r.failure = string(output), err.Error()
	if line := failureLine.FindString(r.history); line != "" {
		r.failure = number.ReplaceAllString(strings.TrimPrefix(line, failurePrefix), "N")
	}
	r.steps = steps[:min(len(steps), len(stepLine.FindAllString(r.history, -1)))]
	return r
}

// reduce leaves out ever smaller parts of the steps, as long as the run still fails in the same way.
func reduce(t *testing.T, r result) result {
	began := time.Now()
	try := func(steps []int) bool {
		if time.Since(began) >= *reduceTime {
			return false
		}
		shorter := runApart(t, r.seed, steps)
		if shorter.failure == r.failure {
			r = shorter
		}
		return shorter.failure == r.failure
	}
	if n := len(r.steps); n > 1 && try(r.steps[n-1:]) { // the last step often fails by itself
		return r
	}
	for size := len(r.steps) / 2; size > 0; size = min(size, len(r.steps)) / 2 {
		for at := 0; at < len(r.steps); {
			if !try(slices.Delete(slices.Clone(r.steps), at, min(at+size, len(r.steps)))) {
				at += size
			}
		}
	}
	return r
}

func runHere(t *testing.T) {
	steps := allSteps()
	if *onlySteps != "all" {
		steps = slices.DeleteFunc(steps, func(n int) bool { return !slices.Contains(strings.Split(*onlySteps, ","), strconv.Itoa(n)) })
	}
	runtime.GOMAXPROCS(1) // simulated servers hand work to each other in tiny steps, so a second thread mostly spins
	debug.SetGCPercent(200)
	debug.SetMemoryLimit(memoryGoal)
	w := &world{seed: *oneSeed, dir: t.TempDir(), history: os.Stdout, exit: func() { os.Exit(1) }}
	go watch(t.Context(), w)
	synctest.Test(t, func(*testing.T) { w.run(steps) })
}

// watch runs outside the bubble, and ends a run that hangs or eats memory in the middle of a step. The simulated clock
// stands still in a deadlock, or in a loop that never waits.
func watch(ctx context.Context, w *world) {
	for before, since := int64(-1), time.Now(); task.Sleep(ctx, 100*time.Millisecond); {
		if now := w.progress.Load(); now != before {
			before, since = now, time.Now()
		}
		if w.checkMemory(); time.Since(since) > *stuckAfter {
			debug.SetTraceback("all")
			panic("the simulated clock stands still")
		}
	}
}
