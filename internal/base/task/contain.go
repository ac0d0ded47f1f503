package task

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// Scope is what a contained panic costs.
type Scope uint8

// The scopes.
const (
	Connection Scope = iota
	Request
	Stream
	scopes // their number
)

var scopeTexts = [scopes]struct{ name, consequence string }{
	Connection: {"connection", "the connection is closed"},
	Request:    {"request", "the request has failed"},
	Stream:     {"stream", "its replica on this server is stopped"},
}

func (s Scope) String() string { return scopeTexts[s].name }

// ErrPanic is the result of a function that has panicked. Clients may see it, so it has no details.
var ErrPanic = errors.New("internal error; the server's log has the details")

// tested is set by the linker (-X) in programs that tests build and run.
var tested string

// panics is the record of a tree's contained panics.
type panics struct {
	counts   [scopes]atomic.Int64
	log      atomic.Pointer[slog.Logger]
	expected atomic.Bool // see ExpectPanics
	places   sync.Map    // the lines of code whose stack has been logged
}

// LogPanics sets the log for the contained panics of all groups under the same root.
func (g *Group) LogPanics(log *slog.Logger) { g.tree.panics.log.Store(log) }

// ExpectPanics is for a test that causes panics on purpose. Without it, a test ends at a panic that a server would
// contain, so that none is overlooked. Outside tests, it has no effect.
func (g *Group) ExpectPanics() { g.tree.panics.expected.Store(true) }

// Panics returns how many panics were contained in all groups under the same root, by the name of their scope.
func (g *Group) Panics() map[string]int64 {
	counts := map[string]int64{}
	for s := range scopes {
		counts[s.String()] = g.tree.panics.counts[s].Load()
	}
	return counts
}

// Contain calls fn in the caller's goroutine. If fn panics, Contain logs and counts that, and returns ErrPanic; the
// caller then has to give up whatever fn may have left half changed. name says what that is, for the log.
//
// If the panic has interrupted a function that others may be waiting for (see exclusive.txt), the process ends instead.
// Locks that the caller of Contain holds do not count: it continues, and releases them.
func (g *Group) Contain(scope Scope, name func() string, fn func()) (err error) {
	returned := false
	defer func() {
		if !returned {
			err = g.recovered(recover(), "", scope, name)
		}
	}()
	fn()
	returned = true
	return nil
}

// Recovered is Contain for a function in which many goroutines wait, and where more frames would double their stacks. That
// function defers a literal which passes on the result of recover. The result is false if there was no panic.
//
//go:noinline
func (g *Group) Recovered(value any, scope Scope, name func() string) bool {
	if value == nil {
		return false
	}
	var caller [1]uintptr
	runtime.Callers(2, caller[:])
	literal, _ := runtime.CallersFrames(caller[:]).Next()
	deferrer, _, _ := strings.Cut(literal.Function, ".func")
	return g.recovered(value, deferrer, scope, name) != nil
}

// recovered decides about a panic while its frames are still on the stack.
func (g *Group) recovered(value any, last string, scope Scope, name func() string) error {
	if value == nil { // runtime.Goexit
		return nil
	}
	frames := interrupted(last)
	if holder := firstExclusive(frames); holder != "" {
		crash(value, "it cannot be contained, because "+holder+" may have left shared state inconsistent")
	}
	if g == nil {
		crash(value, "it has happened outside a server")
	}
	p := &g.tree.panics
	if (testing.Testing() || tested != "") && !p.expected.Load() {
		crash(value, "tests fail on a panic that a server would contain")
	}
	p.counts[scope].Add(1)
	if log := p.log.Load(); log != nil {
		place := origin(frames)
		text := fmt.Sprintf("%s - Internal error; %s. Please report this bug: panic at %s: %.300q", name(), scopeTexts[scope].consequence, place, fmt.Sprint(value))
		if _, logged := p.places.LoadOrStore(place, true); !logged { // a client may repeat it as often as it likes
			text += "; stack: " + describe(frames)
		}
		if !g.Go("log", func(context.Context) { log.Error(text) }) { // the caller may hold a lock
			log.Error(text)
		}
	}
	return ErrPanic
}

// crash ends the process like a panic that nobody recovers. It panics in a new goroutine, because this one may hold a
// lock for which one of its deferred calls would wait for ever.
func crash(value any, why string) {
	text := fmt.Sprintf("%v (%s)\n\n%s", value, why, debug.Stack())
	go func() { panic(text) }()
	select {}
}
