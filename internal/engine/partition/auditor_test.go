package partition_test

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/store"
	"dunlin/internal/testkit/streamtest"
)

type savedPart []byte

func (p savedPart) Save(dst []byte, _ bool) []byte { return append(dst, p...) }

// loseMessage removes a message from the only stream of a server in such a way that the files remain valid.
func loseMessage(t *testing.T, fs disk.FS, seq uint64) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil || len(dirs) != 1 {
		t.Fatal(dirs, err)
	}
	st, saved, err := store.Open(store.Options{FS: fs, Dir: filepath.Join("js/messages", dirs[0].Name)})
	if err != nil {
		t.Fatal(err)
	}
	var parts []store.Part
	for _, blocks := range saved.Parts {
		if len(blocks) != 1 {
			t.Fatal("there is more than one checkpoint")
		}
		parts = append(parts, savedPart(blocks[0]))
	}
	ok, err := st.Remove(seq)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	st.Whole()
	c, err := st.Checkpoint(saved.Applied, parts...)
	if err == nil {
		err = errors.Join(st.Finish(c, c.Write()), st.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestReplicaThatDiffersIsReplaced: the servers notice by themselves that one of them lacks a message.
func TestReplicaThatDiffersIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 5 {
			f.Expect("s", "message", `"seq"`)
		}
		_, leader := f.Expect("s", "message", `"seq":6`)
		time.Sleep(2 * time.Minute) // until there are checkpoints
		wrong := 1 + leader%3
		fs := f.Kill(wrong)
		loseMessage(t, fs, 3)
		f.Start(wrong, fs)
		f.Expect("s", "meanwhile", `"seq":7`)
		want := describeStream(f)
		time.Sleep(time.Minute)
		if f.Snapshots.Load() != 1 {
			t.Errorf("%d snapshots", f.Snapshots.Load())
		}
		makeLeader(f, wrong)
		if got := describeStream(f); got != want {
			t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", wrong, got, want)
		}
		f.KillAll()
	})
}
