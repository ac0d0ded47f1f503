package metagroup_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestDiskIsLostDuringAMove: the new replicas of a stream have not got anything yet when a server loses its disk.
func TestDiskIsLostDuringAMove(t *testing.T) {
	for _, c := range []struct {
		from, to int    // replicas
		evacuate bool   // one replica moves to another server
		victim   string // a server that stays, leaves or is added
	}{
		{3, 5, false, "stays"}, {3, 5, false, "added"}, {1, 3, false, "added"}, {1, 2, false, "added"},
		{3, 3, true, "stays"}, {3, 3, true, "leaves"}, {3, 3, true, "added"}, {1, 1, true, "added"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startServers(t, 5)
				f.Create(fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":%d}`, c.from))
				publishSeq(f, 1)
				before := replicaServers(f, "S")
				withholdStream(f, before)
				for _, s := range f.All() {
					if c.evacuate {
						s.Ask("$JS.API.STREAM.PEER.EVACUATE.S", fmt.Sprintf(`{"peer":"S%d"}`, before[0]))
					} else {
						s.Ask("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":%d}`, c.to))
					}
				}
				time.Sleep(3 * time.Second)
				after := replicaServers(f, "S")
				added := slices.DeleteFunc(slices.Clone(after), func(n consensus.Node) bool { return slices.Contains(before, n) })
				if len(added) == 0 {
					t.Fatalf("the stream stays on %v", after)
				}
				old := map[string]consensus.Node{"stays": before[len(before)-1], "leaves": before[0], "added": added[0]}[c.victim]
				f.Kill(old)
				f.Start(old+10, disk.NewMem())
				time.Sleep(10 * time.Second)
				f.WithholdMetadata(0)
				time.Sleep(10 * time.Second)
				for self, s := range f.All() {
					mustBeHealthy(f, self)
					if a := s.Engine.MetaGroup().Lookup("A", "S"); a.Move != nil || a.Leaving != nil || len(a.Replicas) != c.to || a.ReplicaOn(old) != nil {
						t.Fatalf("the move has not ended: %+v", a)
					}
				}
				publishSeq(f, 2)
			})
		})
	}
}

// withholdStream drops the Raft frames of S, except those for some servers.
func withholdStream(f *streamtest.Cluster, except []consensus.Node) {
	stream := f.All()[except[0]].Engine.MetaGroup().Lookup("A", "S").ID
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Drop = func(to consensus.Node, frame []byte) bool {
		return !slices.Contains(except, to) && frame[0] == consensus.FrameKind && binary.LittleEndian.Uint64(frame[1:]) == uint64(stream)
	}
}
