package partition_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// damage changes a byte in the middle of each file of the given kind.
func damage(t *testing.T, fs *disk.Mem, kind string) (files int) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		list, _ := fs.List(filepath.Join("js/messages", dir.Name))
		for _, entry := range list {
			if !strings.HasSuffix(entry.Name, kind) {
				continue
			}
			f, err := fs.Open(filepath.Join("js/messages", dir.Name, entry.Name))
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1)
			_, _ = f.ReadAt(b, entry.Size/2)
			b[0]++
			if _, err := f.WriteAt(b, entry.Size/2); err != nil {
				t.Fatal(err)
			}
			f.Close()
			files++
		}
	}
	return files
}

// TestDamagedReplicaIsRepaired: a server with damaged files gets the stream from the others automatically.
func TestDamagedReplicaIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 20 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		for self := range consensus.Node(3) {
			self++
			fs := f.Kill(self).Restart(1)
			if damage(t, fs, ".state") == 0 {
				t.Fatal("there is no file to damage")
			}
			f.Start(self, fs)
			f.Expect("s", "meanwhile", `"seq"`)
			want := describeStream(f)
			time.Sleep(time.Minute)
			if f.Snapshots.Load() != int64(self) {
				t.Fatal("the damage was not noticed")
			}
			if fault := f.All()[self].Engine.Health("A", "S", ""); fault != nil {
				t.Fatalf("server %d: %s", self, fault.Error)
			}
			makeLeader(f, self)
			if got := describeStream(f); got != want {
				t.Errorf("server %d has\n%.2000s\nwant\n%.2000s", self, got, want)
			}
			time.Sleep(2 * time.Minute)
		}
		f.KillAll()
	})
}

// TestDamagedReplicaIsNotHealthy: the next server must not be restarted before a damaged replica has been repaired,
// which takes only seconds.
func TestDamagedReplicaIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("s", "message", `"seq"`)
		time.Sleep(2 * time.Minute) // until there are checkpoints
		makeLeader(f, 1)
		fs := f.Kill(2).Restart(1)
		if damage(t, fs, ".state") == 0 {
			t.Fatal("there is no file to damage")
		}
		f.Start(2, fs)
		engine, began := f.All()[2].Engine, time.Now()
		for time.Since(began) < 5*time.Second {
			if engine.Health("A", "S", "") != nil && engine.ClusterHealth(false) == nil && engine.Health("A", "S", "") != nil {
				t.Fatal("the server is healthy with a damaged replica")
			}
			time.Sleep(50 * time.Millisecond)
		}
		if f.Snapshots.Load() != 1 {
			t.Error("the damage was not noticed")
		}
		if fault := engine.ClusterHealth(false); fault != nil {
			t.Errorf("after five seconds: %s", fault.Error)
		}
		f.KillAll()
	})
}

// TestDamagedMessageIsRepaired: the leader finds a damaged message when a client requests it.
func TestDamagedMessageIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
		for range 20 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		want := describeStream(f)
		fs := f.Kill(2).Restart(1)
		if damage(t, fs, ".seg") == 0 {
			t.Fatal("there is no file to damage")
		}
		f.Start(2, fs)
		time.Sleep(time.Minute)
		makeLeader(f, 2)
		for seq := range 20 { // some of them cannot be read
			f.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
		}
		time.Sleep(time.Minute)
		if fault := f.All()[2].Engine.Health("A", "S", ""); fault != nil {
			t.Fatalf("server 2: %s", fault.Error)
		}
		makeLeader(f, 2)
		if got := describeStream(f); got != want {
			t.Errorf("server 2 has\n%.2000s\nwant\n%.2000s", got, want)
		}
		f.KillAll()
	})
}

