//go:build !race

package store

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
)

// TestNoAllocationPerMessage applies messages to a stream that has reached its limit, so that each removes the oldest.
func TestNoAllocationPerMessage(t *testing.T) {
	m, _ := machine(t, Options{SegmentBytes: 1 << 20}, jsapi.StreamConfig{MaxMsgs: 20_000, MaxMsgSize: -1, Duplicates: time.Second})
	command := stream.Begin(nil, stream.KindAppend, 0)
	for i := range 100 {
		command = stream.AddMessage(command, fmt.Appendf(nil, "orders.%d", i), nil, make([]byte, 128))
	}
	i := int64(0)
	apply := func() {
		i++
		stream.SetTime(command, i*int64(time.Millisecond))
		if _, err := m.Apply(command); err != nil {
			t.Fatal(err)
		}
	}
	for range 1000 {
		apply()
	}
	if n := testing.AllocsPerRun(1000, apply); n > 0.5 {
		t.Errorf("100 messages take %v allocations", n)
	}
}

// TestMemoryOfSubjects fills a stream with a million subjects. nats-server 2.15.2 needs 300 bytes for each.
func TestMemoryOfSubjects(t *testing.T) {
	short.Skip(t, "it stores a million subjects")
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapInuse
	}
	before := heap()
	s, _, err := Open(Options{FS: disk.OS, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const subjects = 1_000_000
	name := []byte(nil)
	for i := range subjects {
		name = fmt.Appendf(name[:0], "orders.%d.created", i)
		if _, _, err := s.Append(1, name, nil, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	each := (heap() - before) / subjects
	t.Logf("%d bytes a subject", each)
	if each > 130 {
		t.Errorf("a subject takes %d bytes", each)
	}
}
