package differ

import (
	"context"
	"slices"
	"time"

	"dunlin/conformance/target"
)

const (
	// replays is how often a difference has to occur again before it counts. Servers choose leaders and members of queue
	// groups at random, and a busy machine may delay an answer.
	replays = 3
	// replayPause lets both sides finish what no barrier covers.
	replayPause = 50 * time.Millisecond
	// variantsMax limits the number of smaller cases that are tried at once.
	variantsMax = 40
)

// Search looks for differences in one topology. Starting its servers is expensive, so many cases share them, each with
// accounts of its own.
type Search struct {
	Topology          *Topology
	Reference, Dunlin target.Binary
	Known             []*Deviation
}

func (s *Search) play(ctx context.Context, cases []Case, pause time.Duration) ([]outcome, error) {
	if len(cases) == 0 {
		return nil, nil
	}
	b := &batch{known: s.Known, pause: pause}
	return b.play(ctx, s.Topology, [2]target.Binary{s.Reference, s.Dunlin}, cases)
}

// Play plays the cases of the candidates, and returns those in which the servers differ. compared is the number of
// steps that were the same.
func (s *Search) Play(ctx context.Context, candidates []Finding) (suspects []Finding, compared int, err error) {
	var cases []Case
	for _, f := range candidates {
		cases = append(cases, f.Case)
	}
	outcomes, err := s.play(ctx, cases, 0)
	for i, o := range outcomes {
		if compared += o.compared; len(o.found) > 0 {
			suspects = append(suspects, candidates[i].with(cases[i], o.found))
		}
	}
	return suspects, compared, err
}

// with returns the finding for a case that ends where it has differed.
func (f Finding) with(c Case, found []Difference) Finding {
	f.Case, f.Differences = slices.Clone(c[:found[0].Step+1]), found
	if last := f.Case[len(f.Case)-1]; found[0].Kind == "look" && last.Verb != look {
		f.Case = append(f.Case, Step{Verb: look, User: last.User, Server: last.Server})
	}
	return f
}

// shows reports whether an outcome has the difference of the finding.
func (f Finding) shows(o outcome) bool {
	return len(o.found) > 0 && o.found[0].signature() == f.Differences[0].signature()
}

// Confirm plays the suspects again, several times and more slowly. It returns those that differ in the same way each
// time, and the others.
func (s *Search) Confirm(ctx context.Context, suspects []Finding) (confirmed, unsteady []Finding, err error) {
	var cases []Case
	for _, f := range suspects {
		cases = append(cases, slices.Repeat([]Case{f.Case}, replays)...)
	}
	outcomes, err := s.play(ctx, cases, replayPause)
	if err != nil {
		return nil, nil, err
	}
	for i, f := range suspects {
		if slices.ContainsFunc(outcomes[i*replays:][:replays], func(o outcome) bool { return !f.shows(o) }) {
			unsteady = append(unsteady, f)
		} else {
			confirmed = append(confirmed, f)
		}
	}
	return confirmed, unsteady, nil
}

// Shrink removes steps, and then parts of steps, while the same difference still occurs. It first tries each removal
// alone, and then those that worked together.
func (s *Search) Shrink(ctx context.Context, f Finding, end time.Time) (Finding, error) {
	for _, removalsOf := range []func(Case) []removal{stepRemovals, stepRemovals, partRemovals} {
		if time.Now().After(end) {
			break
		}
		var alone, together [][]removal
		for _, r := range removalsOf(f.Case) {
			alone = append(alone, []removal{r})
		}
		smallest, harmless, err := s.try(ctx, f, alone[:min(len(alone), variantsMax)])
		if err != nil {
			return f, err
		}
		for size := len(harmless); size > 1; size -= 1 + size/4 {
			together = append(together, harmless[:size])
		}
		combined, _, err := s.try(ctx, f, together)
		if err != nil {
			return f, err
		}
		if f = smallest; len(combined.Case.String()) < len(f.Case.String()) {
			f = combined
		}
	}
	return f, nil
}

// removal names a step, or a part of it.
type removal struct {
	step int
	part []string
}

// try returns the smallest variant that still shows the difference, and the removals of all that do.
func (s *Search) try(ctx context.Context, f Finding, variants [][]removal) (smallest Finding, harmless []removal, err error) {
	var cases []Case
	for _, removals := range variants {
		c := slices.Clone(f.Case)
		for _, r := range removals {
			if r.part == nil {
				c = slices.Delete(c, r.step, r.step+1)
			} else {
				c[r.step] = c[r.step].without(r.part)
			}
		}
		cases = append(cases, c)
	}
	outcomes, err := s.play(ctx, cases, replayPause)
	smallest = f
	for i, o := range outcomes {
		if !f.shows(o) {
			continue
		}
		harmless = append(harmless, variants[i]...)
		if smaller := f.with(cases[i], o.found); len(smaller.Case.String()) < len(smallest.Case.String()) {
			smallest = smaller
		}
	}
	return smallest, harmless, err
}

// stepRemovals lists later steps first, so that the indexes of the others stay valid.
func stepRemovals(c Case) (all []removal) {
	for i := len(c) - 2; i >= 0; i-- {
		all = append(all, removal{step: i})
	}
	return all
}

// partRemovals leaves the entries of allow lists alone: a subscription could become wider than its list, for which
// nats-server delivers more than is allowed.
func partRemovals(c Case) (all []removal) {
	for i := range c {
		for _, path := range c[i].parts() {
			if !slices.Contains(path[:len(path)-1], "allow") {
				all = append(all, removal{i, path})
			}
		}
	}
	return all
}