// TestDamageIsRepairedBeforeScalingDown: nobody has read the damaged message on the replica that stays.
func TestDamageIsRepairedBeforeScalingDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		for range 20 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		fs := f.Kill(2).Restart(1)
		if damage(t, fs, ".seg") == 0 {
			t.Fatal("there is no file to damage")
		}
		f.Start(2, fs)
		time.Sleep(time.Minute)
		makeLeader(f, 2)
		f.Expect("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":1}`, `"num_replicas":1`)
		time.Sleep(time.Minute)
		for node, s := range f.All() {
			if has := s.Engine.Partition("A", "S") != nil; has != (node == 2) {
				t.Errorf("server %d has a replica: %t", node, has)
			}
		}
		for seq := range 20 {
			f.Expect("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1), `"data"`)
		}
		f.KillAll()
	})
}

// newLoggedCluster has a stream S with a consumer and 20 messages, in two checkpoints. The journals no longer have them.
// Server 1 leads.
func newLoggedCluster(t *testing.T) (*streamtest.Cluster, *testkit.Log) {
	log := &testkit.Log{}
	f := streamtest.NewCluster(t, streamtest.WithSmallJournal, func(c *streamtest.Cluster) { c.Options = streamtest.LogTo(log) })
	f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
	f.Create(`{"name":"FILLER","num_replicas":3,"max_msgs":1}`)
	f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`, `"name":"c"`)
	makeLeader(f, 1)
	for range 2 {
		for range 10 {
			f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(3 * time.Minute)
	}
	for range 100 {
		f.Expect("FILLER", strings.Repeat("x", 10_000), `"seq"`)
		time.Sleep(10 * time.Millisecond)
	}
	return f, log
}

// streamDir is the directory of S.
func streamDir(f *streamtest.Cluster) string {
	return catalog.MessagesDir("js", f.All()[1].Engine.Partition("A", "S").ID)
}

// expectRepaired checks that a server is healthy, and has the same as the others.
func expectRepaired(f *streamtest.Cluster, self consensus.Node, log *testkit.Log) {
	f.T.Helper()
	if fault := f.All()[self].Engine.Health("A", "S", ""); fault != nil {
		f.T.Fatalf("server %d: %s\nlog: %s", self, fault.Error, strings.Join(log.Lines(), "\n"))
	}
	makeLeader(f, 1+self%3)
	want := describeStream(f)
	makeLeader(f, self)
	if got := describeStream(f); got != want {
		f.T.Errorf("server %d has\n%.2000s\nwant\n%.2000s", self, got, want)
	}
}

// harm is something that happens to the first file of a kind in a stream's directory, or to all if kind is empty.
type harm struct {
	name, kind string
	change     func(content []byte) []byte // nil deletes the file
}

func flipBit(content []byte) []byte {
	content[len(content)/2] ^= 1
	return content
}

func cutInHalf(content []byte) []byte { return content[:len(content)/2] }

var harms = []harm{
	{"flipped bit in the state", ".state", flipBit},
	{"truncated state", ".state", cutInHalf},
	{"state without its last checkpoint", ".state", func(b []byte) []byte { return b[:bytes.LastIndex(b, []byte("\xd0part"))] }},
	{"deleted state", ".state", nil},
	{"flipped bit in a segment", ".seg", flipBit},
	{"truncated segment", ".seg", cutInHalf},
	{"deleted segment", ".seg", nil},
	{"deleted directory", "", nil},
}

// do returns the name and the content of the file, if it still exists.
func (h harm) do(t *testing.T, fs *disk.Mem, dir string) (name string, content []byte) {
	t.Helper()
	if h.kind == "" {
		if err := replica.RemoveAll(fs, dir); err != nil {
			t.Fatal(err)
		}
		return "", nil
	}
	streamtest.EachFile(t, fs, dir, func(file string, b []byte) {
		if name == "" && strings.HasSuffix(file, h.kind) {
			name, content = file, b
		}
	})
	var err error
	if h.change == nil {
		name, err = "", fs.Remove(name)
	} else {
		content = h.change(content)
		err = disk.Replace(fs, name, content)
	}
	if err != nil {
		t.Fatal(err)
	}
	return name, content
}

// TestFollowerRepairsAnyFile: no client reads from the follower.
func TestFollowerRepairsAnyFile(t *testing.T) {
	for _, h := range harms {
		for _, when := range []string{"stopped", "idle"} {
			t.Run(h.name+" while "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testRepair(t, h, when == "stopped") })
			})
		}
	}
}

