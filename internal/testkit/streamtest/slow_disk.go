package streamtest

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
)

// slowDisk delays the syncs of the journal. Other files are synced under locks, which would stop the simulated clock.
type slowDisk struct {
	disk.FS
	delay *atomic.Int64
}

// SlowDisk returns a disk on which a sync of the journal takes as many nanoseconds as delay says.
func SlowDisk(fs disk.FS, delay *atomic.Int64) disk.FS { return slowDisk{fs, delay} }

func (d slowDisk) Open(name string) (disk.File, error)   { return d.wrap(name, d.FS.Open) }
func (d slowDisk) Create(name string) (disk.File, error) { return d.wrap(name, d.FS.Create) }

func (d slowDisk) wrap(name string, open func(string) (disk.File, error)) (disk.File, error) {
	f, err := open(name)
	if err != nil || !strings.Contains(name, "journal") {
		return f, err
	}
	return slowFile{f, d.delay}, nil
}

type slowFile struct {
	disk.File
	delay *atomic.Int64
}

func (f slowFile) Sync() error {
	for began := time.Now(); time.Since(began) < time.Duration(f.delay.Load()); {
		task.Sleep(context.Background(), min(50*time.Millisecond, time.Duration(f.delay.Load())))
	}
	return f.File.Sync()
}

// DelaySyncs makes each sync of the server's journal take that long, including one that has begun.
func (s *Server) DelaySyncs(d time.Duration) { s.syncDelay.Store(int64(d)) }
