package journal

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/short"
)

// A failed sync is final: the next one would succeed without having written the data.
func TestAFailedSyncEndsTheJournal(t *testing.T) {
	m := disk.NewMem()
	j, _ := open(t, small(m, "/journal"))
	a, b := join(t, j, 1, 0), join(t, j, 2, 0)
	a.propose(t, 100)
	broken := errors.New("broken disk")
	m.Script(func(op disk.Op, _ string) error {
		if op == disk.OpSync {
			return broken
		}
		return nil
	})
	index, err := a.Propose(Control, []byte("lost"))
	must(t, err)
	if err := a.wait(index); !errors.Is(err, broken) {
		t.Fatalf("waited: %v", err)
	}
	if err := b.wait(1); !errors.Is(err, broken) {
		t.Fatalf("the other group was told %v", err)
	}
	m.Script(nil)
	if _, err := b.Propose(Control, nil); !errors.Is(err, broken) {
		t.Fatalf("proposed: %v", err)
	}
	if err := j.Close(); !errors.Is(err, broken) {
		t.Fatalf("closed: %v", err)
	}
	for seed := range uint64(20) {
		j, _ = open(t, small(m.Restart(seed), "/journal"))
		s := join(t, j, 1, 0)
		if n := len(s.bodies); n != 1 && n != 2 {
			t.Fatalf("%d entries", n)
		}
		must(t, j.Close())
	}
}

// Entries that a crash may lose do not wait for a sync. They are synced together with later ones.
func TestPassingEntriesAreNotSynced(t *testing.T) {
	for _, after := range []int{0, 1} {
		found := map[int]int{} // number of entries after a crash
		for seed := range uint64(20) {
			synctest.Test(t, func(t *testing.T) {
				m := disk.NewMem()
				j, _ := open(t, small(m, "/journal"))
				a := join(t, j, 1, 0)
				a.propose(t, 100)
				m.Script(func(op disk.Op, _ string) error {
					if op == disk.OpSync {
						return errors.New("a sync")
					}
					return nil
				})
				index, err := a.Propose(Passing, body(1, 2, 100))
				must(t, err)
				must(t, a.wait(index))
				m.Script(nil)
				for range after {
					a.propose(t, 100)
				}
				m = m.Restart(seed)
				_ = j.Close() // it has crashed

				j, _ = open(t, small(m, "/journal"))
				a = join(t, j, 1, 0)
				a.check(t, uint64(len(a.bodies)))
				found[len(a.bodies)]++
				must(t, j.Close())
			})
		}
		if after == 0 && (found[1] == 0 || found[1]+found[2] != 20) || after == 1 && found[3] != 20 {
			t.Errorf("entries after a crash, with %d that were synced after the second: %v", after, found)
		}
	}
}

// fill writes entries of 5,000 bytes until there is no space, and returns the last index.
func (s *stream) fill(t testing.TB) (last uint64) {
	t.Helper()
	for last < 1000 {
		index, err := s.Propose(Publish, make([]byte, 5000))
		if errors.Is(err, ErrFull) {
			return last
		}
		must(t, err)
		must(t, s.wait(index))
		last = index
	}
	t.Fatal("never full")
	return 0
}

func TestAFullDiskStillTakesWhatMakesSpace(t *testing.T) {
	t.Run("reserved", func(t *testing.T) { testAFullDisk(t, nil) })
	t.Run("zeros", func(t *testing.T) {
		testAFullDisk(t, func(op disk.Op, _ string) error {
			if op == disk.OpReserve {
				return errors.ErrUnsupported
			}
			return nil
		})
	})
}

func testAFullDisk(t *testing.T, script func(disk.Op, string) error) {
	synctest.Test(t, func(t *testing.T) {
		m := disk.NewMem()
		m.Script(script)
		o := small(m, "/journal")
		j, _ := open(t, o)
		a := join(t, j, 1, 0)
		m.SetSpace(200 << 10)
		a.fill(t)
		for range 3 {
			index, err := a.Propose(Control, []byte("delete"))
			must(t, err)
			must(t, a.wait(index))
		}
		// The result is the same after a restart with a full disk.
		must(t, j.Close())
		j, _ = open(t, o)
		a = join(t, j, 1, 0)
		last, err := a.Propose(Control, []byte("delete"))
		must(t, err)
		must(t, a.wait(last))
		if _, err = a.Propose(Publish, make([]byte, 5000)); !errors.Is(err, ErrFull) {
			t.Fatalf("published to a full disk: %v", err)
		}
		a.Release(last) // as after a checkpoint
		for err != nil {
			time.Sleep(time.Second)
			_, err = a.Propose(Publish, make([]byte, 5000))
		}
		must(t, j.Close())
	})
}

