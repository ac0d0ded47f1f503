package journal

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/testkit/short"
)

// world is a disk with streams whose owners remember what has been confirmed.
type world struct {
	disk     *disk.Mem
	random   *rand.Rand
	promised [4]uint64 // by stream: the last committed index,
	proposed [4]uint64 // the last proposed one,
	applied  [4]uint64 // and the last one in a checkpoint
	pinned   [4]atomic.Bool
}

// run opens the journal, checks its content, and works until it has done enough or the disk fails.
func (w *world) run(t *testing.T, steps int) error {
	root := task.NewGroup("test")
	defer root.Close()
	o := small(w.disk, "/journal")
	o.Tasks = root
	o.Pinned = func(id ID, _ uint64) { w.pinned[id-1].Store(true) }
	j, report, err := Open(o)
	if err != nil {
		return err
	}
	defer j.Close()
	if len(report.Damage) > 0 {
		t.Fatalf("reported as damage: %v", report.Damage)
	}
	var streams [4]*stream
	for i := range streams {
		if streams[i], err = tryJoin(j, ID(i+1), w.applied[i], i == 3); err != nil {
			return err
		}
		s := streams[i]
		last := s.first + uint64(len(s.bodies)) - 1
		if last < w.promised[i] && i != 3 || last > w.proposed[i] {
			t.Fatalf("stream %d: the journal ends at %d; %d was committed, %d proposed", i, last, w.promised[i], w.proposed[i])
		}
		s.check(t, last)
		w.promised[i], w.proposed[i] = last, last
	}
	for range steps {
		if err := w.step(streams[:]); err != nil {
			return err
		}
	}
	return j.Close()
}

func (w *world) step(streams []*stream) error {
	i := w.random.IntN(len(streams))
	if w.random.IntN(4) > 0 {
		i = 0 // the others contain old files
	}
	s := streams[i]
	for range 1 + w.random.IntN(3) {
		w.proposed[i]++
		size := 1 + w.random.IntN(3000)
		if w.random.IntN(8) == 0 {
			size *= 10
		}
		if _, err := s.Propose(Publish, body(s.id, w.proposed[i], size)); err != nil {
			return err
		}
	}
	err := s.wait(w.proposed[i])
	s.mu.Lock()
	w.promised[i] = s.first + uint64(len(s.bodies)) - 1
	s.mu.Unlock()
	if i == 0 || w.random.IntN(10) == 0 {
		w.applied[i] = w.promised[i] - uint64(w.random.IntN(2))*min(3, w.promised[i]-w.applied[i])
		s.Release(w.applied[i])
	}
	for i, s := range streams {
		if w.pinned[i].Swap(false) {
			w.applied[i] = w.promised[i]
			s.Release(w.applied[i])
		}
	}
	return err
}

// There is a crash at every write, sync, rename and so on, and again after each restart.
func TestNothingCommittedIsLostInACrash(t *testing.T) {
	steps := 40
	whole := world{disk: disk.NewMem(), random: rand.New(rand.NewPCG(1, 0))}
	must(t, whole.run(t, steps))
	changes := whole.disk.Changes()
	for at := 1; at <= changes; at++ {
		w := world{disk: disk.NewMem(), random: rand.New(rand.NewPCG(1, 0))}
		for crash := range 2 {
			w.disk.CrashAt(max(1, at>>(2*crash)))
			if err := w.run(t, steps); err != nil && !errors.Is(err, disk.ErrCrashed) {
				t.Fatalf("crash %d at change %d: %v", crash, at, err)
			}
			w.disk = w.disk.Restart(uint64(at))
			if t.Failed() {
				return
			}
		}
		if err := w.run(t, 1); err != nil {
			t.Fatalf("after crashes at change %d: %v", at, err)
		}
	}
}

// Open copies the end of the journal, which contains the last committed entries. Power may fail during that.
func TestACrashWhileOpeningLosesNothing(t *testing.T) {
	before := disk.NewMem()
	j, _ := open(t, small(before, "/journal"))
	s := join(t, j, 1, 0)
	for range 3 {
		s.propose(t, 2000)
	}
	for seed := range short.Count(uint64(100)) {
		for change, opened := 1, false; !opened; change++ {
			w := world{disk: before.Restart(0), random: rand.New(rand.NewPCG(seed, 0))}
			w.promised[0], w.proposed[0] = 3, 3
			w.disk.CrashAt(change)
			opened = w.run(t, 0) == nil
			w.disk = w.disk.Restart(seed)
			must(t, w.run(t, 0))
		}
	}
}

// The process is killed, and its last writes are only in the system's cache. The next process has read them when the
// power fails.
func TestAPowerFailureAfterTheProcessWasKilled(t *testing.T) {
	steps := 40
	whole := world{disk: disk.NewMem(), random: rand.New(rand.NewPCG(1, 0))}
	must(t, whole.run(t, steps))
	for at := 1; at <= whole.disk.Changes(); at += short.Stride() {
		for opened := range 3 { // how long the second process lives
			w := world{disk: disk.NewMem(), random: rand.New(rand.NewPCG(1, 0))}
			w.disk.CrashAt(at)
			if err := w.run(t, steps); err != nil && !errors.Is(err, disk.ErrCrashed) {
				t.Fatalf("killed at change %d: %v", at, err)
			}
			w.disk = w.disk.Kill()
			w.disk.CrashAt(w.disk.Changes() + 1 + w.random.IntN(30)*opened)
			if err := w.run(t, 0); err != nil && !errors.Is(err, disk.ErrCrashed) {
				t.Fatalf("after a kill at change %d: %v", at, err)
			}
			w.disk = w.disk.Restart(uint64(at))
			if err := w.run(t, 1); err != nil {
				t.Fatalf("killed at change %d, and without power a little later: %v", at, err)
			}
			if t.Failed() {
				return
			}
		}
	}
}

