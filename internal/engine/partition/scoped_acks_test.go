package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// TestScopedAcksCountTowardsMaxBytes: clients count the whole reply subject, and stop reading at their limit.
func TestScopedAcksCountTowardsMaxBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.ScopedAcks = true })
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		w.Call("s", "x")
		w.Call("s", "x")
		size := len("s") + len(w.Pull(1)["x"]) + len("x")
		pull := func(bytes int) string {
			return <-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", fmt.Sprintf(`{"batch":1,"max_bytes":%d}`, bytes))
		}
		if got := pull(size - 1); !strings.Contains(got, "Exceeds MaxBytes") {
			t.Fatalf("a pull for less than the message gets %q", got)
		}
		if got := pull(size); !strings.HasSuffix(got, "x") {
			t.Errorf("a pull for the size of the message gets %q", got)
		}
	})
}
