package quota_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// realSizes sets the sizes that a real server uses.
func realSizes(o *jetstream.Options) { o.Journal, o.SegmentBytes = journal.Options{}, 0 }

func jsz(w *streamtest.Server) (j sysapi.Jsz) {
	w.Engine.Jsz(&sysapi.JszQuery{}, &j)
	return j
}

// TestASmallVolume: most of the space is available for messages, and a stream that only keeps its latest messages never
// finds the disk full.
func TestASmallVolume(t *testing.T) {
	for _, volume := range []int64{16 << 20, 48 << 20} {
		synctest.Test(t, func(t *testing.T) {
			fs := disk.NewMem()
			fs.SetSpace(volume)
			w := streamtest.Start(t, fs, realSizes)
			defer w.Stop()
			w.API("STREAM.CREATE.R", `{"name":"R","subjects":["r"],"max_bytes":1000000}`, nil)
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
			body, stored := strings.Repeat("x", 50_000), int64(0)
			for range 2 * volume / int64(len(body)) {
				if answer := w.Call("r", body); strings.Contains(answer, "error") {
					t.Fatalf("%d MB: %s", volume>>20, answer)
				}
			}
			for refused := 0; refused < 2; {
				if strings.Contains(w.Call("s", body), "error") {
					refused++
					synctest.Wait() // in the meantime, unused files are removed
				} else {
					stored, refused = stored+int64(len(body)), 0
				}
			}
			if stored < volume/2 {
				t.Errorf("a volume of %d bytes is full with %d bytes of messages", volume, stored)
			}
		})
	}
}

// leaveFree fills the disk with a file of another program, until only this many bytes are free.
func leaveFree(t *testing.T, fs *disk.Mem, bytes int64) {
	t.Helper()
	if f, err := fs.Open("other"); err == nil {
		_ = f.Close() // cannot fail in memory
		_ = fs.Remove("other")
	}
	free, _ := fs.Free("")
	f, err := fs.Create("other")
	if err == nil {
		err = errors.Join(f.Reserve(0, free-bytes), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestSourceOnAFullDisk: a stream in files sources one in memory. It stops before the disk is completely full, and
// continues once there is space.
func TestSourceOnAFullDisk(t *testing.T) {
	fs := disk.NewMem()
	fs.SetSpace(64 << 20)
	w := streamtest.Start(t, fs)
	defer w.Stop()
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"],"storage":"memory"}`, nil)
	w.API("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"O"}]}`, nil)
	leaveFree(t, fs, 7<<20)
	published := uint64(0)
	var err *jsapi.Error
	w.Until("an error", func() bool {
		w.Call("o", "x")
		published++
		err = w.StreamInfo("S").Sources[0].Error
		return err != nil
	})
	if got := w.StreamInfo("S").State.Msgs; got == published || err.ErrCode != jsapi.ErrStorageResourcesExceeded.ErrCode {
		t.Errorf("%d of %d messages are copied, and the error is %v", got, published, err)
	}
	leaveFree(t, fs, 20<<20)
	w.AwaitMessages("S", published)
}

// TestRefusingIsReported checks a full disk and a journal that has failed.
func TestRefusingIsReported(t *testing.T) {
	fs, log := disk.NewMem(), &testkit.Log{}
	fs.SetSpace(64 << 20)
	w := streamtest.Start(t, fs, streamtest.LogTo(log))
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	w.API("STREAM.CREATE.M", `{"name":"M","subjects":["m"],"storage":"memory"}`, nil)
	expect := func(want string) {
		t.Helper()
		all, mine, memory := w.Engine.Health("", "", ""), w.Engine.Health("A", "S", ""), w.Engine.Health("A", "M", "")
		if got := jsz(w).Refusing; (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("/jsz says %q, and not %q", got, want)
		}
		if memory != nil || (all == nil) != (want == "") || (mine == nil) != (want == "") || all != nil && !strings.Contains(all.Error, want) {
			t.Errorf("all %+v, the stream %+v, one in memory %+v; want %q", all, mine, memory, want)
		}
	}
	expect("")
	leave := func(bytes int64) { leaveFree(t, fs, bytes) }
	leave(7 << 20)
	expect("7.0 MB are free, and 8.0 MB are kept")
	leave(20 << 20)
	expect("")
	w.Stop()
	leave(14 << 20)
	w = streamtest.Start(t, fs, streamtest.LogTo(log))
	if log.Count("WRN", "nearly full", "MB are free", "enlarge the disk") != 1 {
		t.Errorf("a start on a nearly full disk: %q", log.Lines())
	}
	fs.Script(func(op disk.Op, _ string) error {
		if op == disk.OpSync {
			return errors.New("input/output error")
		}
		return nil
	})
	w.Call("s", "x")
	if fault := w.Engine.Health("", "", ""); fault == nil || !strings.Contains(fault.Error, "input/output error") {
		t.Errorf("the journal has failed, and health is %+v", fault)
	}
	w.Stop()
}

// TestAFileSystemWithoutDirectorySyncs: streams work, and the log describes the consequences.
func TestAFileSystemWithoutDirectorySyncs(t *testing.T) {
	fs, log := disk.NewMem(), &testkit.Log{}
	fs.Script(func(op disk.Op, _ string) error {
		switch op {
		case disk.OpSyncDir:
			return syscall.EINVAL
		case disk.OpLock:
			return syscall.ENOLCK
		}
		return nil
	})
	w := streamtest.Start(t, fs, streamtest.LogTo(log))
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	if answer := w.Call("s", "x"); strings.Contains(answer, "error") {
		t.Error(answer)
	}
	if log.Count("WRN", "cannot sync folders") != 1 || log.Count("WRN", "cannot lock folders") != 1 {
		t.Errorf("log: %q", log.Lines())
	}
}

// TestADirectoryThatVanishes: open files would accept messages that no later start could find.
func TestADirectoryThatVanishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, log := disk.NewMem(), &testkit.Log{}
		w := streamtest.Start(t, fs, streamtest.LogTo(log))
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		fs.Script(func(op disk.Op, name string) error {
			if op == disk.OpHeld {
				return syscall.ENOENT
			}
			return nil
		})
		time.Sleep(2 * time.Second)
		if answer := w.Call("s", "x"); !strings.Contains(answer, "insufficient storage") {
			t.Errorf("a message for a directory that is gone: %s", answer)
		}
		if fault := w.Engine.Health("", "", ""); fault == nil || !strings.Contains(fault.Error, "gone") {
			t.Errorf("health is %+v", fault)
		}
		fs.Script(nil)
		time.Sleep(2 * time.Second)
		if answer := w.Call("s", "x"); strings.Contains(answer, "error") {
			t.Error(answer)
		}
		if log.Count("ERR", "js is gone") != 1 || log.Count("js is back") != 1 {
			t.Errorf("log: %q", log.Lines())
		}
		w.Stop()
	})
}

// TestADirectoryOfAnotherUser: the error explains how to give the server access to the directory.
func TestADirectoryOfAnotherUser(t *testing.T) {
	for _, op := range []disk.Op{disk.OpCreate, disk.OpLock} {
		files := disk.NewMem()
		files.Script(func(o disk.Op, _ string) error {
			if o == op {
				return fs.ErrPermission
			}
			return nil
		})
		tasks := task.NewGroup("test")
		_, err := jetstream.Open(jetstream.Options{FS: files, Dir: "js", Tasks: tasks, Log: slog.New(slog.DiscardHandler)})
		tasks.Close()
		if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "set store_dir (-sd) to ") {
			t.Errorf("without the permission to %s: %v", op, err)
		}
	}
}
