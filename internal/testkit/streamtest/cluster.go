package streamtest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/sysapi"
)

// Cluster is a set of servers on a simulated network. Each server has its own client. NewCluster covers the usual case;
// other tests set T and call Start.
type Cluster struct {
	T *testing.T

	// Settings, read when a server starts.
	Discover   bool                      // servers find each other; otherwise 1, 2 and 3 are the initial voters
	Configured int                       // number of servers in the configuration; 0 means 3
	Clusters   map[consensus.Node]string // the name of each server's cluster
	Journal    journal.Options           // if zero, the sizes of a single server
	WrapDisk   func(disk.FS) disk.FS     // optional
	Options    func(*jetstream.Options)  // optional; changes the options of each server

	Mu           sync.Mutex // guards the fields of this block
	Servers      map[consensus.Node]*Server
	Random       *rand.Rand                 // needed for Loss and Delay
	Cut          map[[2]consensus.Node]bool // connections, as from and to, that lose all frames
	Loss         int                        // percentage of lost frames
	Delay        time.Duration              // maximum random delay of a frame
	GatewayDelay time.Duration              // additional delay between clusters
	InOrder      bool                       // frames do not overtake each other, as between clusters
	frames       time.Duration              // counts the frames, to keep them in order
	Drop         func(to consensus.Node, frame []byte) bool
	Island       map[consensus.Node]int           // servers on different islands cannot reach each other
	Skew         map[consensus.Node]time.Duration // the error of each server's clock
	OldVersion   consensus.Node                   // a server that the others believe to run an earlier version

	NoInterest atomic.Bool   // servers believe that their clients' messages reach no other server
	Leaving    atomic.Uint64 // a server that is shutting down, and should not lead anything

	Snapshots            atomic.Int64 // snapshots that servers have received
	IncrementalSnapshots atomic.Int64 // snapshots that contained only the missing data
}

// NewCluster starts three servers, which are killed when the test ends. change may set fields before they start.
func NewCluster(t *testing.T, change ...func(*Cluster)) *Cluster {
	c := &Cluster{T: t, Random: rand.New(rand.NewPCG(1, 24))}
	for _, apply := range change {
		apply(c)
	}
	t.Cleanup(c.KillAll)
	for self := range consensus.Node(3) {
		c.Start(self+1, disk.NewMem())
	}
	return c
}

// SmallJournal soon releases entries, so that a server that was away needs a snapshot.
var SmallJournal = journal.Options{FileSize: 64 << 10, Total: 8 << 20, Long: 64 << 10, Batch: 16 << 10, Part: 8 << 10}

// WithSmallJournal is an argument for NewCluster.
func WithSmallJournal(c *Cluster) { c.Journal = SmallJournal }

// Start starts the server self on fs, and connects it to the others.
func (c *Cluster) Start(self consensus.Node, fs *disk.Mem) {
	named := cmp.Or(c.Configured, 3)
	s := Start(c.T, fs, func(o *jetstream.Options) {
		o.Server = fmt.Sprint("S", self%10) // 13 is S3 again, with another disk
		o.Members = &jetstream.Members{Node: self, Send: c.send(self), Peers: func() []jetstream.Peer { return c.peers(self) }, Expect: func() int { return named }}
		o.Members.Leaving = func() bool { return c.Leaving.Load() == uint64(self) }
		o.Members.Reaches = func(string, *account.Account, []byte) bool { return !c.NoInterest.Load() }
		if c.Clusters != nil {
			o.Members.Cluster = func() string { return c.Clusters[self] }
		}
		o.Log = slog.New(snapshotCounter{slog.DiscardHandler, &c.Snapshots, &c.IncrementalSnapshots})
		if c.Journal.FileSize > 0 {
			o.Journal = c.Journal
		}
		if c.WrapDisk != nil {
			o.FS = c.WrapDisk(o.FS)
		}
		if c.Skew != nil {
			o.Skew = func() time.Duration {
				c.Mu.Lock()
				defer c.Mu.Unlock()
				return c.Skew[self]
			}
		}
		if c.Options != nil {
			c.Options(o)
		}
		if !c.Discover {
			o.Members.InitialVoters = []consensus.Node{1, 2, 3}
		}
	})
	c.Mu.Lock()
	if c.Servers == nil {
		c.Servers, c.Cut = map[consensus.Node]*Server{}, map[[2]consensus.Node]bool{}
	}
	c.Servers[self] = s
	c.Mu.Unlock()
	c.bridge(self, s)
	for other, o := range c.All() {
		if other != self && c.Connected(self, other) {
			o.Engine.Up(self)
			s.Engine.Up(other)
		}
	}
}

