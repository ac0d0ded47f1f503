package testkit

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// NothingLeft makes the test fail if, after all later cleanups, more goroutines are running or more files are open than
// now. Call it first. Tests that use it cannot run in parallel with others.
func NothingLeft(t testing.TB) {
	t.Helper()
	wakePoller(t)
	goroutines := goleak.IgnoreCurrent()
	files := OpenFiles(t)
	t.Cleanup(func() {
		if t.Failed() {
			return // leaks are not meaningful then
		}
		// A single check by goleak waits less than half a second, which is not enough on a busy machine.
		var left error
		if !Within(Patience, func() bool { left = goleak.Find(goroutines); return left == nil }) {
			t.Errorf("left behind: %v", left)
		}
		closed := func() bool {
			if len(OpenFiles(t)) <= len(files) {
				return true
			}
			runtime.GC() // after a failed connect, nats.go leaves its socket to the garbage collector
			return false
		}
		if !Within(Patience, closed) {
			t.Errorf("%d files were open before, these are now:\n%s", len(files), strings.Join(OpenFiles(t), "\n"))
		}
	})
}

// wakePoller makes the runtime open the descriptors that it needs for sockets.
func wakePoller(t testing.TB) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// OpenFiles describes the open files of this process. The list is empty if the system does not provide it.
func OpenFiles(t testing.TB) (names []string) {
	t.Helper()
	const dir = "/proc/self/fd"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		name, err := os.Readlink(filepath.Join(dir, e.Name()))
		if err == nil && !strings.HasSuffix(name, "/fd") {
			names = append(names, name)
		}
	}
	return names
}
