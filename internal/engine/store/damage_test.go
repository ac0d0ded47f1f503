package store

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dunlin/internal/base/disk"
)

func content(seq uint64) []byte {
	sum := sha256.Sum256([]byte{byte(seq)})
	return sum[:]
}

// filled returns the closed folder of a store with 35 messages in four segments.
func filled(t *testing.T, compress bool) Options {
	t.Helper()
	opts := tiny
	opts.FS, opts.Compress, opts.SegmentBytes = disk.NewMem(), compress, 1<<20
	s, _, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 35 {
		if _, _, err := s.Append(int64(i), fmt.Appendf(nil, "orders.%d", i%5), nil, content(uint64(i+1))); err != nil {
			t.Fatal(err)
		}
	}
	for range 5 { // one for each segment to compress
		checkpointNow(t, s)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return opts
}

func checkpointNow(t *testing.T, s *Store) {
	t.Helper()
	c, err := s.Checkpoint(7)
	if err == nil {
		err = s.Finish(c, c.Write())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// readAll opens a store and reads every message.
func readAll(opts Options) error {
	s, _, err := Open(opts)
	if err != nil {
		return err
	}
	defer s.Close()
	for seq := s.First(); seq <= s.Last(); seq++ {
		m, ok, err := s.Load(seq)
		if !ok || err != nil {
			return fmt.Errorf("message %d: %v, %w", seq, ok, err)
		}
		if body := content(seq); !bytes.Equal(m.Body, body) {
			return fmt.Errorf("message %d is %q, want %q", seq, m.Body, body)
		}
	}
	return nil
}

// change calls f to change a file.
func change(t *testing.T, fs disk.FS, name string, f func(disk.File, int64) error) {
	t.Helper()
	file, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	size, err := file.Size()
	if err == nil {
		err = f(file, size)
	}
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDamageIsFound changes, truncates and removes every file, at many positions. Opening or reading must return an
// error that names the file.
func TestDamageIsFound(t *testing.T) {
	for _, compress := range []bool{false, true} {
		opts := filled(t, compress)
		opts.Goes = func(uint64) bool { return false }
		if err := readAll(opts); err != nil {
			t.Fatal(err)
		}
		list, err := opts.FS.List(opts.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list {
			name := filepath.Join(opts.Dir, e.Name)
			for at := int64(0); at < e.Size; at += 1 + e.Size/97 {
				flip := func(f disk.File, _ int64) error {
					b := make([]byte, 1)
					if _, err := f.ReadAt(b, at); err != nil {
						return err
					}
					_, err := f.WriteAt([]byte{b[0] ^ 0x10}, at)
					return err
				}
				change(t, opts.FS, name, flip)
				err := readAll(opts)
				var damage *DamageError
				same := compress && err == nil // it may still decompress to the same content
				if !same && (!errors.As(err, &damage) || damage.File != name) {
					t.Errorf("byte %d of %d in %s flipped: %v", at, e.Size, name, err)
				}
				change(t, opts.FS, name, flip)
			}
		}
		for _, e := range list {
			if !strings.HasSuffix(e.Name, ".state") {
				continue
			}
			name := filepath.Join(opts.Dir, e.Name)
			if err := opts.FS.Rename(name, name+".away"); err != nil {
				t.Fatal(err)
			}
			var damage *DamageError
			if err := readAll(opts); !errors.As(err, &damage) {
				t.Errorf("without %s: %v", name, err)
			}
			if err := opts.FS.Rename(name+".away", name); err != nil {
				t.Fatal(err)
			}
		}
		if err := readAll(opts); err != nil {
			t.Errorf("all is back: %v", err)
		}
		for _, e := range list {
			if !strings.HasSuffix(e.Name, ".seg") {
				continue
			}
			name := filepath.Join(opts.Dir, e.Name)
			change(t, opts.FS, name, func(f disk.File, size int64) error { return f.Truncate(size - 1) })
			var damage *DamageError
			if err := readAll(opts); !errors.As(err, &damage) || damage.File != name {
				t.Errorf("%s cut by a byte: %v", name, err)
			}
			if err := opts.FS.Remove(name); err != nil {
				t.Fatal(err)
			}
			if err := readAll(opts); !errors.As(err, &damage) || damage.File != name {
				t.Errorf("%s removed: %v", name, err)
			}
			break // the others are no longer checked
		}
	}
}

// TestErase searches every file of a stream for the content of a message.
func TestErase(t *testing.T) {
	for _, compress := range []bool{false, true} {
		opts := filled(t, compress)
		s, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		var secrets []uint64
		for i := range 12 {
			seq, _, err := s.Append(99, []byte("secret"), nil, fmt.Appendf(nil, "password %d", i))
			if err != nil {
				t.Fatal(err)
			}
			secrets = append(secrets, seq)
		}
		for range 3 {
			checkpointNow(t, s)
		}
		for _, seq := range secrets {
			if ok, err := s.Erase(seq); !ok || err != nil {
				t.Fatal(ok, err)
			}
		}
		for range 3 {
			checkpointNow(t, s)
		}
		list, err := opts.FS.List(opts.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list {
			change(t, opts.FS, filepath.Join(opts.Dir, e.Name), func(f disk.File, size int64) error {
				b := make([]byte, size)
				_, err := f.ReadAt(b, 0)
				if bytes.Contains(b, []byte("password")) {
					t.Errorf("compressed %v: %s still has an erased message", compress, e.Name)
				}
				return err
			})
		}
		s.Close()
		if err := readAll(opts); err == nil {
			t.Error("an erased message can be read")
		}
	}
}

// TestNoSpace: a checkpoint fails for lack of space, and is repeated.
func TestNoSpace(t *testing.T) {
	opts := filled(t, false)
	s, _, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Remove(3); err != nil {
		t.Fatal(err)
	}
	mem := opts.FS.(*disk.Mem)
	mem.SetSpace(0)
	c, err := s.Checkpoint(8)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Finish(c, c.Write()); !disk.IsFull(err) {
		t.Fatalf("a checkpoint on a full disk: %v", err)
	}
	mem.SetSpace(-1)
	checkpointNow(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s, _, err = Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if s.Has(3) || s.State().Msgs != 34 {
		t.Errorf("the removal got lost: %+v", s.State())
	}
}

// TestNoSpaceToRewrite: if the disk becomes full while a copy is written, its space is freed at once.
func TestNoSpaceToRewrite(t *testing.T) {
	opts := filled(t, false)
	s, _, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for seq := uint64(2); seq < 10; seq++ { // most of the first segment
		if _, err := s.Remove(seq); err != nil {
			t.Fatal(err)
		}
	}
	mem, writes := opts.FS.(*disk.Mem), 0
	mem.Script(func(op disk.Op, name string) error {
		if op == disk.OpWrite && strings.HasSuffix(name, ".seg") {
			writes++
			return syscall.ENOSPC
		}
		return nil
	})
	before, err := opts.FS.List(opts.Dir)
	if err != nil {
		t.Fatal(err)
	}
	checkpointNow(t, s)
	after, err := opts.FS.List(opts.Dir)
	if err != nil || writes == 0 || len(after) != len(before) {
		t.Errorf("after %d writes there are %v, before %v: %v", writes, after, before, err)
	}
}

// TestFilterReadsNoOthers finds one message in a thousand without reading any file, and without looking at every
// message for each one it finds.
func TestFilterReadsNoOthers(t *testing.T) {
	mem := disk.NewMem()
	s, _, err := Open(Options{FS: mem, Dir: "stream"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const msgs = 300_000
	for i := range msgs {
		if _, _, err := s.Append(1, fmt.Appendf(nil, "a.%d.b", i%1000), nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	reads := 0
	mem.Script(func(op disk.Op, _ string) error {
		if op == disk.OpRead {
			reads++
		}
		return nil
	})
	for _, filter := range []string{"a.7.b", "*.7.*"} {
		found := 0
		for m, ok := s.Next([]string{filter}, 0); ok; m, ok = s.Next([]string{filter}, m.Seq+1) {
			found++
		}
		if found != msgs/1000 || s.Pending([]string{filter}, msgs/2+1) != msgs/2000 {
			t.Errorf("%s matches %d, and %d from the middle on", filter, found, s.Pending([]string{filter}, msgs/2+1))
		}
	}
	if reads > 0 {
		t.Errorf("%d reads", reads)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(appendRecord(nil, 7, 99, []byte("a.b"), []byte("NATS/1.0\r\n\r\n"), []byte("body")))
	f.Add([]byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, size, err := parseRecord(b)
		if err != nil {
			return
		}
		again := appendRecord(nil, m.Seq, m.Time, m.Subject, m.Header, m.Body)
		if b[29]&flagErased == 0 && len(again) != size {
			t.Fatalf("a record of %d bytes is written with %d", size, len(again))
		}
	})
}

func FuzzState(f *testing.F) {
	s, _, _ := Open(Options{FS: disk.NewMem(), Dir: "stream"})
	for i := range 30 {
		s.Append(1, fmt.Appendf(nil, "a.%d", i%7), nil, nil)
	}
	s.Remove(5)
	f.Add(append([]byte{9}, s.save(nil, true)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newStore(Options{FS: disk.NewMem(), Dir: "stream", subjectsMax: 1 << 16})
		if err := s.restore(b, &Saved{}); err == nil {
			s.subjects.Restored()
		}
	})
}

func FuzzIndex(f *testing.F) {
	g := &segment{index: &index{}}
	g.add(1, 0, true, 3, 77)
	f.Add(g.appendIndex(nil), 1)
	f.Fuzz(func(t *testing.T, b []byte, n int) {
		n &= 1<<36 - 1
		x, err := parseIndex(b, n)
		if err == nil && len(x.entries) != n {
			t.Fatalf("%d entries, want %d", len(x.entries), n)
		}
	})
}

// TestASyncThatFailedWhileErasing: if syncing an erased message fails, data that was written during a checkpoint is
// lost too, and no later sync reports that.
func TestASyncThatFailedWhileErasing(t *testing.T) {
	mem := disk.NewMem()
	opts := Options{FS: mem, Dir: "stream", TailBytes: 1}
	s, _, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	add := func(seq uint64) {
		t.Helper()
		if _, _, err := s.Append(1, []byte("a"), nil, bytes.Repeat(content(seq), 100)); err != nil {
			t.Fatal(err)
		}
	}
	add(1)
	add(2)
	checkpointNow(t, s)
	if ok, err := s.Erase(1); !ok || err != nil {
		t.Fatal(ok, err)
	}
	c, err := s.Checkpoint(8)
	if err != nil {
		t.Fatal(err)
	}
	add(3)
	broken := errors.New("broken disk")
	mem.Script(func(op disk.Op, name string) error {
		if op == disk.OpSync && filepath.Ext(name) == ".seg" {
			return broken
		}
		return nil
	})
	if err := s.Finish(c, c.Write()); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	mem.Script(nil)
	if s.Err() != nil {
		return // the stream is opened again, from the log
	}
	checkpointNow(t, s)
	for seed := range uint64(20) {
		opts.FS = mem.Restart(seed)
		after, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		if m, ok, err := after.Load(3); !ok || err != nil || !bytes.Equal(m.Body, bytes.Repeat(content(3), 100)) {
			t.Fatalf("message 3, which the last checkpoint had: %v, %v", ok, err)
		}
		after.Close()
	}
}

// TestACheckpointThatWasNotWritten: the server stops before the checkpoint. The next one must also sync its data.
func TestACheckpointThatWasNotWritten(t *testing.T) {
	mem := disk.NewMem()
	opts := Options{FS: mem, Dir: "stream"}
	s, _, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for seq := range uint64(9) {
		if _, _, err := s.Append(1, []byte("a"), nil, content(seq+1)); err != nil {
			t.Fatal(err)
		}
	}
	c, err := s.Checkpoint(6)
	if err != nil {
		t.Fatal(err)
	}
	if stopping := errors.New("the server is shutting down"); s.Finish(c, stopping) != stopping {
		t.Fatal("no error")
	}
	checkpointNow(t, s)
	for seed := range uint64(20) {
		opts.FS = mem.Restart(seed)
		after, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		for seq := range uint64(9) {
			if m, ok, err := after.Load(seq + 1); !ok || err != nil || !bytes.Equal(m.Body, content(seq+1)) {
				t.Fatalf("message %d: %v, %v", seq+1, ok, err)
			}
		}
		after.Close()
	}
}

// TestAPowerFailureAfterAKill: the process is killed while it writes a checkpoint, and the next one opens the state in
// the system's cache. Then the power fails.
func TestAPowerFailureAfterAKill(t *testing.T) {
	for at := 1; ; at++ {
		opts := filled(t, false)
		mem := opts.FS.(*disk.Mem)
		s, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		for seq := uint64(1); seq < 25; seq++ {
			if _, err := s.Remove(seq); err != nil {
				t.Fatal(err)
			}
		}
		mem.CrashAt(mem.Changes() + at)
		c, err := s.Checkpoint(8)
		if err == nil {
			err = s.Finish(c, c.Write())
		}
		s.Close()
		if err == nil && c.copied == nil {
			break
		}
		killed := mem.Kill()
		opts.FS = killed
		if s, _, err = Open(opts); err != nil {
			t.Fatalf("killed at %d: %v", at, err)
		}
		s.Close()
		for seed := range uint64(30) {
			opts.FS = killed.Restart(seed)
			if err := readAll(opts); err != nil {
				t.Fatalf("killed at change %d: %v", at, err)
			}
		}
	}
}

// A disk that fails to read may recover, so the error does not advise restoring the file.
func TestAnUnreadableSegment(t *testing.T) {
	for _, compress := range []bool{false, true} {
		opts := filled(t, compress)
		m, ok := opts.FS.(*disk.Mem)
		if !ok {
			t.Fatalf("the files are in %T", opts.FS)
		}
		list, err := m.List(opts.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list {
			if name := filepath.Join(opts.Dir, e.Name); strings.HasSuffix(name, ".seg") {
				m.Spoil(name, 0, e.Size)
			}
		}
		if err := readAll(opts); err == nil || !strings.Contains(err.Error(), "cannot be read at byte") || !strings.Contains(err.Error(), ".seg") {
			t.Errorf("reading: %v", err)
		}
	}
}

// TestDamageWhileOpenIsRemembered: the owner learns of the damage, even if the error only went to a client.
func TestDamageWhileOpenIsRemembered(t *testing.T) {
	for name, harm := range map[string]func(fs disk.FS, name string) error{
		"deleted":   disk.Remove,
		"truncated": func(fs disk.FS, name string) error { return disk.Replace(fs, name, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			opts := filled(t, false)
			s, _, err := Open(opts)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			g := s.segments[0]
			if err := s.load(g); err != nil {
				t.Fatal(err)
			}
			g.file.Close() // as if other segments had been read since
			g.file = nil
			s.notOpen(g)
			if err := harm(opts.FS, s.path(g.number)); err != nil {
				t.Fatal(err)
			}
			if _, _, err := s.Load(s.First()); err == nil || s.Damaged() == nil {
				t.Errorf("reading: %v; damage: %v", err, s.Damaged())
			}
		})
	}
}

// TestAStateThatWasNotSynced: the checkpoint may only be in the cache, so the log must not be released because of it.
func TestAStateThatWasNotSynced(t *testing.T) {
	opts := filled(t, false)
	s, before, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	mem := opts.FS.(*disk.Mem)
	mem.Script(func(op disk.Op, name string) error {
		if op == disk.OpSync && strings.HasSuffix(name, ".state") {
			return syscall.EIO
		}
		return nil
	})
	c, err := s.Checkpoint(before.Applied + 1)
	if err != nil || s.Finish(c, c.Write()) == nil {
		t.Fatalf("the checkpoint has not failed as expected: %v", err)
	}
	s.Close()
	mem.Script(nil)
	s, after, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if after.Applied != before.Applied {
		t.Errorf("the state is after command %d, want %d", after.Applied, before.Applied)
	}
}