func TestTheJournalHasALimit(t *testing.T) {
	o := small(disk.NewMem(), "/journal")
	var pinned atomic.Uint64
	o.Pinned = func(id ID, last uint64) { pinned.Store(last) }
	j, _ := open(t, o)
	a := join(t, j, 1, 0)
	size := 5000 * int(a.fill(t))
	if size < int(o.Total)/4 || size > int(o.Total)*9/10 {
		t.Errorf("full with %d bytes of %d", size, o.Total)
	}
	if pinned.Load() == 0 {
		t.Error("nobody was asked for a checkpoint")
	}
	last, err := a.Propose(Control, nil)
	must(t, err)
	must(t, a.wait(last))
	a.Release(last)
	for range 500 { // files are reused
		a.propose(t, 5000)
		a.Release(a.next - 1)
	}
}

// An idle stream must not block the journal, and must not have to be opened for that.
func TestTheRestOfAnIdleStreamIsWrittenAgain(t *testing.T) {
	m := disk.NewMem()
	o := small(m, "/journal")
	o.Pinned = func(id ID, last uint64) {
		if id != 1 {
			t.Errorf("group %d is asked for a checkpoint", id)
		}
	}
	j, _ := open(t, o)
	busy, idle := join(t, j, 1, 0), join(t, j, 2, 0)
	for range 5 {
		idle.propose(t, 300)
	}
	idle.Release(2)
	for range 1000 {
		busy.Release(busy.propose(t, 3000) - 1)
	}
	must(t, j.Close())
	list, err := m.List("/journal")
	must(t, err)
	if len(list) > 8 {
		t.Errorf("%d files: the idle stream holds them", len(list))
	}
	j, report := open(t, o)
	if len(report.Damage) > 0 {
		t.Fatal(report.Damage)
	}
	join(t, j, 2, 2).check(t, 5)
	must(t, j.Close())
}

func TestARelaxedGroupIsSyncedAfterTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := disk.NewMem()
		var syncs atomic.Int32
		m.Script(func(op disk.Op, _ string) error {
			if op == disk.OpSync {
				syncs.Add(1)
			}
			return nil
		})
		j, _ := open(t, small(m, "/journal"))
		s, err := tryJoin(j, 1, 0, true)
		must(t, err)
		before := syncs.Load()
		for range 10 {
			s.propose(t, 100)
		}
		if n := syncs.Load() - before; n != 0 {
			t.Fatalf("%d syncs for a group that does not wait for them", n)
		}
		time.Sleep(time.Minute + time.Second)
		synctest.Wait()
		if syncs.Load() == before {
			t.Fatal("not synced after the interval")
		}
		after := m.Restart(1) // this also stops the journal
		j2, _ := open(t, small(after, "/journal"))
		join(t, j2, 1, 0).check(t, 10)
		must(t, j2.Close())
		j.Close()
	})
}

// contains searches all files for bytes, regardless of the journal's structure.
func contains(t *testing.T, m *disk.Mem, secret []byte) bool {
	list, err := m.List("/journal")
	must(t, err)
	for _, e := range list {
		f, err := m.Open("/journal/" + e.Name)
		must(t, err)
		b, err := io.ReadAll(io.NewSectionReader(f, 0, e.Size))
		must(t, err)
		must(t, f.Close())
		if bytes.Contains(b, secret) {
			return true
		}
	}
	return false
}

