package journal

import (
	"errors"
	"testing"

	"dunlin/internal/base/disk"
)

// TestReadReleasedEntries: others may read entries that the owner no longer needs. These either exist or not, but never
// look damaged, even if their space is being reused.
func TestReadReleasedEntries(t *testing.T) {
	j, _ := open(t, small(disk.NewMem(), "j"))
	s := join(t, j, 7, 0)
	read, released := 0, uint64(0)
	for round := range 20 {
		last := uint64(0)
		for range 70 {
			last = s.propose(t, 2000)
		}
		must(t, s.wait(last))
		if round%2 == 1 {
			s.Release(last)
			released = last
		}
		for range 3 {
			last = s.propose(t, 10)
			must(t, s.wait(last))
			first, end := j.Bounds(7)
			for next := first.Index; next <= end.Index; next = first.Index {
				must(t, j.ReadFrom(7, next, func(at Position, _ Kind, body []byte) bool {
					if at.Index != next || string(body) != string(s.bodies[at.Index-1]) {
						t.Fatalf("entry %d is %.20q", at.Index, body)
					}
					next++
					read++
					return true
				}))
				if next == end.Index+1 {
					break
				}
				// The writer may have given up a file during the read, but only one with released entries.
				first, _ = j.Bounds(7)
				if first.Index <= next || first.Index > released+1 {
					t.Fatalf("entries %d to %d are there, %d are released, and reading ends before %d", first.Index, end.Index, released, next)
				}
			}
		}
	}
	if read == 0 {
		t.Fatal("nothing was read")
	}
	must(t, j.Close())
}

// TestASmallGroupHoldsNoSpace: the few entries of a group are in the oldest file. Once everything after them is
// released, the journal accepts messages again.
func TestASmallGroupHoldsNoSpace(t *testing.T) {
	o := small(disk.NewMem(), "j")
	o.Long = 64 << 10 // so that these few are moved early, and not again
	j, _ := open(t, o)
	few, many := join(t, j, 7, 0), join(t, j, 8, 0)
	must(t, few.wait(few.propose(t, 100)))
	last, err := uint64(0), error(nil)
	for {
		index, full := many.Propose(Control, body(8, last+1, 3000)) // like a follower
		if err = full; err != nil {
			break
		}
		last = index
	}
	if !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	must(t, many.wait(last))
	many.Release(last)
	for range 100 {
		index, err := many.Propose(Publish, body(8, last+1, 3000))
		if err != nil {
			t.Fatalf("after %d messages: %v", index-last, err)
		}
		must(t, many.wait(index))
		many.Release(index)
		last = index
	}
	must(t, j.Close())
}
