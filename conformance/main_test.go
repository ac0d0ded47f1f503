package conformance

import (
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"

	"dunlin/conformance/pki"
	"dunlin/conformance/target"
)

var (
	update = flag.Bool("update", false, "record the golden transcripts from a real nats-server")
	real   = flag.Bool("real", false, "test a real nats-server instead of dunlin (shows drift of the golden transcripts)")
	only   = flag.String("script", "", "regular expression of area/name: hold only these conversations")
)

// TestMain runs more conversations at once than there are processors, because they mostly wait.
func TestMain(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f != nil && f.Value.String() == f.DefValue {
		if err := f.Value.Set("6"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
	}
	// On a new machine, the other programs must first be compiled, which takes minutes. If that happened during a test,
	// the server would seem not to respond. If a program cannot be built, the tests that need it fail.
	for _, get := range []func() (target.Binary, error){binary, reference, lastRelease, lastStreams, cli, nscBinary} {
		_, _ = get()
	}
	status := m.Run()
	board.print(os.Stdout)
	if set, err := certificates(); err == nil {
		if err := os.RemoveAll(set.Dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	os.Exit(status)
}

// Versions of Dunlin that are in use.
var lastRelease, lastStreams = released(target.LastRelease), released(target.LastStreams)

func released(commit string) func() (target.Binary, error) {
	return sync.OnceValues(func() (target.Binary, error) { return target.Released(context.Background(), commit) })
}

// binary is the server under test.
var binary = sync.OnceValues(func() (target.Binary, error) {
	if *real || *update {
		return target.Reference(context.Background())
	}
	return target.Dunlin(context.Background())
})

// long leaves a test out of go test -short. The reason says what it needs, or what makes it slow.
func long(t *testing.T, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("left out of short runs: " + reason)
	}
}

// have returns a value that all tests of this run share: binary, reference, cli or certificates.
func have[T any](t *testing.T, get func() (T, error)) T {
	t.Helper()
	v, err := get()
	if err != nil {
		t.Fatal(err)
	}
	return v
}

var certificates = sync.OnceValues(func() (*pki.Set, error) {
	dir, err := os.MkdirTemp("", "conformance-pki")
	if err != nil {
		return nil, err
	}
	return pki.New(dir)
})