func TestAnErasedMessageIsNowhere(t *testing.T) {
	secret := []byte("the secret of the message")
	applied, others := uint64(0), uint64(0)
	work := func(m *disk.Mem, o Options) error {
		j, _, err := Open(o)
		if err != nil {
			return err
		}
		defer j.Close()
		a, err := tryJoin(j, 1, applied, false)
		if err != nil {
			return err
		}
		b, err := tryJoin(j, 2, others, false)
		if err != nil {
			return err
		}
		text := append(make([]byte, 6000, 7000), secret...) // in two parts
		if len(a.bodies) == 0 {
			for _, body := range [][]byte{text, []byte("after")} {
				index, err := a.Propose(Publish, body)
				if err == nil {
					err = a.wait(index)
				}
				if err != nil {
					return err
				}
			}
		}
		for range 3 {
			others = b.next - 1
			b.Release(others)
			if _, err := b.Propose(Publish, make([]byte, 30000)); err != nil {
				return err
			}
		}
		applied = 1
		a.Release(applied)
		return j.Erase(1, 2, func(body []byte) bool { return bytes.Contains(body, secret) })
	}
	whole := disk.NewMem()
	o := small(whole, "/journal")
	o.Tasks = newTasks(t)
	must(t, work(whole, o))
	if contains(t, whole, secret) {
		t.Fatal("the secret is still there")
	}
	for at := 1; at <= whole.Changes(); at++ {
		m := disk.NewMem()
		m.CrashAt(at)
		o.FS, applied, others = m, 0, 0
		done := work(m, o) == nil
		m = m.Restart(uint64(at))
		if done && contains(t, m, secret) {
			t.Fatalf("crash at change %d brings the secret back", at)
		}
		o.FS = m
		j, report, err := Open(o)
		must(t, err)
		if len(report.Damage) > 0 {
			t.Fatalf("crash at change %d: %v", at, report.Damage)
		}
		must(t, j.Close())
		if err := work(m, o); err != nil {
			t.Fatalf("after a crash at change %d: %v", at, err)
		}
		if contains(t, m, secret) {
			t.Fatalf("after a crash at change %d, erasing leaves the secret", at)
		}
	}
}

// TestErasingFindsWhatACrashLeft: a client has repeated a message that was only partly written.
func TestErasingFindsWhatACrashLeft(t *testing.T) {
	secret := bytes.Repeat([]byte("the secret of the message "), 1000)
	for at := 1; at < 100; at++ {
		m := disk.NewMem()
		o := small(m, "/journal")
		o.Tasks = newTasks(t)
		m.CrashAt(at)
		if j, _, err := Open(o); err == nil {
			if a, err := tryJoin(j, 1, 0, false); err == nil {
				_, _ = a.Propose(Publish, secret) // the disk may have failed
			}
			_ = j.Close()
		}
		m = m.Restart(uint64(at))
		o.FS = m
		j, _, err := Open(o)
		must(t, err)
		a, err := tryJoin(j, 1, 0, false)
		must(t, err)
		index, err := a.Propose(Publish, secret)
		must(t, err)
		must(t, a.wait(index))
		a.Release(index)
		must(t, j.Erase(1, index, func(body []byte) bool { return bytes.Contains(body, secret) }))
		if contains(t, m, secret[:100]) {
			t.Fatalf("after a crash at change %d, erasing leaves the secret", at)
		}
		must(t, j.Close())
	}
}

// TestErasingLooksIntoReusedFiles: entries that were released long ago remain in reused files until they are
// overwritten.
func TestErasingLooksIntoReusedFiles(t *testing.T) {
	secret := []byte("the secret of the message")
	has := func(body []byte) bool { return bytes.Contains(body, secret) }
	for n := range 200 {
		m := disk.NewMem()
		o := small(m, "/journal")
		o.Tasks = newTasks(t)
		j, _, err := Open(o)
		must(t, err)
		a, err := tryJoin(j, 1, 0, false)
		must(t, err)
		write := func(body []byte) {
			t.Helper()
			index, err := a.Propose(Publish, body)
			must(t, err)
			must(t, a.wait(index))
			a.Release(index)
		}
		before, after := n%20, n/20*5
		for range before {
			write(make([]byte, 3500))
		}
		write(bytes.Repeat(secret, 400)) // in three parts, possibly in two files
		for range after {
			write(make([]byte, 3500))
		}
		must(t, j.Erase(1, a.next, has))
		if contains(t, m, secret) {
			t.Errorf("the secret, after %d entries and before %d, is still there", before, after)
		}
		must(t, j.Close())
	}
}

