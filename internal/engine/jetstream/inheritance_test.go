package jetstream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
)

// TestClaimOfAMovingStream: a server takes a new number before the other replicas of its stream vote. The stream keeps
// its messages, and the move completes.
func TestClaimOfAMovingStream(t *testing.T) {
	const frameSnapshot = 5
	for _, c := range []struct {
		name, change string
	}{{"moved", `"placement":{"tags":["S2"]}`}, {"scaled", `"num_replicas":3`}} {
		for _, damaged := range []string{"votes", "identity"} {
			t.Run(c.name+" "+damaged, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newDamagedCluster(t)
					for range 20 { // a learner that lacks only a few entries gets its vote at once
						f.store()
					}
					f.Mu.Lock()
					f.Drop = func(_ consensus.Node, frame []byte) bool { return frame[0] == frameSnapshot }
					f.Mu.Unlock()
					f.Request("$JS.API.STREAM.UPDATE.ONE", `{"name":"ONE","subjects":["ONE"],`+c.change+`}`)
					time.Sleep(2 * time.Second)
					f.store()
					if f.All()[3].Engine.MetaGroup().Lookup("A", "ONE").Move == nil {
						t.Fatal("the stream is not moving")
					}
					fs := f.Kill(3)
					f.Mu.Lock()
					f.Drop = nil
					f.Mu.Unlock()
					changeFile(t, fs, "js/"+damaged, fileDamage["flipped"])
					f.Start(13, fs)
					time.Sleep(30 * time.Second)
					if f.All()[13].Engine.MetaGroup().Lookup("A", "ONE").Move != nil {
						t.Fatalf("the stream is still moving: %q", f.log.Lines())
					}
					f.Expect("$JS.API.STREAM.INFO.ONE", "", fmt.Sprint(`"messages":`, f.stored))
					f.awaitRepair(13, true)
				})
			})
		}
	}
}