// A crash in the middle of a large entry leaves an incomplete one.
func TestHalfAnEntryIsForgotten(t *testing.T) {
	for change, whole := 1, false; !whole; change++ {
		m := disk.NewMem()
		o := small(m, "/journal")
		j, _ := open(t, o)
		a := join(t, j, 1, 0)
		a.propose(t, 10)
		m.CrashAt(m.Changes() + change)
		index, err := a.Propose(Publish, body(1, 2, 30000))
		whole = err == nil && a.wait(index) == nil
		_ = j.Close() // it has crashed

		last := uint64(0)
		for range 3 { // later entries are found again, although the first half is in a file that is not read
			m = m.Restart(1)
			o.FS = m
			j, _ = open(t, o)
			a = join(t, j, 1, 1)
			if last > 0 {
				a.check(t, last)
			}
			a.propose(t, 10)
			last = a.propose(t, 10)
			must(t, j.Close())
		}
	}
}

// Incomplete entries also must not keep a file in use while their stream is idle.
func TestHalfAnEntryHoldsNoFile(t *testing.T) {
	m := disk.NewMem()
	o := small(m, "/journal")
	j, _ := open(t, o)
	a := join(t, j, 1, 0)
	m.CrashAt(m.Changes() + 14)
	_, err := a.Propose(Publish, body(1, 1, 30000))
	must(t, err)
	if a.wait(1) == nil {
		t.Fatal("no crash")
	}
	_ = j.Close() // it has crashed
	o.FS = m.Restart(1)
	j, _ = open(t, o)
	busy := join(t, j, 2, 0)
	for range 500 {
		busy.Release(busy.propose(t, 3000))
	}
	must(t, j.Close())
}

// The remaining entries of an idle stream are rewritten as a whole. If a crash leaves only the first of them, the old
// files are still needed for the rest.
func TestACrashWhileAStreamIsWrittenAgain(t *testing.T) {
	for change := 1; change < 100; change++ {
		m := disk.NewMem()
		o := small(m, "/journal")
		j, _ := open(t, o)
		busy, idle := join(t, j, 1, 0), join(t, j, 2, 0)
		for range 8 {
			idle.propose(t, 400)
			for range 3 {
				busy.Release(busy.propose(t, 3000))
			}
		}
		m.CrashAt(m.Changes() + change)
		for {
			index, err := busy.Propose(Publish, body(1, 0, 3000))
			if err != nil || busy.wait(index) != nil {
				break
			}
			busy.Release(index)
		}
		_ = j.Close() // it has crashed
		for seed := range uint64(2) {
			m = m.Restart(seed)
			o.FS = m
			j, _ = open(t, o)
			join(t, j, 2, 0).check(t, 8)
			j.Drop(1)
			busy = join(t, j, 3+ID(seed), 0)
			for range 10 {
				busy.Release(busy.propose(t, 3000))
			}
			must(t, j.Close())
		}
	}
}

// Each Open starts a new file and truncates the previous one. A crash may undo that.
func TestManyCrashesTakeNoSpace(t *testing.T) {
	m := disk.NewMem()
	for seed := range uint64(30) {
		o := small(m, "/journal")
		j, _ := open(t, o)
		s := join(t, j, 1, 0)
		s.check(t, seed)
		s.propose(t, 100)
		m = m.Restart(seed)
		_ = j.Close() // it has crashed
	}
}

// Copying the end of the journal takes several batches. The process that does it is killed, the next one reads a header
// that is only in the system's cache, and then the power fails.
func TestAPowerFailureAfterALongTailWasCopied(t *testing.T) {
	before := disk.NewMem()
	j, _ := open(t, larger(before, "/journal"))
	relaxed, err := tryJoin(j, 1, 0, true)
	must(t, err)
	strict := join(t, j, 2, 0)
	strict.propose(t, 100)
	for range 15 {
		relaxed.propose(t, 3000)
	}
	strict.propose(t, 100)
	for seed := range short.Count(uint64(10)) {
		for change, whole := 1, false; !whole; change++ {
			m := before.Restart(0)
			m.CrashAt(change)
			o := larger(m, "/journal")
			o.Tasks = newTasks(t)
			j, _, err := Open(o)
			if whole = err == nil; whole {
				_ = j.Close()
				break
			}
			m = m.Kill()
			second, _ := open(t, larger(m, "/journal"))
			m2 := m.Restart(seed)
			_ = second.Close() // it has crashed
			third, report := open(t, larger(m2, "/journal"))
			if len(report.Damage) > 0 {
				t.Fatalf("seed %d, killed at change %d: %v", seed, change, report.Damage)
			}
			s, err := tryJoin(third, 2, 0, false)
			must(t, err)
			s.check(t, 2)
			must(t, third.Close())
		}
	}
}

func larger(fs disk.FS, dir string) Options {
	o := small(fs, dir)
	o.FileSize = 256 << 10
	return o
}