func TestOptionsThatCannotWork(t *testing.T) {
	o := small(disk.NewMem(), "/journal")
	o.FileSize = 1000
	if _, _, err := Open(o); err == nil || !strings.Contains(err.Error(), "1000") {
		t.Errorf("opened: %v", err)
	}
}

// A checkpoint also frees space if the journal was idle before.
func TestSpaceReleasedWhileIdleIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, _ := open(t, small(disk.NewMem(), "/journal"))
		a := join(t, j, 1, 0)
		last := a.fill(t)
		time.Sleep(time.Minute)
		a.Release(last)
		for range 10 {
			_, err := a.Propose(Publish, make([]byte, 5000))
			if err == nil {
				must(t, j.Close())
				return
			}
			time.Sleep(time.Second)
		}
		t.Error("still full after a checkpoint")
		must(t, j.Close())
	})
}

// After a busy period, the journal has short files. The disk may be full when they are used next.
func TestShortFilesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := disk.NewMem()
		o := small(m, "/journal")
		j, _ := open(t, o)
		a := join(t, j, 1, 0)
		for range 70 {
			a.propose(t, 4000)
		}
		a.Release(70)
		for range 5 {
			a.Release(a.propose(t, 4000))
		}
		m.SetSpace(1 << 30)
		free, err := m.Free("/journal")
		must(t, err)
		m.SetSpace(1<<30 - free) // another program has used the rest
		n := uint64(75)
		for range 200 {
			index, err := a.Propose(Publish, body(1, n+1, 4000))
			if err != nil {
				time.Sleep(time.Second)
				continue
			}
			must(t, a.wait(index))
			n = index
			a.Release(n)
		}
		must(t, j.Close())
		j, report := open(t, o)
		if len(report.Damage) > 0 || n < 80 {
			t.Errorf("%d entries, report %+v", n, report)
		}
		must(t, j.Close())
	})
}

