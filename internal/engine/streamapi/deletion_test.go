package streamapi_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/testkit/streamtest"
)

// TestDeletedMeansGone: once a client has the response, no server has the stream.
func TestDeletedMeansGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Delay = 10 * time.Millisecond })
		defer f.KillAll()
		for range 3 {
			f.Create(`{"name":"S","num_replicas":3}`)
			f.Expect("$JS.API.STREAM.DELETE.S", "", `"success":true`)
			for self, s := range f.All() {
				if s.Engine.Has("A", "S") {
					t.Fatalf("server %d still has the stream", self)
				}
			}
		}
	})
}