func testRepair(t *testing.T, h harm, stopped bool) {
	f, log := newLoggedCluster(t)
	fs := f.All()[2].FS
	if stopped {
		fs = f.Kill(2)
	}
	name, content := h.do(t, fs, streamDir(f))
	if stopped {
		f.Start(2, fs)
	}
	switch {
	case h.name == "flipped bit in a segment":
		time.Sleep(time.Hour + time.Minute) // until the first scrub
	case !stopped:
		f.Expect("s", "wakes the stream", `"seq"`)
	case f.All()[2].Engine.Health("A", "S", "") == nil && log.Count("was copied") == 0:
		t.Error("the replica has started with less than it had")
	}
	time.Sleep(5 * time.Second)
	if log.Count(`Stream "S"`, "was copied") != 1 {
		t.Fatalf("log: %s", strings.Join(log.Lines(), "\n"))
	}
	if name != "" {
		kept, err := disk.Read(fs, name+".damaged")
		if err != nil || !bytes.Equal(kept, content) || log.Count("is kept as "+name+".damaged") != 1 {
			t.Errorf("the damaged file was not kept: %v\nlog: %s", err, strings.Join(log.Lines(), "\n"))
		}
	}
	expectRepaired(f, 2, log)
}

// failFiles makes operations on the files of streams fail, until the result is set to false.
func failFiles(fs *disk.Mem, err error, ops ...disk.Op) *atomic.Bool {
	failing := new(atomic.Bool)
	failing.Store(true)
	fs.Script(func(op disk.Op, name string) error {
		if failing.Load() && slices.Contains(ops, op) && strings.Contains(name, "messages") {
			return err
		}
		return nil
	})
	return failing
}

// passingFaults take a replica offline while it wakes, or while it applies commands.
var passingFaults = []struct {
	name  string
	awake bool
	err   error
	ops   []disk.Op
}{
	{"no file descriptors", false, syscall.EMFILE, []disk.Op{disk.OpOpen, disk.OpCreate}},
	{"reading fails", false, syscall.EIO, []disk.Op{disk.OpRead}},
	{"writing fails", true, syscall.EIO, []disk.Op{disk.OpWrite, disk.OpCreate}},
}

// TestOfflineLeaderHandsOverAndReopens: the stream works in the meantime, and the replica needs no copy.
func TestOfflineLeaderHandsOverAndReopens(t *testing.T) {
	for _, c := range passingFaults {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, log := newLoggedCluster(t)
				if makeLeader(f, 1); c.awake {
					f.Expect("s", "awake", `"seq"`)
				} else {
					time.Sleep(3 * time.Minute)
				}
				s := f.All()[1]
				failing := failFiles(s.FS, c.err, c.ops...)
				s.Ask("s", strings.Repeat("x", 70_000))
				time.Sleep(time.Second)
				if log.Count(`"S"`, "is offline") == 0 || s.Engine.Partition("A", "S").IsLeader() {
					t.Fatalf("the replica is online, or still leads; log: %q", log.Lines())
				}
				for range 5 {
					if _, by := f.Expect("s", "meanwhile", `"seq"`); by == 1 {
						t.Error("the offline replica has answered")
					}
					time.Sleep(time.Second)
				}
				failing.Store(false)
				time.Sleep(11 * time.Second)
				expectRepaired(f, 1, log)
				if log.Count("is online again") == 0 || log.Count("was copied") > 0 {
					t.Errorf("log: %q", log.Lines())
				}
			})
		})
	}
}

// TestUnreadableStateIsReplaced: reopening never succeeds, so the replica gets a copy after all.
func TestUnreadableStateIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, log := newLoggedCluster(t)
		fs := f.All()[2].FS
		state, _ := harm{kind: ".state", change: bytes.Clone}.do(t, fs, streamDir(f))
		fs.Script(func(op disk.Op, name string) error {
			if op == disk.OpRead && name == state {
				return syscall.EIO
			}
			return nil
		})
		f.Expect("s", "wakes the stream", `"seq"`)
		time.Sleep(time.Minute)
		expectRepaired(f, 2, log)
	})
}

// TestDeletedFilesAreNoticedByACheckpoint: the stream is busy, and the files that it has open still accept writes.
func TestDeletedFilesAreNoticedByACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, log := newLoggedCluster(t)
		f.Expect("s", "wakes the stream", `"seq"`)
		time.Sleep(time.Second)
		harm{kind: ".state"}.do(t, f.All()[2].FS, streamDir(f))
		time.Sleep(90 * time.Second)
		if log.Count(`Stream "S"`, "was copied") != 1 {
			t.Fatalf("log: %s", strings.Join(log.Lines(), "\n"))
		}
		expectRepaired(f, 2, log)
	})
}

