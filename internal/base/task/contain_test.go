package task

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func named() string { return "client 7" }

// bug fails like a parser that trusts a length.
func bug() { _ = make([]byte, 1)[len(os.Args)+1] }

func TestPanicIsCountedAndLogged(t *testing.T) {
	var log bytes.Buffer
	root := NewGroup("server")
	root.ExpectPanics()
	root.LogPanics(slog.New(slog.NewTextHandler(&log, nil)))
	g := root.Child("clients")
	if err := g.Contain(Connection, named, func() {}); err != nil {
		t.Fatalf("without a panic: %v", err)
	}
	for range 2 {
		if err := g.Contain(Connection, named, bug); !errors.Is(err, ErrPanic) {
			t.Fatalf("got %v, want ErrPanic", err)
		}
	}
	root.Wait()
	if got := root.Panics(); len(got) != 3 || got["connection"] != 2 || got["stream"] != 0 {
		t.Errorf("counted %v", got)
	}
	for text, want := range map[string]int{
		"client 7 - Internal error; the connection is closed": 2, "index out of range": 2, "at internal/base/task/contain_test.go:": 2,
		"task.bug (contain_test.go:": 1, // the stack is logged once
	} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, &log)
		}
	}
}

// A lock that was released before the panic, or that the caller of Contain holds, is no reason to end the process.
func TestPanicOutsideTheLockIsContained(t *testing.T) {
	g := NewGroup("server")
	g.ExpectPanics()
	var mu sync.Mutex
	_ = g.Contain(Request, named, func() { Locked(&mu, func() {}); bug() })
	_ = g.Contain(Request, named, func() { Locked(&mu, func() { _ = g.Contain(Stream, named, bug) }) })
	if got := g.Panics(); got["request"] != 1 || got["stream"] != 1 || !mu.TryLock() {
		t.Errorf("counted %v, or the lock is held", got)
	}
}

func TestGoexitIsNoPanic(t *testing.T) {
	g := NewGroup("server")
	g.Go("test", func(context.Context) { _ = g.Contain(Request, named, runtime.Goexit) })
	g.Wait()
	if n := g.Panics()["request"]; n != 0 {
		t.Errorf("%d panics", n)
	}
}

type brokenHandler struct{ slog.Handler }

func (brokenHandler) Enabled(context.Context, slog.Level) bool  { return true }
func (brokenHandler) Handle(context.Context, slog.Record) error { bug(); return nil }

func deep(calls int) {
	if calls == 0 {
		bug()
		return
	}
	deep(calls - 1)
}

// Each case runs in a process of its own, which has to end with the reason.
func TestPanicThatCannotBeContainedEndsTheProcess(t *testing.T) {
	var mu sync.Mutex
	var list Worklist[int]
	g := NewGroup("server")
	cases := map[string]struct {
		reason string
		run    func()
	}{
		"under a lock":     {"task.Locked may have left", func() { Locked(&mu, bug) }},
		"far below a lock": {"task.Locked may have left", func() { Locked(&mu, func() { deep(500) }) }},
		"generic method":   {"Drain may have left", func() { list.Add(1, new(atomic.Bool)); list.Drain(func(int) bool { bug(); return false }) }},
		"once":             {"sync.(*Once)", func() { new(sync.Once).Do(bug) }},
		"log handler":      {"log/slog.", func() { slog.New(brokenHandler{}).Error("") }},
		"second panic":     {"task.Locked may have left", func() { defer bug(); Locked(&mu, bug) }},
		"outer Contain": {"task.Locked may have left", func() {
			defer Locked(&mu, func() {}) // it would wait for ever
			_ = g.Contain(Stream, named, func() { Locked(&mu, bug) })
		}},
		"unexpected": {"tests fail on a panic", func() { _ = NewGroup("test").Contain(Stream, named, bug) }},
	}
	const variable = "TASK_TEST_CASE"
	if name := os.Getenv(variable); name != "" {
		g.ExpectPanics()
		_ = g.Contain(Connection, named, cases[name].run)
		return
	}
	for name, c := range cases {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=20s")
		cmd.Env = append(os.Environ(), variable+"="+name)
		out, err := cmd.CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte(c.reason)) || !bytes.Contains(out, []byte("task.bug(")) {
			t.Errorf("%s: the process ended with %v, want %q and the stack:\n%.2000s", name, err, c.reason, out)
		}
	}
}

func TestContainAllocatesNothing(t *testing.T) {
	g, calls := NewGroup("server"), 0
	if n := testing.AllocsPerRun(100, func() { _ = g.Contain(Stream, func() string { return g.path }, func() { calls++ }) }); n != 0 || calls == 0 {
		t.Errorf("%v allocations in %d calls", n, calls)
	}
}

func BenchmarkContain(b *testing.B) {
	g, calls := NewGroup("server"), 0
	for b.Loop() {
		_ = g.Contain(Stream, named, func() { calls++ })
	}
}
