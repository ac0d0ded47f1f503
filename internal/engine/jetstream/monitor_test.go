package jetstream_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/streamtest"
)

// TestJszOfSomeStreams: metrics request only some of the streams, and a scrape must not cost more than that.
func TestJszOfSomeStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		for i := range 5 {
			name := fmt.Sprint("S", i)
			w.API("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q]}`, name, name), nil)
		}
		for limit, want := range map[int]int{0: 5, 2: 2, 9: 5} {
			var j sysapi.Jsz
			w.Engine.Jsz(&sysapi.JszQuery{Accounts: true, Limit: 10, Streams: true, Led: true, Raft: true, MaxStreams: limit}, &j)
			if got := len(j.AccountDetails[0].Streams); got != want || j.StreamsLeader != 5 {
				t.Errorf("of at most %d streams, %d are described and %d counted", limit, got, j.StreamsLeader)
			}
		}
	})
}