// TestUnreplicatedStreamReopens: it has everything that was acknowledged, and its consumer continues.
func TestUnreplicatedStreamReopens(t *testing.T) {
	for _, c := range passingFaults {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				defer func() { w.Stop() }()
				w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
				w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
				if w.Call("s", "first"); !c.awake {
					time.Sleep(3 * time.Minute)
				}
				failing := failFiles(w.FS, c.err, c.ops...)
				if answer := w.Call("s", strings.Repeat("x", 70_000)); !strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
				time.Sleep(5 * time.Second)
				failing.Store(false)
				time.Sleep(11 * time.Second)
				if answer := w.Call("s", "second"); strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
				n := int(w.StreamInfo("S").State.Msgs)
				if got := w.Pull(n); got["first"] == "" || got["second"] == "" {
					t.Errorf("the consumer has delivered %.100q", slices.Collect(maps.Keys(got)))
				}
				w = w.Kill()
				w.AwaitMessages("S", uint64(n))
			})
		})
	}
}

// TestUnreplicatedStreamDoesNotReopenWithLess: its files were deleted while it was offline.
func TestUnreplicatedStreamDoesNotReopenWithLess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.Call("s", "first")
		time.Sleep(3 * time.Minute)
		failing := failFiles(w.FS, syscall.EMFILE, disk.OpOpen)
		w.Call("s", "refused")
		failing.Store(false)
		harm{}.do(t, w.FS, catalog.MessagesDir("js", w.Engine.Partition("A", "S").ID))
		time.Sleep(time.Minute)
		if answer := w.Call("s", "second"); !strings.Contains(answer, "is missing") {
			t.Error(answer)
		}
	})
}

// laggingDisk takes some time for each sync of the journal.
type laggingDisk struct {
	disk.FS
	lag *atomic.Int64
}

type laggingFile struct {
	disk.File
	lag *atomic.Int64
}

func (d laggingDisk) Open(name string) (disk.File, error)   { return d.wrap(name, d.FS.Open) }
func (d laggingDisk) Create(name string) (disk.File, error) { return d.wrap(name, d.FS.Create) }

func (d laggingDisk) wrap(name string, open func(string) (disk.File, error)) (disk.File, error) {
	f, err := open(name)
	if err != nil || !strings.Contains(name, "journal") {
		return f, err
	}
	return laggingFile{f, d.lag}, nil
}

func (f laggingFile) Sync() error {
	time.Sleep(time.Duration(f.lag.Load()))
	return f.File.Sync()
}

// TestFollowerReopensUnderLoad: at any moment, some of its entries are waiting for the disk.
func TestFollowerReopensUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lag := new(atomic.Int64)
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		fs := f.Kill(2)
		f.WrapDisk = func(fs disk.FS) disk.FS { return laggingDisk{fs, lag} }
		f.Start(2, fs)
		time.Sleep(5 * time.Second)
		makeLeader(f, 1)
		lag.Store(int64(50 * time.Millisecond))
		failing := failFiles(fs, syscall.EIO, disk.OpCreate)
		follower := f.All()[2].Engine.Partition("A", "S")
		for n := 0; follower.Fault() == nil; n++ {
			if f.All()[1].Call("s", strings.Repeat("x", 5000)); n == 100 {
				t.Fatal("the follower does not go offline")
			}
			time.Sleep(13 * time.Millisecond)
		}
		failing.Store(false)
		for n := 0; follower.Fault() != nil; n++ {
			if f.All()[1].Call("s", "more"); n == 200 {
				t.Fatal("the follower stays offline")
			}
			time.Sleep(13 * time.Millisecond)
		}
		lag.Store(0)
	})
}

