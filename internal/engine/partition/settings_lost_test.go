package partition_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/testkit/streamtest"
)

// TestUpdateWhileTheLogHasAHigherRevision: a rescue of the meta group can lose updates that a stream's log has. The next
// update still takes effect.
func TestUpdateWhileTheLogHasAHigherRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", limited("s", -1), `"did_create":true`)
		f.Expect("s", "first", `"seq":1}`)
		_, leader := f.Expect("s", "second", `"seq":2}`)
		if err := f.All()[leader].Engine.Partition("A", "S").RaiseRevision(100); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		f.Expect("$JS.API.STREAM.UPDATE.S", limited("s", 1), `"messages":1,`)
	})
}
