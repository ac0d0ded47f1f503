package metagroup_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// TestAServerOfAClusterDoesNotStartAlone: it would serve streams that the others may have changed in the meantime.
func TestAServerOfAClusterDoesNotStartAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		members := &jetstream.Members{
			Send:  func(consensus.Node, []byte) bool { return false },
			Peers: func() []jetstream.Peer { return nil }, Expect: func() int { return 1 },
		}
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Members = members })
		time.Sleep(time.Minute)
		if w.Engine.Self().Meta == 0 {
			t.Fatal("it has not begun a group of one server")
		}
		w.Stop()
		tasks := task.NewGroup("test")
		defer tasks.Close()
		e, err := jetstream.Open(jetstream.Options{FS: fs, Dir: "js", Tasks: tasks, Log: slog.New(slog.DiscardHandler)})
		if err == nil {
			t.Error("it starts", e.Close())
		} else if !strings.Contains(err.Error(), "bring the cluster block of the configuration back") {
			t.Error(err)
		}
	})
}
