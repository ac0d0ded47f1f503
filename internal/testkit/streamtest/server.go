package streamtest

import (
	"flag"
	"log/slog"
	"os"
	"runtime"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// Server is an engine on a disk that can crash, with a client of its account A.
type Server struct {
	T       testing.TB
	FS      *disk.Mem
	Tasks   *task.Group
	Engine  *jetstream.Engine
	Account *account.Account
	Client  *local.Client

	LastID atomic.Int64 // numbers the reply subjects

	syncDelay atomic.Int64
}

// Unlimited is the limits of an account that has none.
var Unlimited = jsapi.AccountLimits{
	MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1,
}

// Start starts a server on fs. Its segments and journal files are small, so that tests fill several.
func Start(t testing.TB, fs *disk.Mem, change ...func(*jetstream.Options)) *Server {
	t.Helper()
	s := &Server{T: t, FS: fs, Tasks: task.NewGroup("test"), Account: account.New("A")}
	o := jetstream.Options{
		FS: slowDisk{fs, &s.syncDelay}, Dir: "js", Tasks: s.Tasks, Log: slog.New(slog.DiscardHandler), Server: "S", Strict: true,
		BufferedBytes: 1 << 20, BufferedMsgs: 1000, SegmentBytes: 64 << 10, RemoveMsgs: 2, Journal: journal.Options{FileSize: 1 << 20, Total: 8 << 20, Long: 4 << 20, Batch: 64 << 10, Part: 16 << 10},
	}
	for _, apply := range change {
		apply(&o)
	}
	var err error
	s.Engine, err = jetstream.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	limits := Unlimited
	if err := s.Engine.Enable(s.Account, &limits); err != nil {
		t.Fatal(err)
	}
	if err := s.Engine.Settle(); err != nil {
		t.Fatal(err)
	}
	s.Client = local.New(s.Account, s.Tasks, "", 1)
	return s
}

// LogTo is an argument for Start that sends the log to l.
func LogTo(l *testkit.Log) func(*jetstream.Options) {
	return func(o *jetstream.Options) { o.Log = slog.New(l) }
}

// Stop stops the engine, which may have lost its disk in a crash.
func (s *Server) Stop() {
	s.DelaySyncs(0)
	_ = s.Engine.Close() // after a crash, closing fails
	s.Client.Close()
	s.Tasks.Close()
}

// Kill ends the server like kill -9, and starts a new one on the same disk.
func (s *Server) Kill() *Server {
	fs := s.FS.Kill()
	s.Stop()
	return Start(s.T, fs)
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
