package server_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"

	"dunlin/internal/base/loglevel"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/replication"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// replica is a server that takes part in the replication, and records its events.
type replica struct {
	*testkit.Server
	node uint64
	net  *replication.Net

	mu     sync.Mutex
	told   []string // "up 2", "down 2"
	frames map[uint64][][]byte
}

func replicate(s *testkit.Server, node uint64) *replica {
	r := &replica{Server: s, node: node, frames: map[uint64][][]byte{}}
	r.net = s.Replicate(node, replication.Options{
		Up:   func(h replication.Hello) { r.note("up", h) },
		Down: func(h replication.Hello) { r.note("down", h) },
		Receive: func(from uint64, frame []byte) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.frames[from] = append(r.frames[from], bytes.Clone(frame))
		},
	})
	return r
}

func (r *replica) note(what string, h replication.Hello) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.told = append(r.told, fmt.Sprint(what, " ", h.Node))
}

func (r *replica) events() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.told)
}

func (r *replica) got(from uint64) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.frames[from])
}

// replicas makes all servers take part, numbered from 1, and waits until they are connected.
func replicas(t *testing.T, n nodes) (list []*replica) {
	t.Helper()
	for i, s := range n {
		list = append(list, replicate(s, uint64(i+1)))
	}
	seeEachOther(t, list)
	return list
}

func seeEachOther(t *testing.T, list []*replica) {
	t.Helper()
	for _, r := range list {
		testkit.Eventually(t, fmt.Sprintf("%s sees %d others", r.Name(), len(list)-1), func() bool { return len(r.net.Peers()) == len(list)-1 })
	}
}

// pattern returns a frame whose bytes depend on their position.
func pattern(size, seed int) []byte {
	p := make([]byte, size)
	for i := 0; i+8 <= size; i += 8 {
		binary.LittleEndian.PutUint64(p[i:], uint64(i*31+seed))
	}
	if size > 0 {
		p[size-1] = byte(seed)
	}
	return p
}

// TestReplicationFrames: each server sends frames of all sizes to each other one. They arrive completely and in order.
// Clients and monitoring are not affected.
func TestReplicationFrames(t *testing.T) {
	n := formLogging(t, 3, loglevel.Trace, func(_ int, o *server.Options) { o.Trace = true })
	list := replicas(t, n)
	n.settled(t, defaultRoutes)
	sizes := []int{1, 10 << 20, 1, 0, 256 << 10, 3, 300 << 10, 100}
	for _, from := range list {
		for _, to := range list {
			for i, size := range sizes {
				if to != from && !from.net.Send(to.node, 7, pattern(size, i)) {
					t.Fatalf("%s cannot send frame %d to %s", from.Name(), i, to.Name())
				}
			}
		}
	}
	for _, to := range list {
		for _, from := range list {
			if to == from {
				continue
			}
			testkit.Eventually(t, "all frames arrive", func() bool { return len(to.got(from.node)) == len(sizes) })
			for i, frame := range to.got(from.node) {
				if !bytes.Equal(frame, pattern(sizes[i], i)) {
					t.Fatalf("frame %d from %s to %s has %d bytes, want %d, or others", i, from.Name(), to.Name(), len(frame), sizes[i])
				}
			}
		}
		if to.Log.Count("[RMSG f ") > 0 {
			t.Errorf("the trace of %s shows frames", to.Name())
		}
		if got := len(routesOf(t, to.Server)); got != 2*defaultRoutes {
			t.Errorf("%s lists %d routes, want %d", to.Name(), got, 2*defaultRoutes)
		}
		for _, h := range to.net.Peers() {
			if want := list[h.Node-1]; h.ID != want.ID() || h.Name != want.Name() || h.Cluster != "C" || h.Now == 0 || h.Leaving {
				t.Errorf("%s has %+v of %s", to.Name(), h, want.Name())
			}
		}
	}
}

// TestReplicationRestart: when a server stops, it is reported as down, and as up after a restart.
func TestReplicationRestart(t *testing.T) {
	n := form(t, 3, nil)
	list := replicas(t, n)
	before := list[0].net.Peers()[1].Start
	n[2].Shutdown()
	for _, r := range list[:2] {
		testkit.Eventually(t, r.Name()+" notices the end", func() bool { return len(r.net.Peers()) == 1 && slices.Contains(r.events(), "down 3") })
		if r.net.Send(3, 1, []byte("x")) {
			t.Errorf("%s sends to a server that is gone", r.Name())
		}
	}
	n[2] = n.start(t, 2, slog.LevelDebug, nil)
	list[2] = replicate(n[2], 3)
	seeEachOther(t, list)
	testkit.Eventually(t, "n0 notices the end, then the start", func() bool {
		got := list[0].events()
		return len(got) == 4 && got[2] == "down 3" && got[3] == "up 3"
	})
	if after := list[0].net.Peers()[1].Start; after == before {
		t.Errorf("two starts have the same number %d", after)
	}
}

// TestReplicationOverAnyRoute: the connection uses the settings of routes: TLS, credentials, compression.
func TestReplicationOverAnyRoute(t *testing.T) {
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("server")
	for name, change := range map[string]func(c *config.Cluster){
		"TLS": func(c *config.Cluster) {
			c.TLS = &tlsconf.Options{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}
		},
		"password":    func(c *config.Cluster) { c.Username, c.Password = "r", "s" },
		"compression": func(c *config.Cluster) { c.Compression.Mode = config.CompressionFast },
		"no pool":     func(c *config.Cluster) { c.PoolSize = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			list := replicas(t, form(t, 2, func(_ int, o *server.Options) { change(&o.Cluster) }))
			for i, size := range []int{10, 1 << 20, 100} {
				if !list[0].net.Send(2, 1, pattern(size, i)) || !list[1].net.Send(1, 1, pattern(size, i)) {
					t.Fatal("cannot send")
				}
			}
			for i, r := range list {
				from := uint64(2 - i)
				testkit.Eventually(t, "all frames arrive", func() bool { return len(r.got(from)) == 3 })
				if got := r.got(from); !bytes.Equal(got[1], pattern(1<<20, 1)) || !bytes.Equal(got[2], pattern(100, 2)) {
					t.Error("frames are damaged")
				}
			}
		})
	}
}

// TestReplicationCopiedFolder: a server with the same number as another one is excluded.
func TestReplicationCopiedFolder(t *testing.T) {
	n := form(t, 2, nil)
	a, b := replicate(n[0], 5), replicate(n[1], 5)
	n[0].Log.Wait(t, "has a copy of another server's streams")
	n[1].Log.Wait(t, "has a copy of another server's streams")
	if len(a.events())+len(b.events()) > 0 {
		t.Errorf("reported %q and %q", a.events(), b.events())
	}
}

// TestReplicationOriginalKeepsItsPlace: a third server ignores a copy for as long as the original runs.
func TestReplicationOriginalKeepsItsPlace(t *testing.T) {
	n := form(t, 3, nil)
	list := replicas(t, n[:2])
	third, original, clone := list[0], list[1], replicate(n[2], 2)
	testkit.Eventually(t, "the copy sends a frame", func() bool { return clone.net.Send(1, 0, []byte("copy")) })
	n[0].Log.Wait(t, "has a copy of another server's streams")
	original.net.Send(1, 0, []byte("original"))
	third.net.Send(2, 0, []byte("answer"))
	testkit.Eventually(t, "the original is heard and answered", func() bool { return len(original.got(1)) == 1 && len(third.got(2)) > 0 })
	if got := third.got(2); string(got[0]) != "original" || len(third.events()) != 1 {
		t.Errorf("received %q, and reported %q", got, third.events())
	}
}
