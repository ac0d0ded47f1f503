package metagroup_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestHealthOfDistantServers: servers become healthy even if the meta leader's confirmation takes longer than one check.
func TestHealthOfDistantServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 5}
		t.Cleanup(f.KillAll)
		for self := range consensus.Node(5) { // with five voters, a follower's request takes two round trips
			f.Start(self+1, disk.NewMem())
		}
		time.Sleep(10 * time.Second)
		f.Mu.Lock()
		f.Drop = func(to consensus.Node, frame []byte) bool {
			w, frame := f.Servers[to], bytes.Clone(frame)
			return w != nil && w.Tasks.Go("slow frame", func(ctx context.Context) {
				select {
				case <-ctx.Done():
				case <-time.After(275 * time.Millisecond):
					if err := w.Engine.Receive(frame); err != nil {
						t.Error(err)
					}
				}
			})
		}
		f.Mu.Unlock()
		for self, w := range f.All() {
			fault := w.Engine.ClusterHealth(true)
			for try := 0; fault != nil && try < 10; try++ {
				time.Sleep(2 * time.Second)
				fault = w.Engine.ClusterHealth(true)
			}
			if fault != nil {
				t.Errorf("server %d: %s", self, fault.Error)
			}
		}
	})
}
