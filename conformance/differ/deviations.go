package differ

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// Deviation is an accepted kind of difference.
type Deviation struct {
	pattern *regexp.Regexp
	after   *regexp.Regexp // if set, the steps so far must match it
	Reason  string
	seen    atomic.Int64
}

// ReadDeviations reads lines of the form "PATTERN  # REASON" or "PATTERN  after  STEPS  # REASON".
func ReadDeviations(paths ...string) (all []*Deviation, err error) {
	for _, path := range paths {
		more, err := readDeviations(path)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}

func readDeviations(path string) ([]*Deviation, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("known deviations: %w", err)
	}
	var all []*Deviation
	for i, line := range strings.Split(string(data), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		pattern, reason, ok := strings.Cut(line, "  # ")
		if !ok || reason == "" {
			return nil, fmt.Errorf("%s:%d: want PATTERN, two blanks, # and the reason", path, i+1)
		}
		pattern, steps, conditional := strings.Cut(pattern, "  after  ")
		dev := &Deviation{Reason: reason}
		if dev.pattern, err = regexp.Compile(strings.TrimSpace(pattern)); err == nil && conditional {
			dev.after, err = regexp.Compile(steps)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		all = append(all, dev)
	}
	return all, nil
}

// known returns the deviation that matches d.
func known(all []*Deviation, d Difference) *Deviation {
	text := d.String()
	for _, dev := range all {
		if dev.after == nil && dev.pattern.MatchString(text) {
			dev.seen.Add(1)
			return dev
		}
	}
	return nil
}

// explained reports whether a deviation that depends on earlier steps matches one of the differences. The servers are
// then in different states, which may cause the other differences.
func explained(all []*Deviation, steps Case, found []Difference) bool {
	for _, dev := range all {
		matches := func(d Difference) bool { return dev.pattern.MatchString(d.direction() + d.String()) }
		if dev.after != nil && slices.ContainsFunc(found, matches) && dev.after.MatchString(steps.String()) {
			dev.seen.Add(1)
			return true
		}
	}
	return false
}
