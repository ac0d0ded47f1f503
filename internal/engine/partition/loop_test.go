package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestFollowerAppliesSlowly: a follower whose loop is stuck stops accepting commands instead of queueing them, and
// catches up afterwards.
func TestFollowerAppliesSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 40
		c := streamtest.NewCluster(t, func(c *streamtest.Cluster) {
			c.Options = func(o *jetstream.Options) { o.UnappliedMax = 200_000 }
		})
		c.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		_, leader := c.Expect("s", "first", `"seq":1`)
		time.Sleep(time.Second) // until the follower has all entries
		slow, resume := c.All()[1+leader%3].Engine.Partition("A", "S"), make(chan struct{})
		slow.Enqueue(nil, func(*jsapi.Error) { <-resume })
		before := slow.Log().Last().Index
		for range messages {
			c.All()[leader].Call("s", strings.Repeat("x", 20_000))
		}
		time.Sleep(time.Second)
		if taken := slow.Log().Last().Index - before; taken > messages/4 {
			t.Errorf("the follower has queued %d commands", taken)
		}
		close(resume)
		time.Sleep(10 * time.Second)
		if n := slow.Usage.Msgs.Load(); n != messages+1 {
			t.Errorf("in the end, the follower has %d messages", n)
		}
	})
}
