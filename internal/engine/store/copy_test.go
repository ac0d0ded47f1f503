package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/short"
)

// contents lists everything that users see of a store.
func contents(t *testing.T, s *Store) (list []string) {
	t.Helper()
	st := s.State()
	list = append(list, fmt.Sprintf("%+v", st))
	for m, ok := s.Next(nil, 0); ok; m, ok = s.Next(nil, m.Seq+1) {
		whole, _, err := s.Load(m.Seq)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, fmt.Sprintf("%d %d %s %q %q", whole.Seq, whole.Time, whole.Subject, whole.Header, whole.Body))
	}
	if s.Err() != nil {
		t.Fatal(s.Err())
	}
	return list
}

type rawPart string

func (p rawPart) Save(dst []byte, _ bool) []byte { return append(dst, p...) }

func checkpoint(s *Store, applied uint64, parts ...Part) error {
	c, err := s.Checkpoint(applied, parts...)
	if err == nil {
		err = s.Finish(c, c.Write())
	}
	return err
}

// use changes a store in the same ways as a stream.
func use(t *testing.T, s *Store, r *rand.Rand, n int) {
	t.Helper()
	for range n {
		err := error(nil)
		switch st := s.State(); r.IntN(12) {
		default:
			header := []byte(nil)
			if r.IntN(2) == 0 {
				header = []byte("NATS/1.0\r\n\r\n")
			}
			_, _, err = s.Append(int64(st.Last/3), fmt.Appendf(nil, "s.%d", r.IntN(5)), header, bytes.Repeat([]byte("x"), r.IntN(300)))
		case 0, 1, 2:
			_, err = s.Remove(st.First + r.Uint64N(st.Last-st.First+2))
		case 3:
			_, err = s.Remove(st.First)
		case 4:
			_, err = s.Erase(st.First + r.Uint64N(st.Last-st.First+2))
		case 5:
			if r.IntN(20) == 0 {
				_, err = s.Purge("", 0, uint64(r.IntN(3)))
			} else if r.IntN(20) == 0 {
				s.Skip(st.LastTime, st.Last+uint64(r.IntN(100)))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// copyInto copies a store like two servers. If r is set, the store is used in the meantime.
func copyInto(t *testing.T, to, from *Store, r *rand.Rand) error {
	t.Helper()
	w, next, has := from.Watch(), uint64(0), to.Last()
	defer from.Unwatch(w)
	for next <= from.Last() {
		var part []byte
		var err error
		add := to.AddRecords
		if next <= has {
			part, next, err = from.AppendGaps(nil, next)
			next, add = min(next, has+1), to.RemoveGaps
		} else {
			part, next, err = from.AppendRecords(nil, next, 1000)
		}
		w.Reached(next)
		if err != nil {
			t.Fatal(err)
		}
		if err := add(part); err != nil {
			return err
		}
		if r != nil && r.IntN(10) > 0 && next <= from.Last() {
			use(t, from, r, r.IntN(8))
		}
	}
	rest, err := from.AppendRest(nil, w)
	if err != nil {
		t.Fatal(err)
	}
	return to.Settle(rest, r != nil && r.IntN(2) == 0)
}

func TestCopyOfAStoreInUse(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		fs := disk.NewMem()
		opts := Options{FS: fs, Dir: "from", SegmentBytes: 4000, TailBytes: 500, Compress: r.IntN(2) == 0}
		from, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		use(t, from, r, r.IntN(1000))
		if r.IntN(2) == 0 {
			if err := checkpoint(from, 1); err != nil {
				t.Fatal(err)
			}
		}
		opts.Dir = "to"
		old, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		use(t, old, r, 100)
		if err := checkpoint(old, 1); err != nil {
			t.Fatal(err)
		}
		to, err := Beside(opts)
		if err == nil {
			err = copyInto(t, to, from, r)
		}
		use(t, old, r, 100)
		if err == nil {
			err = checkpoint(old, 2) // it continues in the meantime
		}
		if err == nil {
			err = checkpoint(to, 7, rawPart("part"))
		}
		if err = errors.Join(err, to.Close(), old.Close()); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		want := contents(t, from)
		for range 2 {
			got, saved, err := Open(opts)
			if err != nil {
				t.Fatal(err)
			}
			if have := contents(t, got); !slices.Equal(have, want) || saved.Applied != 7 || string(saved.Parts[0][0]) != "part" {
				t.Fatalf("seed %d: after command %d: %q, want %q", seed, saved.Applied, have, want)
			}
			if err := got.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// second returns a store in the state that another one had after command 1, ready to receive a copy with the rest.
func second(t *testing.T, from *Store, opts Options) *Store {
	t.Helper()
	to, err := Beside(opts)
	if err == nil {
		err = copyInto(t, to, from, nil)
	}
	if err == nil {
		err = errors.Join(checkpoint(to, 1), to.Close())
	}
	if err == nil {
		to, _, err = Open(opts)
	}
	if err == nil {
		err = to.Seal()
	}
	if err == nil {
		err = checkpoint(to, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	return to
}

func TestCopyGoesOnFromWhatIsThere(t *testing.T) {
	for seed := range short.Count(uint64(100)) {
		r := rand.New(rand.NewPCG(seed, 1))
		fs := disk.NewMem()
		opts := Options{FS: fs, Dir: "from", SegmentBytes: 4000, TailBytes: 500, Compress: r.IntN(2) == 0}
		from, _, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		use(t, from, r, r.IntN(1000))
		opts.Dir = "to"
		old := second(t, from, opts)
		was := contents(t, old)
		use(t, from, r, r.IntN(1000))
		to, err := Onto(opts, 1)
		if err == nil {
			err = copyInto(t, to, from, r)
		}
		if have := contents(t, old); !slices.Equal(have, was) { // it can be read in the meantime
			t.Fatalf("seed %d: the old store has changed to %q from %q", seed, have, was)
		}
		if seed%3 == 0 { // or the connection fails
			err = errors.Join(err, to.Discard(), old.Close())
			from = old
		} else if err == nil {
			err = errors.Join(checkpoint(to, 7), to.Close(), old.Close())
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		want := was
		if seed%3 != 0 {
			want = contents(t, from)
		}
		for range 2 {
			got, _, err := Open(opts)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if have := contents(t, got); !slices.Equal(have, want) {
				t.Fatalf("seed %d: %q, want %q", seed, have, want)
			}
			use(t, got, r, 100) // its files can be changed again
			if err := errors.Join(checkpoint(got, 8), checkpoint(got, 9)); err != nil {
				t.Fatal(err)
			}
			want = contents(t, got)
			if err := got.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestACopyIsCutShort interrupts the power at every change to the disk. After that, the store has either its previous
// content or the complete copy.
func TestACopyIsCutShort(t *testing.T) {
	early, _, err := Open(Options{FS: disk.NewMem(), Dir: "from"})
	if err != nil {
		t.Fatal(err)
	}
	use(t, early, rand.New(rand.NewPCG(1, 1)), 150)
	from, _, err := Open(Options{FS: disk.NewMem(), Dir: "from"})
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 1))
	use(t, from, r, 150)
	use(t, from, r, 150)
	copied := contents(t, from)
	for _, before := range []string{"nothing", "another", "the beginning"} {
		for at, done := 1, false; !done; at++ {
			fs := disk.NewMem()
			opts := Options{FS: fs, Dir: "to", SegmentBytes: 4000, TailBytes: 500, Goes: func(uint64) bool { return false }}
			old, _, err := Open(opts)
			if err != nil {
				t.Fatal(err)
			}
			begin := Beside
			switch before {
			case "another":
				use(t, old, rand.New(rand.NewPCG(2, 2)), 50)
				if err := checkpoint(old, 1); err != nil {
					t.Fatal(err)
				}
			case "the beginning":
				old = second(t, early, opts)
				begin = func(opts Options) (*Store, error) { return Onto(opts, 1) }
			}
			was := contents(t, old)
			fs.CrashAt(fs.Changes() + at)
			to, err := begin(opts)
			if err == nil {
				err = copyInto(t, to, from, nil)
			}
			if err == nil {
				err = checkpoint(to, 7)
			}
			done = err == nil
			for seed := range uint64(5) {
				opts.FS = fs.Restart(seed)
				got, saved, err := Open(opts)
				if err != nil {
					t.Fatalf("%s was there, a crash at change %d: %v", before, at, err)
				}
				want := was
				if saved.Applied == 7 {
					want = copied
				}
				if have := contents(t, got); !slices.Equal(have, want) || done && saved.Applied != 7 {
					t.Fatalf("a crash at change %d, after command %d: %q, want %q", at, saved.Applied, have, want)
				}
				files, _ := opts.FS.List("to")
				for _, f := range files {
					if _, kind, _ := parseName(f.Name); kind == copyKind {
						t.Errorf("%s is left", f.Name)
					}
				}
			}
		}
	}
}

func TestADiscardedCopyLeavesNothing(t *testing.T) {
	fs := disk.NewMem()
	opts := Options{FS: fs, Dir: "to", SegmentBytes: 4000, TailBytes: 500}
	from := newStore(Options{})
	r := rand.New(rand.NewPCG(1, 1))
	use(t, from, r, 300)
	to, err := Beside(opts)
	if err == nil {
		err = copyInto(t, to, from, r)
	}
	if err == nil {
		err = to.Discard()
	}
	if files, _ := fs.List("to"); err != nil || len(files) > 0 {
		t.Fatalf("%v, %v", files, err)
	}
}

// TestACopyHasFewFilesOpen: a copy may have any length. Its segments are synced as they become full.
func TestACopyHasFewFilesOpen(t *testing.T) {
	from := newStore(Options{})
	for i := range 1000 {
		if _, _, err := from.Append(int64(i), []byte("a"), nil, content(uint64(i+1))); err != nil {
			t.Fatal(err)
		}
	}
	fs := counted{disk.NewMem(), new(atomic.Int64), new(atomic.Int64)}
	opts := tiny
	opts.FS = fs
	to, err := Beside(opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := copyInto(t, to, from, nil); err != nil {
		t.Fatal(err)
	}
	if n, most := len(to.segments), fs.most.Load(); n < 50 || most > 2*filesMax {
		t.Errorf("%d segments, and %d files were open", n, most)
	}
	if err := errors.Join(checkpoint(to, 1), to.Close()); err != nil || fs.open.Load() != 0 {
		t.Errorf("%d files are still open: %v", fs.open.Load(), err)
	}
}
