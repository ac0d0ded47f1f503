package jetstream_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
)

// TestHealthOfDistantServers: servers become healthy even if the meta leader's confirmation takes longer than one check.
func TestHealthOfDistantServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 5}
		t.Cleanup(f.killAll)
		for self := range consensus.Node(5) { // with five voters, a follower's question takes two round trips
			f.start(self+1, disk.NewMem())
		}
		time.Sleep(10 * time.Second)
		f.mu.Lock()
		f.drop = func(to consensus.Node, frame []byte) bool {
			w, frame := f.servers[to], bytes.Clone(frame)
			return w != nil && w.tasks.Go("slow frame", func(ctx context.Context) {
				select {
				case <-ctx.Done():
				case <-time.After(275 * time.Millisecond):
					if err := w.engine.Receive(frame); err != nil {
						t.Error(err)
					}
				}
			})
		}
		f.mu.Unlock()
		for self, w := range f.all() {
			fault := w.engine.ClusterHealth(true)
			for try := 0; fault != nil && try < 10; try++ {
				time.Sleep(2 * time.Second)
				fault = w.engine.ClusterHealth(true)
			}
			if fault != nil {
				t.Errorf("server %d: %s", self, fault.Error)
			}
		}
	})
}
