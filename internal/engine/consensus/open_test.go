package consensus

import (
	"errors"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

type silentOwner struct{}

func (silentOwner) Committed(journal.Position, []byte) {}
func (silentOwner) Failed(error)                       {}

// TestOpenKeepsTheOnlyCopy: a group does not begin with a checkpoint that lacks commands which only its founder has.
func TestOpenKeepsTheOnlyCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		n := c.boot(1, disk.NewMem())
		defer close(n.inbox)
		defer n.tasks.Close()
		defer n.journal.Close()
		alone, err := n.journal.Join(testGroup, journal.Position{}, silentOwner{}, false)
		if err != nil {
			t.Fatal(err)
		}
		at, err := alone.Propose(journal.Publish, []byte("acknowledged"))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		alone.Leave()
		saved := Saved{Self: 1, Members: Members{Voters: []Node{1}}}
		if _, err := n.groups.Open(testGroup, saved, n); !errors.Is(err, errOnlyCopy) || !n.journal.Has(testGroup, at.Index) {
			t.Fatalf("Open returns %v; the journal has the command: %t", err, n.journal.Has(testGroup, at.Index))
		}
		saved.Applied.Index = at.Index
		l, err := n.groups.Open(testGroup, saved, n)
		if err != nil {
			t.Fatal(err)
		}
		l.Leave()
	})
}
