package catchup_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// lagging is a cluster with a stream S, one of whose followers is down.
type lagging struct {
	*streamtest.Cluster
	leader, away consensus.Node
	disk         *disk.Mem // of the follower
	published    int
}

// newLagging publishes some messages before the follower goes down.
func newLagging(t *testing.T, messages int, change ...func(*streamtest.Cluster)) *lagging {
	c := &lagging{Cluster: streamtest.NewCluster(t, append(change, streamtest.WithSmallJournal)...)}
	c.Create(`{"name":"S","subjects":["s.*"],"num_replicas":3}`)
	c.publish(messages)
	time.Sleep(2 * time.Minute) // until there are checkpoints
	_, c.leader = c.Expect("$JS.API.STREAM.INFO.S", "", `"state"`)
	c.away = 1 + c.leader%3
	c.disk = c.Kill(c.away)
	return c
}

const messageBytes = 10_000

func (c *lagging) publish(n int) {
	c.T.Helper()
	for range n {
		c.published++
		body := fmt.Sprintf("message %d.%s", c.published, strings.Repeat("x", messageBytes))
		c.Expect(fmt.Sprint("s.", c.published%7), body, fmt.Sprintf(`"seq":%d`, c.published))
	}
}

// expectEqualReplicas compares the messages of all running servers.
func (c *lagging) expectEqualReplicas() {
	c.T.Helper()
	lists := map[string][]consensus.Node{}
	for self, s := range c.All() {
		var list strings.Builder
		_, last, err := s.Engine.Partition("A", "S").Scan(0, func(m *stream.Message) bool {
			fmt.Fprintf(&list, "%d %s %.14s\n", m.Seq, m.Subject, m.Body)
			return true
		})
		if err != nil || last != uint64(c.published) {
			c.T.Fatalf("server %d has messages up to %d of %d: %v", self, last, c.published, err)
		}
		lists[list.String()] = append(lists[list.String()], self)
	}
	if len(lists) != 1 {
		c.T.Errorf("the replicas have %d different lists of messages", len(lists))
	}
}

// expectErased checks that no file of the follower, including its journal, contains a message.
func (c *lagging) expectErased(seq int) {
	c.T.Helper()
	streamtest.EachFile(c.T, c.All()[c.away].FS, "js", func(name string, content []byte) {
		if bytes.Contains(content, fmt.Appendf(nil, "message %d.", seq)) {
			c.T.Errorf("%s contains the erased message %d", name, seq)
		}
	})
}

// TestErasedWhileAway: the follower has the message in its journal, and in a segment that it keeps.
func TestErasedWhileAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, 4)
		c.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":3}`, `"success":true`)
		c.publish(500)
		time.Sleep(10 * time.Second)
		c.Start(c.away, c.disk)
		time.Sleep(10 * time.Second)
		if c.IncrementalSnapshots.Load() == 0 {
			t.Fatal("the follower got no snapshot of what it lacked")
		}
		c.expectEqualReplicas()
		c.expectErased(3)
	})
}

// countSent counts the bytes of snapshots that reach the follower. Once there are limit of them, it sets blocked.
// While that is set, snapshots are lost.
func (c *lagging) countSent(limit int) (sent *atomic.Int64, blocked *atomic.Bool) {
	sent, blocked = new(atomic.Int64), new(atomic.Bool)
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.InOrder = true // otherwise the follower drops the pieces that overtake the first one, and they are never repeated
	c.Drop = func(to consensus.Node, frame []byte) bool {
		if to != c.away || frame[0] != frameSnapshot {
			return false
		}
		if blocked.Load() {
			return true
		}
		if sent.Add(int64(len(frame))) >= int64(limit) {
			blocked.Store(true)
			limit = math.MaxInt
		}
		return false
	}
	return sent, blocked
}

const frameSnapshot = 5

// TestSnapshotResumes interrupts a snapshot after three quarters, and changes the stream before it continues.
func TestSnapshotResumes(t *testing.T) {
	interruptions := map[string]func(*lagging){
		"connection lost": func(*lagging) { time.Sleep(time.Minute) },
		"sender dies": func(c *lagging) {
			fs := c.Kill(c.leader)
			time.Sleep(3 * time.Second)
			c.Start(c.leader, fs)
		},
		"receiver dies": func(c *lagging) { c.Start(c.away, c.Kill(c.away)) },
		"receiver stops": func(c *lagging) {
			s := c.All()[c.away]
			c.Disconnect(c.away)
			s.Stop()
			c.Start(c.away, s.FS)
		},
		"leader changes": func(c *lagging) {
			c.Expect("$JS.API.STREAM.LEADER.STEPDOWN.S", "", `"success":true`)
		},
	}
	for name, interrupt := range interruptions {
		for _, had := range []int{0, 20} {
			t.Run(fmt.Sprintf("%s, had %d", name, had), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testResume(t, had, interrupt) })
			})
		}
	}
}