// TestReopeningWaitsForTheJournal: the stream goes offline while one of its commands is still being written. Its index
// must not be given to another command.
func TestReopeningWaitsForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lag := new(atomic.Int64)
		w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.FS = laggingDisk{o.FS, lag} })
		defer func() { w.Stop() }()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		w.Call("s", strings.Repeat("x", 60_000))
		lag.Store(int64(3 * time.Second))
		failing := failFiles(w.FS, syscall.EIO, disk.OpCreate)
		w.Ask("s", strings.Repeat("x", 10_000)) // needs a new segment
		time.Sleep(time.Second)
		w.Ask("s", "pending")
		time.Sleep(2100 * time.Millisecond)
		failing.Store(false)
		lag.Store(0)
		p := w.Engine.Partition("A", "S")
		if p.Fault() == nil {
			t.Fatal("the stream is not offline")
		}
		w.Until("the stream is online", func() bool { return p.Fault() == nil })
		w.Call("s", "last")
		want := w.AwaitMessages("S", 4)
		w = w.Kill()
		if got := w.AwaitMessages("S", 4); !slices.Equal(got, want) {
			t.Errorf("after a restart, the stream has %.20q, want %.20q", got, want)
		}
	})
}

// leadWithDamage stores 20 messages in S, damages one on server 2, and makes that server the leader.
func leadWithDamage(t *testing.T, f *streamtest.Cluster) {
	t.Helper()
	for range 20 {
		f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
	}
	time.Sleep(2 * time.Minute) // until there are checkpoints
	fs := f.Kill(2).Restart(1)
	if damage(t, fs, ".seg") == 0 {
		t.Fatal("the stream has no segment files")
	}
	f.Start(2, fs)
	time.Sleep(10 * time.Second)
	makeLeader(f, 2)
}

// TestDamagedMessageIsNotSkipped: the leader finds a damaged message while it delivers. The consumer gets it from the next
// leader, before those that follow it.
func TestDamagedMessageIsNotSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"none"}}`, `"name":"c"`)
		leadWithDamage(t, f)
		var highest uint64
		for range 2 {
			for _, s := range f.All() {
				arrived := s.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"batch":100,"expires":100000000}`)
				for time.Sleep(3 * time.Second); len(arrived) > 0; {
					reply, _, _ := strings.Cut(<-arrived, "\n")
					if ack, ok := jsapi.ParseAckAddress([]byte(reply)); ok && ack.StreamSeq > highest+1 {
						t.Fatalf("message %d follows message %d", ack.StreamSeq, highest)
					} else if ok {
						highest = max(highest, ack.StreamSeq)
					}
				}
			}
		}
		if highest != 20 {
			t.Errorf("%d of 20 messages were delivered", highest)
		}
	})
}

// TestNoFileDescriptorIsNoDamage: a segment cannot be opened for a moment.
func TestNoFileDescriptorIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) {
			c.Options = func(o *jetstream.Options) { streamtest.LogTo(log)(o); o.SegmentBytes = 64 << 10 }
		})
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		var leader consensus.Node
		for range 100 {
			_, leader = f.Expect("s", strings.Repeat("x", 10_000), `"seq"`)
		}
		time.Sleep(2 * time.Minute) // until there are checkpoints
		p := f.All()[leader].Engine.Partition("A", "S")
		scan := func() error { _, _, err := p.Scan(0, func(*stream.Message) bool { return true }); return err }
		if err := scan(); err != nil { // it leaves the indexes in memory, and only a few files open
			t.Fatal(err)
		}
		failing := failFiles(f.All()[leader].FS, syscall.EMFILE, disk.OpOpen)
		if err := scan(); !errors.Is(err, syscall.EMFILE) {
			t.Fatalf("reading has returned %v", err)
		}
		failing.Store(false)
		time.Sleep(time.Minute)
		if log.Count("damaged here") > 0 {
			t.Error("the stream was replaced by a copy")
		}
	})
}

// TestDamagedLeaderAnswersItsPublishers: their messages are in the log when it finds the damage, and stops leading.
func TestDamagedLeaderAnswersItsPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		leadWithDamage(t, f)
		f.Mu.Lock()
		f.Delay, f.InOrder = 40*time.Millisecond, true
		f.Mu.Unlock()
		s := f.All()[2]
		p := s.Engine.Partition("A", "S")
		var answers []<-chan string
		for i := 0; i <= 20 || p.Accepts(); i++ {
			answers = append(answers, s.Ask("s", "message"))
			if time.Sleep(5 * time.Millisecond); i == 20 {
				if _, err := p.CheckSome(0, 1<<20); err == nil {
					t.Fatal("the damage was not found")
				}
				synctest.Wait()
			}
		}
		time.Sleep(5 * time.Second)
		for i, answer := range answers {
			if len(answer) == 0 {
				t.Errorf("message %d of %d has no answer", i+1, len(answers))
			}
		}
	})
}
