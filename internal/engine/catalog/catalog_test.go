package catalog

import (
	"fmt"
	"sync"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// The journal may request that the list of streams is saved while that is already happening.
func TestTheCatalogIsSavedByOneAtATime(t *testing.T) {
	tasks, fs := task.NewGroup("test"), disk.NewMem()
	defer tasks.Close()
	j, _, err := journal.Open(journal.Options{FS: fs, Dir: "js/journal", Tasks: tasks})
	if err != nil {
		t.Fatal(err)
	}
	c, err := Open(fs, "js", j)
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for n := range 4 {
		all.Go(func() {
			for i := range 50 {
				a := &meta.Assignment{ID: journal.ID(100*n + i + 2), Config: &jsapi.StreamConfig{Name: fmt.Sprint(i)}}
				if err := c.Put(a); err != nil {
					t.Error(err)
				}
				for range 5 {
					if err := c.Save(); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	all.Wait()
	if err := j.Close(); err != nil {
		t.Error(err)
	}
	if c = (&Catalog{fs: fs, dir: "js", assignments: map[journal.ID]*meta.Assignment{}}); c.load() != nil || len(c.assignments) != 200 {
		t.Errorf("the file has %d streams: %v", len(c.assignments), c.load())
	}
}

// Without the list, streams must not be treated as deleted.
func TestTheCatalogIsMissing(t *testing.T) {
	fs := disk.NewMem()
	for _, streams := range []bool{false, true} {
		if streams {
			if err := fs.MakeDir("js/messages/1"); err != nil {
				t.Fatal(err)
			}
		}
		if err := (&Catalog{fs: fs, dir: "js"}).load(); (err != nil) != streams {
			t.Errorf("streams are there: %v; error %v", streams, err)
		}
	}
}

// TestUnlistedFollowsChanges: the list is built once, and then kept up to date.
func TestUnlistedFollowsChanges(t *testing.T) {
	tasks, fs := task.NewGroup("test"), disk.NewMem()
	defer tasks.Close()
	j, _, err := journal.Open(journal.Options{FS: fs, Dir: "js/journal", Tasks: tasks})
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	c, err := Open(fs, "js", j)
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		put  meta.Assignment
		want int
	}{
		{meta.Assignment{ID: 5}, 1},
		{meta.Assignment{ID: 6}, 2},
		{meta.Assignment{ID: 5, Replicas: []meta.ReplicaRef{{}}}, 1},
		{meta.Assignment{ID: 6, Deleted: true}, 0},
	} {
		if err := c.Put(&step.put); err != nil {
			t.Fatal(err)
		}
		if got := c.Unlisted(); len(got) != step.want {
			t.Errorf("after step %d: %v", i, got)
		}
	}
}

// garblingLog commits half of a command before Propose returns.
type garblingLog struct {
	replica.Log
	owner *Catalog
}

func (l garblingLog) Propose(body []byte, _ journal.Kind) (journal.Position, error) {
	at := journal.Position{Index: 1}
	l.owner.Committed(at, body[:len(body)/2])
	return at, nil
}

func TestPutReportsAnEarlyError(t *testing.T) {
	c := &Catalog{early: map[journal.Position]error{}}
	c.log = garblingLog{owner: c}
	if c.Put(&meta.Assignment{ID: 2}) == nil {
		t.Error("Put has succeeded, although its command was not applied")
	}
}