func testResume(t *testing.T, had int, interrupt func(*lagging)) {
	const missed = 600
	c := newLagging(t, had)
	c.publish(missed)
	for n := 0; had == 0 && n <= erasuresRemembered; n++ { // erasures before a full copy are of no concern to it
		c.Expect("s.0", "short", `"seq"`)
		c.published++
		c.Expect("$JS.API.STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, c.published), `"success":true`)
	}
	time.Sleep(10 * time.Second)
	_, c.leader = c.Expect("$JS.API.STREAM.INFO.S", "", `"state"`)
	sent, blocked := c.countSent(missed * messageBytes * 3 / 4)
	c.Start(c.away, c.disk)
	time.Sleep(2 * time.Second)
	if !blocked.Load() {
		t.Fatalf("the snapshot was not interrupted: %d bytes were sent", sent.Load())
	}
	c.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":12}`, `"success":true`)
	c.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":100}`, `"success":true`)
	c.Expect("$JS.API.STREAM.MSG.DELETE.S", `{"seq":102,"no_erase":true}`, `"success":true`)
	c.Expect("$JS.API.STREAM.PURGE.S", `{"seq":5}`, `"success":true`)
	interrupt(c)
	c.Expect("$JS.API.STREAM.PURGE.S", `{"filter":"s.3"}`, `"success":true`)
	c.publish(10)
	blocked.Store(false)
	time.Sleep(time.Minute)
	if limit := int64(missed * messageBytes * 5 / 4); sent.Load() > limit {
		t.Errorf("%d bytes were sent, want at most %d", sent.Load(), limit)
	}
	c.expectEqualReplicas()
	c.expectErased(12)
	c.expectErased(100)
}

// erasuresRemembered is how many secure deletions a leader can report to a follower that has missed them.
const erasuresRemembered = 256

// segments lists the segment files on the disk of the follower.
func (c *lagging) segments() (names []string) {
	streamtest.EachFile(c.T, c.disk, "js/messages", func(name string, _ []byte) {
		if strings.HasSuffix(name, ".seg") {
			names = append(names, name)
		}
	})
	return names
}

// TestAllDamagedFilesAreKept: the replica only notices the truncated segment, and not the flipped bits in two others.
func TestAllDamagedFilesAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, 40)
		want := map[string]string{}
		for i, name := range c.segments()[1:4] {
			content, err := disk.Read(c.disk, name)
			if content[20_000] ^= 1; i == 1 {
				content = content[:100]
			}
			if err := errors.Join(err, disk.Replace(c.disk, name, content)); err != nil {
				t.Fatal(err)
			}
			want[name+".damaged"] = string(content)
		}
		c.Start(c.away, c.disk)
		time.Sleep(10 * time.Second)
		c.expectEqualReplicas()
		kept := map[string]string{}
		streamtest.EachFile(t, c.disk, "js/messages", func(name string, content []byte) {
			if strings.HasSuffix(name, ".damaged") {
				kept[name] = string(content)
			}
		})
		if !maps.Equal(kept, want) {
			t.Errorf("kept %q, want %q", slices.Sorted(maps.Keys(kept)), slices.Sorted(maps.Keys(want)))
		}
	})
}

// limitSpace leaves the follower less than half of the space that a stream of 600 messages needs.
func (c *lagging) limitSpace() (size int64) {
	used := 0
	streamtest.EachFile(c.T, c.disk, "js", func(_ string, content []byte) { used += len(content) })
	size = int64(used) + 290*messageBytes
	c.disk.SetSpace(size)
	return size
}

// TestCatchingUpWithoutRoomForTwoCopies: the stream keeps its latest 600 messages, so most or all of the follower's are
// outdated. The follower restarts in the middle.
func TestCatchingUpWithoutRoomForTwoCopies(t *testing.T) {
	for _, missed := range []int{500, 700} {
		t.Run(fmt.Sprint("missed ", missed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLagging(t, 600)
				c.publish(missed)
				c.Expect("$JS.API.STREAM.PURGE.S", `{"keep":600}`, `"success":true`)
				size := c.limitSpace()
				needed := min(missed, 600) * messageBytes
				sent, blocked := c.countSent(needed * 3 / 4)
				c.Start(c.away, c.disk)
				time.Sleep(5 * time.Second)
				c.disk = c.Kill(c.away)
				c.disk.SetSpace(size)
				c.Start(c.away, c.disk)
				blocked.Store(false)
				time.Sleep(time.Minute)
				c.expectEqualReplicas()
				if sent.Load() > int64(needed*5/4) {
					t.Errorf("%d bytes were sent for %d", sent.Load(), needed)
				}
			})
		})
	}
}

// TestNeededReplicaKeepsItsFiles: without the third server, the follower's files are the only other ones.
func TestNeededReplicaKeepsItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, 600)
		c.publish(700)
		c.Expect("$JS.API.STREAM.PURGE.S", `{"keep":600}`, `"success":true`)
		time.Sleep(time.Second)
		third := 6 - c.leader - c.away
		fs, had := c.Kill(third), c.segments()
		time.Sleep(10 * time.Second)
		c.limitSpace()
		c.Start(c.away, c.disk)
		time.Sleep(10 * time.Second)
		if now := c.segments(); len(now) < len(had) || !slices.Equal(now[:len(had)], had) {
			t.Errorf("the follower has given up its segments")
		}
		c.Start(third, fs)
		time.Sleep(time.Minute)
		c.expectEqualReplicas()
	})
}

// TestPowerFailsWhileCatchingUp cuts the follower's power again and again, each time a little later after its start.
func TestPowerFailsWhileCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, 600)
		c.publish(500)
		c.Expect("$JS.API.STREAM.PURGE.S", `{"keep":600}`, `"success":true`)
		size := c.limitSpace()
		for changes, done := 1, false; !done; changes += 2 + short.Stride() {
			if changes > 300 {
				t.Fatal("the follower makes no progress")
			}
			c.Start(c.away, c.disk)
			c.disk.CrashAt(c.disk.Changes() + changes)
			time.Sleep(20 * time.Second)
			if s := c.All()[c.away]; s != nil { // the power may also fail between the end of the copy and its report
				p := s.Engine.Partition("A", "S")
				done = p != nil && p.Usage.Last.Load() == uint64(c.published)
			}
			c.disk = c.Kill(c.away)
			c.disk.SetSpace(size)
		}
		c.Start(c.away, c.disk)
		time.Sleep(20 * time.Second)
		c.expectEqualReplicas()
	})
}
