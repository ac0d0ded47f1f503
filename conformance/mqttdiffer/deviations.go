package mqttdiffer

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

// deviation is a line of deviations.txt, which describes the format.
type deviation struct {
	skip        bool
	scope       *regexp.Regexp
	pattern     *regexp.Regexp
	replacement string
}

type deviations []deviation

var deviationLine = regexp.MustCompile(`^(skip|mask) +(\S+) +(.+?)(?:  => ?(.*?))?  # \S`)

func readDeviations(path string) (all deviations, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("known deviations: %w", err)
	}
	for i, line := range strings.Split(string(data), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		parts := deviationLine.FindStringSubmatch(line)
		if parts == nil {
			return nil, fmt.Errorf("%s:%d: want skip or mask, the servers, a pattern, two spaces, # and the reason", path, i+1)
		}
		d := deviation{skip: parts[1] == "skip", replacement: parts[4]}
		if d.scope, err = regexp.Compile(parts[2]); err == nil {
			d.pattern, err = regexp.Compile(parts[3])
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		all = append(all, d)
	}
	return all, nil
}

// between returns the deviations that apply to a reference and a topology of Dunlin.
func (all deviations) between(reference, topology string) (some deviations) {
	for _, d := range all {
		if d.scope.MatchString(reference + "/" + topology) {
			some = append(some, d)
		}
	}
	return some
}

func (all deviations) skips(m move) bool {
	text := m.String()
	for _, d := range all {
		if d.skip && d.pattern.MatchString(text) {
			return true
		}
	}
	return false
}

func (all deviations) mask(line string) string {
	for _, d := range all {
		if !d.skip {
			line = d.pattern.ReplaceAllString(line, d.replacement)
		}
	}
	return line
}
