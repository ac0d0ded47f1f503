package partition_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestManyStreamsAfterACrash: streams are opened in parallel, and each has its own messages and consumers.
func TestManyStreamsAfterACrash(t *testing.T) {
	const streams = 30
	w := streamtest.Start(t, disk.NewMem())
	for i := range streams {
		name := fmt.Sprint("S", i)
		w.API("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["s.%d"],"max_age":3600000000000}`, name, i), nil)
		w.API("CONSUMER.CREATE."+name+".c", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"c","ack_policy":"explicit"}}`, name), nil)
		for j := range i + 1 {
			w.Call(fmt.Sprint("s.", i), fmt.Sprint(i, " ", j))
		}
	}
	fs := w.FS.Restart(1)
	w.Stop()
	w = streamtest.Start(t, fs)
	defer w.Stop()
	for i := range streams {
		var info jsapi.StreamInfoResponse
		w.API(fmt.Sprint("STREAM.INFO.S", i), "", &info)
		if info.State.Msgs != uint64(i+1) || info.State.Consumers != 1 {
			t.Errorf("stream %d: %+v", i, info.State)
		}
		if got, want := w.Call(fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.S%d.c", i), ""), fmt.Sprint(i, " 0"); got != want {
			t.Errorf("the first message of stream %d is %q", i, got)
		}
	}
}

// segments counts open segments.
type segments struct {
	disk.FS
	open *atomic.Int64
}

type segment struct {
	disk.File
	of segments
}

func (s segments) count(name string, f disk.File, err error) (disk.File, error) {
	if err != nil || !strings.HasSuffix(name, ".seg") {
		return f, err
	}
	s.open.Add(1)
	return segment{f, s}, nil
}

func (s segments) Open(name string) (disk.File, error) {
	f, err := s.FS.Open(name)
	return s.count(name, f, err)
}

func (s segments) Create(name string) (disk.File, error) {
	f, err := s.FS.Create(name)
	return s.count(name, f, err)
}

func (s segment) Close() error {
	s.of.open.Add(-1)
	return s.File.Close()
}

// crashed returns a disk after a power failure. It contains streams with msgs messages each.
func crashed(t *testing.T, streams, msgs int, compression string) *disk.Mem {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	for i := range streams {
		w.API(fmt.Sprint("STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["s.%d"],"compression":%q}`, i, i, compression), nil)
		for range msgs {
			w.Call(fmt.Sprint("s.", i), strings.Repeat("x", 30<<10))
		}
	}
	return w.FS.Restart(1)
}

// TestManyStreamsWithFewFiles: after a crash, more streams than may have open files must replay a lot of commands. They
// store the result and close their files at once.
func TestManyStreamsWithFewFiles(t *testing.T) {
	const streams, files, msgs = 10, 3, 10
	mem := crashed(t, streams, msgs, "none")
	var open atomic.Int64
	w := streamtest.Start(t, mem, func(o *jetstream.Options) { o.FS, o.Files = segments{mem, &open}, files })
	defer w.Stop()
	testkit.Eventually(t, "few files are open", func() bool { return open.Load() <= files })
	for i := range streams {
		var info jsapi.StreamInfoResponse
		if w.API(fmt.Sprint("STREAM.INFO.S", i), "", &info); info.State.Msgs != msgs {
			t.Errorf("stream %d: %+v", i, info.State)
		}
	}
}

// TestReleaseFilesWhileCompressing: the checkpoint that closes a stream at the start also compresses a segment. The new
// segment replaces the old one exactly once.
func TestReleaseFilesWhileCompressing(t *testing.T) {
	const streams, msgs = 4, 10
	mem := crashed(t, streams, msgs, "s2")
	w := streamtest.Start(t, mem, func(o *jetstream.Options) { o.Files = 1 })
	defer w.Stop()
	for i := range streams {
		for seq := range msgs {
			w.API(fmt.Sprint("STREAM.MSG.GET.S", i), fmt.Sprintf(`{"seq":%d}`, seq+1), nil)
		}
	}
}

// TestReleaseFilesOnAFullDisk: the checkpoint that closes a stream at the start cannot be written. The stream continues, and
// tries again.
func TestReleaseFilesOnAFullDisk(t *testing.T) {
	const streams, msgs = 4, 10
	mem := crashed(t, streams, msgs, "none")
	var full atomic.Bool
	full.Store(true)
	mem.Script(func(op disk.Op, name string) error {
		if full.Load() && op == disk.OpCreate && strings.Contains(name, ".state") {
			return syscall.ENOSPC
		}
		return nil
	})
	w := streamtest.Start(t, mem, func(o *jetstream.Options) { o.Files = 1 })
	defer w.Stop()
	full.Store(false)
	for i := range streams {
		var info jsapi.StreamInfoResponse
		if w.API(fmt.Sprint("STREAM.INFO.S", i), "", &info); info.State.Msgs != msgs {
			t.Errorf("stream %d: %+v", i, info.State)
		}
	}
}
