package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"

	"go.uber.org/goleak"
)

// small uses such small sizes that everything happens within a megabyte.
func small(fs disk.FS, dir string) Options {
	return Options{
		FS: fs, Dir: dir, FileSize: 64 << 10, Total: 1 << 20, Long: 192 << 10, Reserve: 16 << 10,
		Batch: 16 << 10, Part: 4 << 10, Waiting: 32 << 10, SyncInterval: time.Minute, zeroBelow: 8 << 10,
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, o Options) (*Journal, *Report) {
	t.Helper()
	o.Tasks = newTasks(t)
	j, report, err := Open(o)
	must(t, err)
	return j, report
}

func newTasks(t testing.TB) *task.Group {
	root := task.NewGroup("test")
	t.Cleanup(root.Close)
	return root
}

// stream is an owner that records its notifications and the replay.
type stream struct {
	*Group
	mu     sync.Mutex
	told   sync.Cond
	bodies [][]byte // starting at index first
	first  uint64
	failed error
	wrong  error
}

func join(t testing.TB, j *Journal, id ID, applied uint64) *stream {
	t.Helper()
	s, err := tryJoin(j, id, applied, false)
	must(t, err)
	return s
}

func tryJoin(j *Journal, id ID, applied uint64, relaxed bool) (s *stream, err error) {
	s = &stream{first: applied + 1}
	s.told.L = &s.mu
	if s.Group, err = j.Join(id, Position{Index: applied}, s, relaxed); err != nil {
		return nil, err
	}
	return s, s.Replay(func(at Position, kind Kind, body []byte) error {
		s.Committed(at, bytes.Clone(body))
		return s.wrong
	})
}

// Propose is Group.Propose for tests that know the term.
func (s *stream) Propose(kind Kind, body []byte) (index uint64, err error) {
	at, err := s.Group.Propose(kind, body)
	return at.Index, err
}

func (s *stream) Committed(at Position, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if want := s.first + uint64(len(s.bodies)); at.Index != want && s.wrong == nil {
		s.wrong = fmt.Errorf("group %d: told of %d, want %d", s.id, at.Index, want)
	}
	s.bodies = append(s.bodies, body)
	s.told.Broadcast()
}

func (s *stream) Failed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = err
	s.told.Broadcast()
}

// wait returns when the entry has been committed or the journal has failed.
func (s *stream) wait(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.first+uint64(len(s.bodies)) <= index && s.failed == nil {
		s.told.Wait()
	}
	return errors.Join(s.failed, s.wrong)
}

// body returns different content for each entry.
func body(id ID, index uint64, size int) []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(id)<<32|index)
	return bytes.Repeat(b, (size+7)/8)
}

func (s *stream) propose(t testing.TB, size int) uint64 {
	t.Helper()
	s.mu.Lock()
	next := s.first + uint64(len(s.bodies))
	s.mu.Unlock()
	index, err := s.Propose(Publish, body(s.id, next, size))
	must(t, err)
	must(t, s.wait(index))
	return index
}

// check compares the stream's entries with those that were proposed.
func (s *stream) check(t testing.TB, last uint64) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	must(t, s.wrong)
	if got := s.first + uint64(len(s.bodies)) - 1; got != last {
		t.Fatalf("group %d: entries to %d, want %d", s.id, got, last)
	}
	for i, b := range s.bodies {
		if want := body(s.id, s.first+uint64(i), len(b)); !bytes.Equal(b, want) {
			t.Fatalf("group %d: entry %d has another body", s.id, s.first+uint64(i))
		}
	}
}

func TestWhatIsCommittedIsThereAfterARestart(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	o := small(disk.OS, t.TempDir())
	o.Total = 4 << 20
	j, _ := open(t, o)
	a, b := join(t, j, 1, 0), join(t, j, 2, 0)
	for i := range 100 {
		a.propose(t, 1+i*7%5000)
		if i%4 == 0 {
			b.propose(t, 30000) // in parts
		}
	}
	b.Release(10)
	must(t, j.Close())
	if _, err := a.Propose(Publish, nil); !errors.Is(err, ErrClosed) {
		t.Fatalf("proposed to a closed journal: %v", err)
	}

	for last := range uint64(3) {
		j, report := open(t, o)
		if len(report.Damage) > 0 || report.Torn {
			t.Fatalf("report %+v", report)
		}
		a, b = join(t, j, 1, 0), join(t, j, 2, 15)
		a.check(t, 100+last)
		b.check(t, 25)
		a.propose(t, 10)
		must(t, j.Close())
	}
}

