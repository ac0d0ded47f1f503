package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

func limited(subject string, msgs int) string {
	return fmt.Sprintf(`{"name":"S","subjects":[%q],"num_replicas":3,"max_msgs":%d}`, subject, msgs)
}

// TestLeaderWithOldSettings: server 3 misses an update in the metadata, and then leads the stream. The limits and
// subjects of the update stay in force, however the server has learned the stream's state.
func TestLeaderWithOldSettings(t *testing.T) {
	restart := func(f *streamtest.Cluster) { f.Start(3, f.Kill(3)) }
	for name, c := range map[string]struct {
		away bool // the server needs a snapshot
		then func(f *streamtest.Cluster)
	}{
		"from the log":    {then: func(*streamtest.Cluster) {}},
		"after a restart": {then: restart},
		"from a checkpoint": {then: func(f *streamtest.Cluster) {
			time.Sleep(2 * time.Minute)
			restart(f)
		}},
		"from a snapshot": {away: true, then: func(*streamtest.Cluster) {}},
		"from a leader of an earlier version": {then: func(f *streamtest.Cluster) {
			makeLeader(f, 1)
			if err := f.All()[1].Engine.Partition("A", "S").DropRevision(); err != nil {
				f.T.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := streamtest.NewCluster(t, streamtest.WithSmallJournal)
				defer f.KillAll()
				f.Until("$JS.API.STREAM.CREATE.S", limited("old", 5), `"did_create":true`)
				time.Sleep(time.Second)
				f.WithholdMetadata(3)
				time.Sleep(5 * time.Second)
				makeLeader(f, 1)
				var fs *disk.Mem
				msgs, size := 20, 10
				if c.away {
					msgs, size = 200, 40_000 // more than the journals keep
					fs = f.Kill(3)
				}
				f.Subset(1, 2).Until("$JS.API.STREAM.UPDATE.S", limited("new", -1), `"max_msgs":-1`)
				for n := range msgs {
					f.Expect("new", strings.Repeat("x", size), fmt.Sprintf(`"seq":%d}`, n+1))
				}
				if c.away {
					f.Start(3, fs)
				}
				c.then(f)
				time.Sleep(5 * time.Second)
				if c.away && f.Snapshots.Load() == 0 {
					t.Fatal("the server has needed no snapshot")
				}
				makeLeader(f, 3)
				f.Expect("$JS.API.STREAM.INFO.S", "", fmt.Sprintf(`"messages":%d,`, msgs))
				f.Expect("$JS.API.STREAM.INFO.S", "", `"max_msgs":-1`)
				f.Expect("new", "later", fmt.Sprintf(`"seq":%d}`, msgs+1))

				f.WithholdMetadata(0)
				time.Sleep(5 * time.Second)
				f.Expect("$JS.API.STREAM.INFO.S", "", fmt.Sprintf(`"messages":%d,`, msgs+1))
				f.Until("$JS.API.STREAM.UPDATE.S", limited("new", 7), `"messages":7,`)
			})
		})
	}
}

// TestUpdateOfSettingsWithoutRevision: a stream whose settings were written by an earlier version can be updated.
func TestUpdateOfSettingsWithoutRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", limited("s", -1), `"did_create":true`)
		f.Expect("s", "first", `"seq":1}`)
		_, leader := f.Expect("s", "second", `"seq":2}`)
		if err := f.All()[leader].Engine.Partition("A", "S").DropRevision(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		f.Expect("$JS.API.STREAM.UPDATE.S", limited("s", 1), `"messages":1,`)
	})
}
