package metagroup_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestSlowServersBootstrap: servers form a cluster even if agreeing to it takes them a round trip of 500 ms and two
// syncs of 2 s. The test delays their frames instead of their disks, because they hold a lock during those syncs, which
// would stop simulated time.
func TestSlowServersBootstrap(t *testing.T) {
	const frameFound = 3
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		t.Cleanup(f.KillAll)
		f.Drop = func(to consensus.Node, frame []byte) bool {
			w, frame := f.Servers[to], bytes.Clone(frame)
			return frame[0] == frameFound && w.Tasks.Go("slow frame", func(ctx context.Context) {
				select {
				case <-ctx.Done():
				case <-time.After(2250 * time.Millisecond):
					if err := w.Engine.Receive(frame); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		time.Sleep(30 * time.Second)
		for self, w := range f.All() {
			if w.Engine.Self().Meta == 0 {
				t.Errorf("server %d belongs to no group", self)
			}
		}
	})
}

// TestWaitingServerSaysWhy: it does so while too few servers are up.
func TestWaitingServerSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		f := &streamtest.Cluster{T: t, Discover: true, Options: streamtest.LogTo(&log)}
		defer f.KillAll()
		f.Start(1, disk.NewMem())
		time.Sleep(30 * time.Second)
		if log.Count("1 of the 3 configured servers") != 1 {
			t.Errorf("the log has %q", log.Lines())
		}
	})
}
