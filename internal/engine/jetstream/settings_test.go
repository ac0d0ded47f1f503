package jetstream_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// withholdRoster keeps the log of the meta group from a server, or from none if that is 0. Streams are not affected.
func (f *flock) withholdRoster(from consensus.Node) {
	group := f.group()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drop = func(to consensus.Node, frame []byte) bool {
		return to == from && frame[0] == consensus.FrameKind && journal.ID(binary.LittleEndian.Uint64(frame[1:])) == group
	}
}

func limited(subject string, msgs int) string {
	return fmt.Sprintf(`{"name":"S","subjects":[%q],"num_replicas":3,"max_msgs":%d}`, subject, msgs)
}

// TestLeaderWithOldSettings: server 3 misses an update in the roster, and then leads the stream. The limits and subjects
// of the update stay in force, however the server has learned the stream's state.
func TestLeaderWithOldSettings(t *testing.T) {
	restart := func(f *flock) { f.start(3, f.kill(3)) }
	for name, c := range map[string]struct {
		away bool // the server needs a copy of the state
		then func(f *flock)
	}{
		"from the log":    {then: func(*flock) {}},
		"after a restart": {then: restart},
		"from a checkpoint": {then: func(f *flock) {
			time.Sleep(2 * time.Minute)
			restart(f)
		}},
		"from a copy": {away: true, then: func(*flock) {}},
		"from a leader of an earlier version": {then: func(f *flock) {
			f.lead(1)
			if err := f.all()[1].engine.DropRevision("A", "S"); err != nil {
				f.t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFlock(t, smallJournal)
				defer f.killAll()
				f.until("$JS.API.STREAM.CREATE.S", limited("old", 5), `"did_create":true`)
				time.Sleep(time.Second)
				f.withholdRoster(3)
				time.Sleep(5 * time.Second)
				f.lead(1)
				var fs *disk.Mem
				msgs, size := 20, 10
				if c.away {
					msgs, size = 200, 40_000 // more than the journals keep
					fs = f.kill(3)
				}
				f.only(1, 2).until("$JS.API.STREAM.UPDATE.S", limited("new", -1), `"max_msgs":-1`)
				for n := range msgs {
					f.expect("new", strings.Repeat("x", size), fmt.Sprintf(`"seq":%d}`, n+1))
				}
				if c.away {
					f.start(3, fs)
				}
				c.then(f)
				time.Sleep(5 * time.Second)
				if c.away && f.copies.Load() == 0 {
					t.Fatal("the server has needed no copy")
				}
				f.lead(3)
				f.expect("$JS.API.STREAM.INFO.S", "", fmt.Sprintf(`"messages":%d,`, msgs))
				f.expect("$JS.API.STREAM.INFO.S", "", `"max_msgs":-1`)
				f.expect("new", "later", fmt.Sprintf(`"seq":%d}`, msgs+1))

				f.withholdRoster(0)
				time.Sleep(5 * time.Second)
				f.expect("$JS.API.STREAM.INFO.S", "", fmt.Sprintf(`"messages":%d,`, msgs+1))
				f.until("$JS.API.STREAM.UPDATE.S", limited("new", 7), `"messages":7,`)
			})
		})
	}
}

// TestUpdateOfSettingsWithoutRevision: a stream whose settings were written by an earlier version can be updated.
func TestUpdateOfSettingsWithoutRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.until("$JS.API.STREAM.CREATE.S", limited("s", -1), `"did_create":true`)
		f.expect("s", "first", `"seq":1}`)
		_, leader := f.expect("s", "second", `"seq":2}`)
		if err := f.all()[leader].engine.DropRevision("A", "S"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		f.expect("$JS.API.STREAM.UPDATE.S", limited("s", 1), `"messages":1,`)
	})
}
