package jetstream_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/replica"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestDeletedDirectoryOfAStream: the stream is reported and stays offline, instead of starting again at sequence 1.
func TestDeletedDirectoryOfAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
		w.API("STREAM.CREATE.BUSY", `{"name":"BUSY","max_msgs":1}`, nil)
		w.Call("S", "message")
		time.Sleep(2 * time.Minute)
		for range 1000 { // until the journal has nothing of S
			w.Call("BUSY", strings.Repeat("x", 10_000))
		}
		dir, fs := catalog.MessagesDir("js", w.Engine.Partition("A", "S").ID), w.FS.Kill()
		w.Stop()
		if err := replica.RemoveAll(fs, dir); err != nil {
			t.Fatal(err)
		}
		if found, err := jetstream.Check(t.Context(), fs, "js", vault.Keys{}, false, func(_, _ int64) {}); err != nil || !found.Damaged() {
			t.Errorf("the check has found %+v: %v", found, err)
		}
		for range 2 {
			log := &testkit.Log{}
			w = streamtest.Start(t, fs, streamtest.LogTo(log))
			if log.Count("ERR", `"S"`, dir, "missing") == 0 || w.Engine.Health("A", "S", "") == nil || w.Engine.Health("A", "BUSY", "") != nil {
				t.Errorf("S is not reported as the only damaged stream: %q", log.Lines())
			}
			w.Stop()
		}
		w = streamtest.Start(t, fs)
		defer w.Stop()
		w.API("STREAM.DELETE.S", "", nil)
		w.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
	})
}
