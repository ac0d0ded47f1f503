package jetstream_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestUpdateWhileTheLogHasAHigherRevision: a rescue of the meta group can lose updates that a stream's log has. The next
// update still takes effect.
func TestUpdateWhileTheLogHasAHigherRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.until("$JS.API.STREAM.CREATE.S", limited("s", -1), `"did_create":true`)
		f.expect("s", "first", `"seq":1}`)
		_, leader := f.expect("s", "second", `"seq":2}`)
		if err := f.all()[leader].engine.RaiseRevision("A", "S", 100); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		f.expect("$JS.API.STREAM.UPDATE.S", limited("s", 1), `"messages":1,`)
	})
}
