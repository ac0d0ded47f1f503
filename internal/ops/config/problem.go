package config

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"dunlin/internal/proto/conflang"
)

// Problem is one mistake, or one thing worth a warning, in a configuration.
type Problem struct {
	// Pos is where: in a file, or the flag of the command line as File alone.
	// Its zero value means the configuration as a whole.
	Pos conflang.Pos
	Msg string // what is wrong; what was expected
}

// String gives "file:line:col: message".
func (p Problem) String() string {
	switch {
	case p.Pos == conflang.Pos{}:
		return p.Msg
	case p.Pos.Line == 0:
		return p.Pos.File + ": " + p.Msg
	}
	return p.Pos.String() + ": " + p.Msg
}

// Problems is the error of a configuration that cannot be used: every mistake
// that was found.
type Problems struct {
	List  []Problem
	empty bool
}

// ErrEmpty is what errors.Is finds in the error of a configuration without a
// single key. A server may start with it, as nats-server does; a reload must not
// take it: a file that is being written would open the doors.
var ErrEmpty = errors.New("the configuration is empty")

// Is implements errors.Is.
func (p *Problems) Is(target error) bool { return target == ErrEmpty && p.empty }

// sortProblems puts those of one file into the order of its lines. Files keep
// the order in which they were first met.
func sortProblems(list []Problem) {
	rank := make(map[string]int)
	for _, p := range list {
		if _, ok := rank[p.Pos.File]; !ok {
			rank[p.Pos.File] = len(rank)
		}
	}
	slices.SortStableFunc(list, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(rank[a.Pos.File], rank[b.Pos.File]), cmp.Compare(a.Pos.Line, b.Pos.Line), cmp.Compare(a.Pos.Col, b.Pos.Col))
	})
}

// Error gives one line a mistake.
func (p *Problems) Error() string {
	lines := make([]string, len(p.List))
	for i, one := range p.List {
		lines[i] = one.String()
	}
	return strings.Join(lines, "\n")
}

// LaterKey is a key that was read and checked, but has no effect.
type LaterKey struct {
	Path string // such as "accounts.<name>.jetstream.cluster_traffic"
	Area string // why it has no effect
	Pos  conflang.Pos
}

// String is the text of the warning.
func (l LaterKey) String() string {
	return Problem{Pos: l.Pos, Msg: l.Path + " has no effect: " + l.Area}.String()
}
