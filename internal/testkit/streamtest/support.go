package streamtest

import (
	"bytes"
	"context"
	"flag"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit"
)

// backup is the data of a snapshot that a client has received.
type backup struct {
	Archive strings.Builder
	Chunks  int
	Ended   chan string // the header of the last message
}

// changing reports whether replicas of stream S are being exchanged on a server. Until that has finished, a majority
// of the old replicas must also agree.
func changing(e *jetstream.Engine) bool {
	p := e.Partition("A", "S")
	return p != nil && p.Log() != nil && len(p.Log().Status().Members.Outgoing) > 0
}

// counter counts the copies that servers log.
type counter struct {
	slog.Handler
	copies    *atomic.Int64
	completed *atomic.Int64 // copies that contained only missing data
}

func EachFile(t *testing.T, fs disk.FS, dir string, do func(name string, content []byte)) {
	t.Helper()
	list, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		name := filepath.Join(dir, e.Name)
		if e.Dir {
			EachFile(t, fs, name, do)
			continue
		}
		content, err := disk.Read(fs, name)
		if err != nil {
			t.Fatal(err)
		}
		do(name, content)
	}
}

func LogTo(l *testkit.Log) func(*jetstream.Options) {
	return func(o *jetstream.Options) { o.Log = slog.New(l) }
}

func NewFlock(t *testing.T, sizes journal.Options) *Cluster {
	f := &Cluster{T: t, Journal: sizes, Servers: map[consensus.Node]*Server{}, Random: rand.New(rand.NewPCG(1, 24)), Cut: map[[2]consensus.Node]bool{}}
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	return f
}

var SmallJournal = journal.Options{FileSize: 64 << 10, Total: 8 << 20, Long: 64 << 10, Batch: 16 << 10, Part: 8 << 10}

// Stored reports whether the files with a server's messages contain a text.
func Stored(t *testing.T, fs *disk.Mem, text string) (found bool) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		list, _ := fs.List(filepath.Join("js/messages", dir.Name))
		for _, entry := range list {
			content, err := disk.Read(fs, filepath.Join("js/messages", dir.Name, entry.Name))
			if err != nil {
				t.Fatal(err)
			}
			found = found || bytes.Contains(content, []byte(text))
		}
	}
	return found
}

// Three starts a cluster of three servers, for a test in a bubble of synctest.
func Three(t *testing.T) *Cluster {
	f := &Cluster{T: t, Servers: map[consensus.Node]*Server{}, Cut: map[[2]consensus.Node]bool{}}
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	t.Cleanup(func() {
		f.KillAll()
	})
	return f
}

func whether(is bool) int {
	if is {
		return 1
	}
	return 0
}

func (c counter) Enabled(context.Context, slog.Level) bool { return true }

func (c counter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "was copied from another server") {
		c.copies.Add(1)
	}
	if strings.Contains(r.Message, "was completed from another server") {
		c.copies.Add(1)
		c.completed.Add(1)
	}
	return nil
}

// Main is the TestMain of packages that use these servers. It gives a short run a single thread: simulated servers hand
// work to each other in tiny steps, so a second thread mostly spins, and takes the core from other packages.
func Main(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		runtime.GOMAXPROCS(1)
	}
	os.Exit(m.Run())
}
