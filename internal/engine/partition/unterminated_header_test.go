package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// The stream adds a field to a schedule's header. If that became part of the last line, the target would be a subject
// with a space in it, which no client or server can parse.
func TestScheduleWithUnterminatedHeader(t *testing.T) {
	for _, end := range []string{"", "\r\n", "\n\r\n", "\r\n\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			w := streamtest.Start(t, disk.NewMem())
			defer w.Stop()
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"allow_direct":true,"allow_msg_schedules":true,"allow_rollup_hdrs":true}`, nil)
			w.Client.Publish("s.k", "", []byte("NATS/1.0\r\nNats-Schedule: @every 1s\r\nNats-Schedule-Target: s.t"+end), nil)
			time.Sleep(2 * time.Second)
			if got := w.Call("$JS.API.DIRECT.GET.S.s.t", ""); !strings.Contains(got, "Nats-Scheduler: s.k\r\n") {
				t.Errorf("with a header that ends in %q, the target has %q, expected the scheduled message", end, got)
			}
		})
	}
}
