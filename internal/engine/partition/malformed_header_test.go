package partition_test

import (
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

var oddHeaders = []string{
	"x", "\n", "\r\n", "NATS/1.0", "NATS/1.0\r\n", "NATS/1.0\r\nA: b", "NATS/1.0\r\nA: b\r\n", "A: b\r\n\r\n",
	"NATS/1.0 100 Idle Heartbeat", "NATS/1.0 404\nA: b\n\n", "NATS/1.0\r\n\r\nA: b\r\n\r\n", "\r\nNats-Request-Info:",
	"NATS/1.0\r\nA: b\nNats-Expected-Stream: S\r\n\r\n",
	"NATS/1.0\r\nNats-Incr: 1\r\nNats-Counter-Sources: null\r\n\r\n",
	"NATS/1.0\r\nNats-Incr: 1\r\nNats-Counter-Sources: {\"A\":null}\r\n\r\n",
	"Nats-TTL: 1\nNats-Rollup: sub\nNats-Msg-Id:\x00",
	"\nNats-Expected-Last-Subject-Sequence: 0\nNats-Expected-Last-Subject-Sequence-Subject: s..>.*",
	"\nNats-Batch-Id: b\nNats-Batch-Sequence: 1\nNats-Batch-Commit: 1",
	"\nNats-Batch-Id: b\nNats-Batch-Sequence: 1\nNats-Batch-Commit: eob",
	"Nats-Schedule: @every 1s\nNats-Schedule-Target: s.t\nNats-Schedule-Source: s.u\nNats-Schedule-TTL: 1",
	"NATS/1.0\r\nNats-Schedule: * * * * * *\r\nNats-Schedule-Time-Zone: UTC\r\nNats-Schedule-Target: s.t",
	"\nNats-Scheduler: s.t\nNats-Schedule-Next: purge",
}

// FuzzStoredHeader sends a message with any header through everything that reads or extends the headers of stored
// messages. Nothing crashes or stalls, and the fields that the server adds can be read.
func FuzzStoredHeader(f *testing.F) {
	for _, header := range oddHeaders {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, header []byte) {
		if len(header) > 4096 {
			t.Skip("streams refuse very long headers")
		}
		synctest.Test(t, func(t *testing.T) {
			w := streamtest.Start(t, disk.NewMem())
			defer w.Stop()
			w.CountWith(header)
			w.StoreWith(header)
		})
	})
}