// Kill cuts a server's power, and returns its disk, which may have lost anything that was not synced.
func (c *Cluster) Kill(self consensus.Node) *disk.Mem {
	c.Mu.Lock()
	s := c.Servers[self]
	c.Mu.Unlock()
	c.Disconnect(self)
	fs := s.FS.Restart(uint64(self))
	s.Stop()
	return fs
}

// Restart kills a server and starts it again. It returns the number that the server then has.
func (c *Cluster) Restart(self consensus.Node) consensus.Node {
	fs := c.Kill(self)
	var id struct{ Node consensus.Node }
	if err := disk.ReadSealed(fs, "js/identity", "dunlin identity 1\n", &id); err != nil {
		c.T.Fatal(err)
	}
	c.Start(id.Node, fs)
	return id.Node
}

// KillAll cuts the power of all servers.
func (c *Cluster) KillAll() {
	for self := range c.All() {
		c.Kill(self)
	}
}

// All returns the running servers.
func (c *Cluster) All() map[consensus.Node]*Server {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return maps.Clone(c.Servers)
}

// Subset returns a cluster that sends its requests only to the given servers.
func (c *Cluster) Subset(group ...consensus.Node) *Cluster {
	g := &Cluster{T: c.T, Servers: map[consensus.Node]*Server{}}
	for _, self := range group {
		g.Servers[self] = c.All()[self]
	}
	return g
}

// MetaLeader returns a subset with only the meta leader, so that it receives each request once.
func (c *Cluster) MetaLeader() *Cluster {
	c.T.Helper()
	for self, s := range c.All() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := s.Engine.Enable(acc, nil); err != nil {
			c.T.Fatal(err)
		}
		g := s.Engine.Raftz("SYS", "")["SYS"]["_meta_"]
		if err := s.Engine.Enable(account.New("SYS"), &Unlimited); err != nil { // as SystemRequest expects
			c.T.Fatal(err)
		}
		if g != nil && g.State == sysapi.RaftLeader {
			return &Cluster{T: c.T, Servers: map[consensus.Node]*Server{self: s}}
		}
	}
	c.T.Fatal("no server decides about streams")
	return nil
}

// MetaGroup returns the meta group that all servers belong to, or 0 if there are several.
func (c *Cluster) MetaGroup() (group journal.ID) {
	for _, s := range c.All() {
		switch g := s.Engine.Self().Meta; group {
		case 0, g:
			group = g
		default:
			return 0
		}
	}
	return group
}

// AwaitMerge waits until all servers belong to one meta group.
func (c *Cluster) AwaitMerge() {
	c.T.Helper()
	for range 600 {
		if c.MetaGroup() != 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	for self, s := range c.All() {
		c.T.Errorf("server %d belongs to group %x", self, uint64(s.Engine.Self().Meta))
	}
	c.T.FailNow()
}

// snapshotCounter is a log handler that counts received snapshots.
type snapshotCounter struct {
	slog.Handler
	all, incremental *atomic.Int64
}

func (c snapshotCounter) Enabled(context.Context, slog.Level) bool { return true }

func (c snapshotCounter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "was copied from another server") {
		c.all.Add(1)
	}
	if strings.Contains(r.Message, "was completed from another server") {
		c.all.Add(1)
		c.incremental.Add(1)
	}
	return nil
}
