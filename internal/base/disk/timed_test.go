package disk_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
)

// TestTimedAllowsForTheData: a sync of 20 MB may take two seconds before it counts as waiting, but only once.
func TestTimedAllowsForTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := disk.NewMem()
		fsys := disk.NewTimed(mem)
		f, err := fsys.Create("file")
		if err == nil {
			_, err = f.WriteAt(make([]byte, 20e6), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []time.Duration{time.Second, 3 * time.Second} {
			var got time.Duration
			mem.Script(func(disk.Op, string) error {
				time.Sleep(3 * time.Second)
				got = fsys.Waiting()
				return nil
			})
			if err := f.Sync(); err != nil || got != want || fsys.Waiting() != 0 {
				t.Errorf("waiting for %s, want %s; afterwards %s: %v", got, want, fsys.Waiting(), err)
			}
		}
	})
}

// BenchmarkTimed measures what the wrapper adds to a file operation.
func BenchmarkTimed(b *testing.B) {
	for name, fsys := range map[string]disk.FS{"plain": disk.NewMem(), "timed": disk.NewTimed(disk.NewMem())} {
		f, err := fsys.Create("file")
		if err != nil {
			b.Fatal(err)
		}
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = f.Size()
			}
		})
	}
}
