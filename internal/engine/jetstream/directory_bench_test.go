package jetstream_test

import (
	"fmt"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/streamtest"
)

// BenchmarkCreateStream creates and deletes a stream with a limit, beside others. They are in memory, so that the disk
// does not hide the cost of the checks.
func BenchmarkCreateStream(b *testing.B) {
	for _, others := range []int{0, 10_000} {
		b.Run(fmt.Sprint(others), func(b *testing.B) {
			s := streamtest.Start(b, disk.NewMem(), func(o *jetstream.Options) {
				o.Journal, o.Limits.MaxMemory = journal.Options{}, 1<<40
			})
			defer s.Stop()
			create := func(n int) {
				s.API(fmt.Sprint("STREAM.CREATE.S", n), fmt.Sprintf(`{"name":"S%d","subjects":["orders.%[1]d.>"],"storage":"memory","max_bytes":1000}`, n), nil)
			}
			for n := range others {
				create(n)
			}
			for b.Loop() {
				create(others)
				s.API(fmt.Sprint("STREAM.DELETE.S", others), "", nil)
			}
		})
	}
}
