package partition_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/partition"
	"dunlin/internal/testkit/streamtest"
)

// TestOnlyUnsettledPartitionsAreVisited: the periodic tasks have nothing to do while streams are idle, and keep looking
// after them for as long as they have no leader.
func TestOnlyUnsettledPartitionsAreVisited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 5
		c := streamtest.NewCluster(t)
		for i := range streams {
			c.Create(fmt.Sprintf(`{"name":"S%d","num_replicas":3,"allow_direct":true}`, i))
		}
		env := c.All()[1].Engine.Partition("A", "S0").Tenant.Env
		unsettled := func() int {
			synctest.Wait()
			return len(env.SelectUnsettled(func(*partition.Partition) bool { return true }))
		}
		time.Sleep(time.Minute)
		changes := env.Changes()
		if time.Sleep(time.Minute); unsettled() > 0 || env.Changes() != changes {
			t.Errorf("%d idle streams are visited, after %d changes", unsettled(), env.Changes()-changes)
		}
		disk := c.Kill(2)
		c.Kill(3)
		if time.Sleep(10 * time.Second); unsettled() != streams {
			t.Errorf("%d of %d streams without a leader are visited", unsettled(), streams)
		}
		c.Start(2, disk)
		if time.Sleep(time.Minute); unsettled() > 0 {
			t.Errorf("%d streams are still visited", unsettled())
		}
	})
}
