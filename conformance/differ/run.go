package differ

import (
	"context"
	"fmt"
	"sync"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// Run contains the options for a run.
type Run struct {
	Reference, Dunlin target.Binary
	Seeds             func() (seed uint64, ok bool) // called by one goroutine at a time
	Report            func(Finding)                 // also called by one goroutine at a time
	Known             []*Deviation
	Workers           int

	mu     sync.Mutex
	result Result
	err    error
}

// Finding is a case in which the servers differ.
type Finding struct {
	Seed        uint64
	Case        Case // reduced as far as possible
	Differences []Difference
	Replay      string // the command that plays the case again, if the seed is not enough
}

// shownMax is how many differences of one case are shown.
const shownMax = 8

func (f Finding) String() string {
	text := fmt.Sprintf("seed %d\n%s", f.Seed, f.Case)
	if f.Replay != "" {
		text = fmt.Sprintf("%s\n%s", f.Replay, f.Case)
	}
	for i, d := range f.Differences {
		if i == shownMax {
			return text + fmt.Sprintf("  and %d more\n", len(f.Differences)-i)
		}
		text += fmt.Sprintf("  %.2000s\n", d)
	}
	return text
}

// Result says how much was compared.
type Result struct{ Cases, Compared int }

// table runs cases.
type table interface {
	play(Case) ([]Difference, error)
	count() int
	hurry(bool)
}

// Configurations runs cases that begin with a configuration file, until there are no more seeds.
func (r *Run) Configurations() (Result, error) {
	binaries := [2]target.Binary{r.Reference, r.Dunlin}
	return r.each(func(int) error { return r.work(&clients{binaries: binaries, known: r.Known}, GenerateConfig) })
}

// Streams runs cases with streams, until there are no more seeds.
func (r *Run) Streams(ctx context.Context) (Result, error) {
	pair, err := StartPair(ctx, r.Reference, r.Dunlin)
	if err != nil {
		return Result{}, err
	}
	defer pair.Stop()
	result, err := r.each(func(worker int) error {
		conns, err := pair.connect(worker)
		defer closeAll(conns)
		if err != nil {
			return err
		}
		return r.work(&player{conns: [2]requester{direct(conns[theirs]), direct(conns[ours])}, known: r.Known}, Generate)
	})
	if text := pair.Crashed(); text != "" {
		return result, fmt.Errorf("a server ended: %s", text)
	}
	return result, err
}

func closeAll(conns [2]*nats.Conn) {
	for _, conn := range conns {
		if conn != nil {
			conn.Close()
		}
	}
}

// each runs the workers and waits for them.
func (r *Run) each(work func(worker int) error) (Result, error) {
	var done sync.WaitGroup
	for worker := range min(r.Workers, workersMax) {
		done.Go(func() {
			if err := work(worker); err != nil {
				r.mu.Lock()
				r.err = err
				r.mu.Unlock()
			}
		})
	}
	done.Wait()
	return r.result, r.err
}

func (r *Run) work(t table, generate func(uint64) Case) error {
	t.hurry(false)
	for {
		r.mu.Lock()
		seed, ok := r.Seeds()
		r.mu.Unlock()
		if !ok {
			break
		}
		c := generate(seed)
		found, err := t.play(c)
		if err == nil && len(found) > 0 {
			c, found, err = shrink(t, c)
		}
		if err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
		r.mu.Lock()
		r.result.Cases++
		if len(found) > 0 {
			r.Report(Finding{Seed: seed, Case: c, Differences: found})
		}
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Compared += t.count()
	return nil
}