// The process cannot open another file for the folder, or the disk is full.
func TestAFileWhoseFolderCannotBeSynced(t *testing.T) {
	m := disk.NewMem()
	j, _ := open(t, small(m, "/journal"))
	a := join(t, j, 1, 0)
	failed := 0
	m.Script(func(op disk.Op, _ string) error {
		if op == disk.OpSyncDir && failed < 1 {
			failed++
			return syscall.ENOSPC
		}
		return nil
	})
	for n := 0; n < 60; {
		index, err := a.Propose(Publish, make([]byte, 3000))
		if errors.Is(err, ErrFull) {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		must(t, err)
		must(t, a.wait(index))
		n++
	}
	if failed == 0 {
		t.Fatal("no file was made")
	}
	must(t, j.Close())
}

// unsynced runs a journal for which the syncs first to first+times-1 report a full disk.
func unsynced(t *testing.T, forget bool, first, times int) {
	t.Helper()
	m := disk.NewMem()
	if forget {
		m.Forget()
	}
	o := small(m, "/journal")
	var stalls []error
	o.Stalled = func(full error) { stalls = append(stalls, full) }
	j, _ := open(t, o)
	syncs := 0
	m.Script(func(op disk.Op, name string) error {
		if op == disk.OpSync {
			if syncs++; syncs >= first && syncs < first+times {
				return syscall.ENOSPC
			}
		}
		return nil
	})
	a, b := join(t, j, 1, 0), join(t, j, 2, 0)
	for n := range 30 {
		size := 100 + n*400
		if n%7 == 3 {
			size = 9000 // in parts
		}
		// This is acknowledged without a sync, between others that need one.
		index, err := b.Propose(Passing, body(2, uint64(n+1), 200))
		must(t, retry(err, func() error { index, err = b.Propose(Passing, body(2, uint64(n+1), 200)); return err }))
		must(t, b.wait(index))
		index, err = a.Propose(Control, body(1, uint64(n+1), size))
		must(t, retry(err, func() error { index, err = a.Propose(Control, body(1, uint64(n+1), size)); return err }))
		must(t, a.wait(index))
		if n == 20 {
			a.Release(10)
		}
	}
	if syncs >= first && (len(stalls) == 0 || stalls[0] == nil || stalls[len(stalls)-1] != nil) {
		t.Errorf("the owner was told %v", stalls)
	}
	read := uint64(0) // index of the first record on disk
	must(t, j.Replay(2, func(at Position, _ Kind, got []byte) error {
		if read++; at.Index != read || !bytes.Equal(got, body(2, read, 200)) {
			t.Errorf("entry %d is %d, with %d bytes", read, at.Index, len(got))
		}
		return nil
	}))
	if read != 30 {
		t.Errorf("%d entries can be read", read)
	}
	after := m.Restart(uint64(first))
	_ = j.Close() // it has crashed
	j, report := open(t, small(after, "/journal"))
	if len(report.Damage) > 0 {
		t.Fatalf("sync %d without space, then a crash: %v", first, report.Damage)
	}
	a, b = join(t, j, 1, 10), join(t, j, 2, 0)
	a.check(t, 30)
	if n := uint64(len(b.bodies)); n < 29 { // the last one before a synced entry
		t.Errorf("%d entries of the other group", n)
	} else {
		b.check(t, n)
	}
	must(t, j.Close())
}

// retry repeats an operation while the journal is full.
func retry(err error, do func() error) error {
	for errors.Is(err, ErrFull) {
		time.Sleep(100 * time.Millisecond)
		err = do()
	}
	return err
}

// On NFS, thin volumes and btrfs, a full disk is only noticed by the sync. The journal waits for space and continues,
// and a later power failure does not lose any acknowledged entry.
func TestAFullDiskThatShowsAtTheSync(t *testing.T) {
	for _, forget := range []bool{false, true} {
		for first := 1; first < 50; first += short.Stride() {
			synctest.Test(t, func(t *testing.T) { unsynced(t, forget, first, 1+first%4) })
		}
	}
}

// More unsynced data is written than is kept in memory. If the file can still be read, the data is written again from
// there. Otherwise, the journal fails without having confirmed anything.
func TestMuchIsUnsyncedWhenTheDiskIsFull(t *testing.T) {
	for _, forget := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := disk.NewMem()
			if forget {
				m.Forget()
			}
			j, _ := open(t, small(m, "/journal"))
			relaxed, err := tryJoin(j, 1, 0, true)
			must(t, err)
			strict := join(t, j, 2, 0)
			for range 9 {
				relaxed.propose(t, 3000)
			}
			relaxed.Release(2)
			full := true
			m.Script(func(op disk.Op, name string) error {
				if op == disk.OpSync && full {
					full = false
					return syscall.EDQUOT
				}
				return nil
			})
			index, err := strict.Propose(Control, body(2, 1, 100))
			must(t, err)
			if err := strict.wait(index); forget {
				if err == nil || !strings.Contains(err.Error(), "cannot be read") {
					t.Errorf("committed, with entries lost before it: %v", err)
				}
				_ = j.Close() // it has failed
				return
			} else if err != nil {
				t.Fatal(err)
			}
			after := m.Restart(1)
			_ = j.Close() // it has crashed
			j, report := open(t, small(after, "/journal"))
			if len(report.Damage) > 0 {
				t.Error(report.Damage)
			}
			join(t, j, 1, 2).check(t, 9)
			join(t, j, 2, 0).check(t, 1)
			must(t, j.Close())
		})
	}
}

func TestErasingOnAFullDisk(t *testing.T) {
	secret := []byte("the secret of the message")
	for first := range 25 {
		synctest.Test(t, func(t *testing.T) {
			m := disk.NewMem()
			j, _ := open(t, small(m, "/journal"))
			a := join(t, j, 1, 0)
			n := 0
			m.Script(func(op disk.Op, _ string) error {
				if op == disk.OpSync || op == disk.OpWrite {
					if n++; n > first && n < first+3 {
						return syscall.ENOSPC
					}
				}
				return nil
			})
			for _, text := range [][]byte{secret, []byte("after"), append(make([]byte, 6000), secret...)} {
				index, err := a.Propose(Passing, text)
				must(t, retry(err, func() error { index, err = a.Propose(Passing, text); return err }))
				must(t, a.wait(index))
				a.Release(index)
			}
			must(t, j.Erase(1, a.next, func(body []byte) bool { return bytes.Contains(body, secret) }))
			if contains(t, m, secret) {
				t.Errorf("full from write %d on: the secret is still there", first)
			}
			must(t, j.Close())
		})
	}
}