// With an external log, the positions of entries are given, and may be assigned again.
func TestAnAppendReplacesWhatFollows(t *testing.T) {
	o := small(disk.NewMem(), "/journal")
	j, _ := open(t, o)
	g := joinDeaf(t, j)
	for _, e := range []struct {
		index, term uint64
		body        string
	}{{1, 1, "a"}, {2, 1, "b"}, {3, 1, "c"}, {2, 2, "d"}, {3, 2, "e"}, {3, 2, "e"}, {3, 5, "f"}} {
		must(t, g.Append(Position{e.index, e.term}, Control, []byte(e.body)))
	}
	must(t, j.Close())
	j, _ = open(t, o)
	g = joinDeaf(t, j)
	var got []string
	must(t, g.Replay(func(at Position, _ Kind, body []byte) error {
		got = append(got, fmt.Sprint(at.Index, at.Term, string(body)))
		return nil
	}))
	if want := "[1 1a 2 2d 3 5f]"; fmt.Sprint(got) != want {
		t.Errorf("replayed %v, want %s", got, want)
	}
	if at, err := g.Propose(Control, nil); err != nil || at != (Position{4, 6}) {
		t.Errorf("proposed %v: %v", at, err)
	}
	must(t, j.Close())
}

// deaf is an owner that ignores everything.
type deaf struct{}

func (deaf) Committed(Position, []byte) {}
func (deaf) Failed(error)               {}

func joinDeaf(t *testing.T, j *Journal) *Group {
	t.Helper()
	g, err := j.Join(7, Position{}, deaf{}, false)
	must(t, err)
	return g
}

func TestADeletedGroupHoldsNothing(t *testing.T) {
	o := small(disk.NewMem(), "/journal")
	j, _ := open(t, o)
	busy := join(t, j, 1, 0)
	for id := ID(2); id < 100; id++ {
		s := join(t, j, id, 0)
		s.propose(t, 20000)
		busy.Release(busy.propose(t, 1000))
		j.Drop(id)
	}
	if found := j.Groups(); len(found) > 0 {
		t.Errorf("still there: %v", found)
	}
	must(t, j.Close())
}

// A deleted group needs no file. It releases its entries only once, because the other groups still need theirs.
func TestADeletedGroupNeedsNoFile(t *testing.T) {
	j, _ := open(t, small(disk.NewMem(), "/journal"))
	join(t, j, 1, 0).propose(t, 10)
	file := j.table.files[0]
	live := file.live
	join(t, j, 2, 0).propose(t, 10)
	for range 2 {
		j.Drop(2)
		j.table.mu.Lock()
		if e := j.table.groups[2]; e.needs(file.number) || e.left() != 0 {
			t.Errorf("the deleted group still needs %d bytes", e.left())
		}
		if file.live != live {
			t.Errorf("%d records of the file are needed, want %d", file.live, live)
		}
		j.table.mu.Unlock()
	}
	must(t, j.Close())
}

func TestAStreamIsClosedAndJoinedAgain(t *testing.T) {
	j, _ := open(t, small(disk.NewMem(), "/journal"))
	s := join(t, j, 1, 0)
	s.propose(t, 10)
	s.propose(t, 10)
	if _, err := tryJoin(j, 1, 0, false); err == nil {
		t.Fatal("joined twice")
	}
	s.Leave()
	s = join(t, j, 1, 1)
	s.check(t, 2)
	if index := s.propose(t, 10); index != 3 {
		t.Errorf("index %d", index)
	}
	must(t, j.Close())
}

// An entry of the previous owner that is written after Join is not replayed: the next proposal replaces it.
func TestReplayEndsWhereProposalsBegin(t *testing.T) {
	j, _ := open(t, small(disk.NewMem(), "/journal"))
	a, other := join(t, j, 1, 0), join(t, j, 2, 0)
	a.propose(t, 10)
	a.Leave()
	g, err := j.Join(1, Position{}, a, false)
	must(t, err)
	_, err = a.Propose(Publish, body(1, 2, 10)) // as if it had been waiting in the queue
	must(t, err)
	other.propose(t, 10)
	if !j.Has(1, 2) {
		t.Fatal("the entry of the previous owner was not written")
	}

	replayed := uint64(0)
	must(t, g.Replay(func(at Position, _ Kind, _ []byte) error { replayed = at.Index; return nil }))
	at, err := g.Propose(Publish, body(1, 2, 10))
	if err != nil || at.Index != replayed+1 {
		t.Errorf("entries up to %d were replayed, and the next one is %d: %v", replayed, at.Index, err)
	}
	must(t, j.Close())
}

// A group that is joined again continues after entries that are still being written.
func TestLeaveWithALargeEntryOnItsWay(t *testing.T) {
	for range 50 {
		m := disk.NewMem()
		o := small(m, "/journal")
		j, _ := open(t, o)
		a := join(t, j, 1, 0)
		a.propose(t, 10)
		if _, err := a.Propose(Publish, body(1, 2, 30000)); err != nil {
			t.Fatal(err)
		}
		a.Leave()
		a = join(t, j, 1, 0)
		last := a.propose(t, 30000)
		o.FS = m.Restart(1)
		_ = j.Close()
		j, _ = open(t, o)
		join(t, j, 1, 0).check(t, last)
		must(t, j.Close())
	}
}
