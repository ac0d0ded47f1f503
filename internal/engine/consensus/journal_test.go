package consensus

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// owner passes on committed positions.
type owner chan journal.Position

func (o owner) Committed(at journal.Position, _ []byte) { o <- at }
func (o owner) Members(journal.Position, Members)       {}
func (o owner) Leads(uint64)                            {}
func (o owner) Failed(err error)                        { panic(err) }

// TestJournalBeginsAfterTheCheckpoint opens a group whose journal contains only the entries after the checkpoint,
// because the files with all others have been reused.
func TestJournalBeginsAfterTheCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, tasks, applied := disk.NewMem(), task.NewGroup("test"), make(owner, 10)
		defer tasks.Close()
		j, _, err := journal.Open(journal.Options{FS: fs, Dir: "journal", Tasks: tasks})
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		votes, err := OpenVotes(fs, "journal", j)
		if err != nil {
			t.Fatal(err)
		}
		checkpoint := journal.Position{Index: 5, Term: 1}
		before, err := j.Join(testGroup, checkpoint, applied, false)
		if err != nil {
			t.Fatal(err)
		}
		next := journal.Position{Index: 6, Term: 1}
		if err := before.Append(next, journal.Control, toRaft(journal.Publish, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		<-applied
		before.Leave()
		voted := make(chan struct{})
		if err := votes.put(testGroup, promise{1, Vote{Term: 1}}, func() { close(voted) }); err != nil {
			t.Fatal(err)
		}
		<-voted
		groups := New(Options{Journal: j, Votes: votes, Tasks: tasks, Log: slog.New(slog.DiscardHandler)})
		if _, err := groups.Open(testGroup, Saved{Self: 1, Members: Members{Voters: []Node{1}}, Applied: checkpoint}, applied); err != nil {
			t.Fatal(err)
		}
		if at := <-applied; at != next {
			t.Errorf("applies %+v first, and not %+v", at, next)
		}
	})
}

// TestErasedEntriesAreGone: followers never receive the remains of an erased command.
func TestErasedEntriesAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks, synced := task.NewGroup("test"), make(owner, 10)
		defer tasks.Close()
		j, _, err := journal.Open(journal.Options{FS: disk.NewMem(), Dir: "journal", Tasks: tasks})
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		g, err := j.Join(testGroup, journal.Position{}, synced, false)
		if err != nil {
			t.Fatal(err)
		}
		for i, text := range []string{"first", "secret", "third"} {
			if err := g.Append(journal.Position{Index: uint64(i + 1), Term: 1}, journal.Control, toRaft(journal.Publish, []byte(text))); err != nil {
				t.Fatal(err)
			}
			<-synced
		}
		g.Release(3)
		if err := j.Erase(testGroup, 3, func(record []byte) bool { return bytes.Contains(record, []byte("secret")) }); err != nil {
			t.Fatal(err)
		}
		d := &journalDisk{journal: j, id: testGroup}
		if list, err := d.Read(1, 4, 1000); err != nil || len(list) != 1 || string(list[0].Body) != "first" {
			t.Errorf("from the first one on: %+v, %v", list, err)
		}
		if list, err := d.Read(2, 4, 1000); !errors.Is(err, raft.ErrCompacted) {
			t.Errorf("from the erased one on: %+v, %v", list, err)
		}
		if list, err := d.Read(3, 4, 1000); err != nil || len(list) != 1 || string(list[0].Body) != "third" {
			t.Errorf("from the last one on: %+v, %v", list, err)
		}
	})
}

// TestReadDuringShutdown: Raft panics if it cannot read an entry. If the journal has been closed, the group's error says
// so, and its owner is not told of a failure.
func TestReadDuringShutdown(t *testing.T) {
	tasks, synced := task.NewGroup("test"), make(owner, 10)
	defer tasks.Close()
	j, _, err := journal.Open(journal.Options{FS: disk.NewMem(), Dir: "journal", Tasks: tasks})
	if err != nil {
		t.Fatal(err)
	}
	g, err := j.Join(testGroup, journal.Position{}, synced, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Append(journal.Position{Index: 1, Term: 1}, journal.Control, toRaft(journal.Publish, []byte("x"))); err != nil {
		t.Fatal(err)
	}
	<-synced
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	err = func() (err error) {
		defer contain(&err)
		_, failed := (&journalDisk{journal: j, id: testGroup}).Read(1, 2, 100)
		panic(failed)
	}()
	if !errors.Is(err, journal.ErrClosed) {
		t.Error(err)
	}
}
