package catchup_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/catchup"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestSmallSnapshotsDoNotWait: the snapshots of two large streams are stuck. A small stream, and a large one of which
// little is missing, catch up in the meantime.
func TestSmallSnapshotsDoNotWait(t *testing.T) {
	catchup.SetSmallBytes(t, 200_000)
	synctest.Test(t, func(t *testing.T) {
		c := streamtest.NewCluster(t, streamtest.WithSmallJournal)
		publish := func(name string, n int) {
			for range n {
				c.Expect(name, strings.Repeat("x", messageBytes), `"seq"`)
			}
		}
		names := []string{"LARGE1", "LARGE2", "SMALL", "NEARLY"}
		for _, name := range names {
			c.Create(fmt.Sprintf(`{"name":%q,"num_replicas":3}`, name))
		}
		publish("NEARLY", 50)
		time.Sleep(2 * time.Minute) // until there are checkpoints
		fs := c.Kill(3)
		publish("SMALL", 10)
		publish("NEARLY", 10)
		publish("LARGE1", 50)
		publish("LARGE2", 50)
		time.Sleep(2 * time.Minute)
		publish("LARGE2", 300)      // the journals reuse their files
		c.Start(1, c.Kill(1))       // the leader has no entries in memory
		time.Sleep(3 * time.Second) // it would hold a step-down until there is a leader, which may then be itself
		leader, late := c.All()[1].Engine, map[uint64]bool{}
		for _, name := range names {
			for c.ClusterInfo(name).Leader != "S1" {
				c.Request("$JS.API.STREAM.LEADER.STEPDOWN."+name, "")
				time.Sleep(time.Second)
			}
			late[uint64(leader.Partition("A", name).ID)] = !strings.HasPrefix(name, "LARGE")
		}
		began := time.Now()
		c.Mu.Lock()
		c.Drop = func(to consensus.Node, frame []byte) bool {
			if frame[0] == consensus.FrameKind { // the large streams are the first to need a snapshot
				return to == 3 && late[binary.LittleEndian.Uint64(frame[1:])] && time.Since(began) < 2*time.Second
			}
			return frame[0] == frameSnapshot && len(frame) > 200_000
		}
		c.Mu.Unlock()
		before := c.Snapshots.Load()
		c.Start(3, fs)
		time.Sleep(5 * time.Second)
		for name, want := range map[string]uint64{"LARGE1": 0, "LARGE2": 0, "SMALL": 10, "NEARLY": 60} {
			if got := c.All()[3].Engine.Partition("A", name).Usage.Last.Load(); got != want {
				t.Errorf("the follower has %d messages of %s, want %d", got, name, want)
			}
		}
		if got := c.Snapshots.Load() - before; got != 2 {
			t.Errorf("%d snapshots have arrived, want 2", got)
		}
	})
}
