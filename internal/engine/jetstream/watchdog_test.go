package jetstream_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// diskFaults are the ways in which the disk of one server can stop storing messages.
var diskFaults = map[string]func(*streamtest.Server){
	"full":    func(s *streamtest.Server) { s.FS.SetSpace(1 << 20) },
	"hanging": func(s *streamtest.Server) { s.DelaySyncs(time.Hour) },
	"failing": func(s *streamtest.Server) {
		s.FS.Script(func(op disk.Op, _ string) error {
			if op == disk.OpWrite {
				return errors.New("input/output error")
			}
			return nil
		})
	},
}

// storeWithin repeats a message until it is acknowledged, and returns the server that has done that.
func storeWithin(f *streamtest.Cluster, limit time.Duration, id string) consensus.Node {
	f.T.Helper()
	began := time.Now()
	for {
		response, by := f.RequestWithHeader([]byte("NATS/1.0\r\nNats-Msg-Id: "+id+"\r\n\r\n"), "s", id)
		if took := time.Since(began); took > limit {
			f.T.Fatalf("message %q after %s: %s", id, took, response)
		}
		if !strings.Contains(response, `"error"`) {
			return by
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// TestLeaderWithBadDisk: the stream continues on the others within three seconds, whether it was busy or asleep, and the
// old leader serves nothing stale.
func TestLeaderWithBadDisk(t *testing.T) {
	for name, fault := range diskFaults {
		for _, idle := range []time.Duration{0, 5 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", idle), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := streamtest.NewCluster(t)
					f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"allow_direct":true}`)
					time.Sleep(2 * time.Second)
					old := storeWithin(f, time.Second, "old")
					time.Sleep(idle)
					sick := f.All()[old]
					fault(sick)
					time.Sleep(20 * time.Millisecond)
					if by := storeWithin(f, 3*time.Second, "new"); by == old {
						t.Fatal("the server with the bad disk has acknowledged a message")
					}
					time.Sleep(time.Second)
					select {
					case got := <-sick.Ask("$JS.API.DIRECT.GET.S.s", ""):
						if strings.HasSuffix(got, "old") {
							t.Errorf("the old leader answers %q", got)
						}
					case <-time.After(3 * time.Second):
					}
					if sick.Engine.Partition("A", "S").IsLeader() || sick.Engine.Health("", "", "") == nil {
						t.Error("the server with the bad disk still leads, or is healthy")
					}
					f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T","num_replicas":3}`, `"name":"T"`)
				})
			})
		}
	}
}

// TestSteadilySlowDisk: no sync takes a second, but a message waits for several of them.
func TestSteadilySlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(2 * time.Second)
		old := storeWithin(f, time.Second, "0")
		f.All()[old].DelaySyncs(900 * time.Millisecond)
		storeWithin(f, 3*time.Second, "1")
		storeWithin(f, 3*time.Second, "2")
		if storeWithin(f, time.Second, "3") == old {
			t.Error("the server with the slow disk still leads")
		}
	})
}

// TestSlowWriteIsForgotten: it is the last write before the cluster goes idle.
func TestSlowWriteIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(2 * time.Second)
		follower := f.All()[storeWithin(f, time.Second, "0")%3+1]
		time.Sleep(time.Second)
		follower.DelaySyncs(2 * time.Second)
		storeWithin(f, time.Second, "1")
		if time.Sleep(1500 * time.Millisecond); follower.Engine.Unfit() == nil {
			t.Fatal("the slow write was not noticed")
		}
		if time.Sleep(20 * time.Second); follower.Engine.Unfit() != nil {
			t.Error(follower.Engine.Unfit())
		}
	})
}

// TestAllDisksAreSlow: nobody hands over, because it would not help.
func TestAllDisksAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		for _, s := range f.All() {
			s.DelaySyncs(2 * time.Second)
		}
		storeWithin(f, 20*time.Second, "first")
		time.Sleep(20 * time.Second)
		log := f.All()[1].Engine.Partition("A", "S").Log()
		term := log.Term()
		for i := range 10 {
			storeWithin(f, 10*time.Second, fmt.Sprint(i))
		}
		if log.Term() != term {
			t.Errorf("there were %d elections", log.Term()-term)
		}
	})
}

// TestAllDisksAreFull: the stream still gets a leader, so that messages can be deleted.
func TestAllDisksAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		leader := storeWithin(f, time.Second, "first")
		for _, s := range f.All() {
			diskFaults["full"](s)
		}
		time.Sleep(time.Second)
		f.Kill(leader)
		f.Expect("$JS.API.STREAM.PURGE.S", "", `"purged":1`)
	})
}

// troubledDisk calls a function before some operations. Unlike a script of disk.Mem, the function may wait.
type troubledDisk struct {
	disk.FS
	before *atomic.Pointer[func(op disk.Op, name string) error]
}

const (
	opList disk.Op = "list"
	opFree disk.Op = "free"
)

func troubled[T any](d troubledDisk, op disk.Op, name string, run func(string) (T, error)) (none T, err error) {
	if before := d.before.Load(); before != nil {
		if err := (*before)(op, name); err != nil {
			return none, err
		}
	}
	return run(name)
}

func (d troubledDisk) List(dir string) ([]disk.Entry, error) {
	return troubled(d, opList, dir, d.FS.List)
}
func (d troubledDisk) Free(dir string) (int64, error) { return troubled(d, opFree, dir, d.FS.Free) }

func (d troubledDisk) Open(name string) (disk.File, error) {
	f, err := troubled(d, disk.OpOpen, name, d.FS.Open)
	return troubledFile{f, d, name}, err
}

func (d troubledDisk) Create(name string) (disk.File, error) {
	f, err := troubled(d, disk.OpCreate, name, d.FS.Create)
	return troubledFile{f, d, name}, err
}

type troubledFile struct {
	disk.File
	d    troubledDisk
	name string
}

func (f troubledFile) WriteAt(p []byte, at int64) (int, error) {
	return troubled(f.d, disk.OpWrite, f.name, func(string) (int, error) { return f.File.WriteAt(p, at) })
}

func (f troubledFile) SyncInPieces() error {
	_, err := troubled(f.d, disk.OpSync, f.name, func(string) (int, error) { return 0, f.File.SyncInPieces() })
	return err
}

// troubledCluster has a stream S with three replicas, on troubled disks.
type troubledCluster struct {
	*streamtest.Cluster
	disks  map[consensus.Node]troubledDisk
	leader consensus.Node
	stored uint64
}

func newTroubledCluster(t *testing.T) *troubledCluster {
	f := &troubledCluster{disks: map[consensus.Node]troubledDisk{}}
	f.Cluster = streamtest.NewCluster(t, func(c *streamtest.Cluster) {
		c.Options = func(o *jetstream.Options) {
			d := troubledDisk{o.FS, new(atomic.Pointer[func(disk.Op, string) error])}
			o.FS, f.disks[o.Members.Node] = d, d
		}
	})
	f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
	time.Sleep(2 * time.Second)
	f.leader = f.store(1)
	return f
}

// store adds messages of 10 KB, each within three seconds, and returns the server that has acknowledged the last one.
func (f *troubledCluster) store(n int) (by consensus.Node) {
	f.T.Helper()
	for range n {
		f.stored++
		by = storeWithin(f.Cluster, 3*time.Second, fmt.Sprint(f.stored, strings.Repeat("x", 5000)))
		time.Sleep(100 * time.Millisecond)
	}
	return by
}

// expectHealed checks that a server is healthy, has each message once, and can make a majority with one other.
func (f *troubledCluster) expectHealed(self consensus.Node) {
	f.T.Helper()
	f.disks[self].before.Store(nil)
	time.Sleep(15 * time.Second)
	e := f.All()[self].Engine
	if fault := cmp.Or(e.Health("", "", ""), e.ClusterHealth(false)); fault != nil || e.Unfit() != nil {
		f.T.Fatalf("%+v, unfit: %v", fault, e.Unfit())
	}
	f.Kill(1 + self%3)
	f.store(1)
	time.Sleep(time.Second)
	if last := e.Partition("A", "S").Usage.Last.Load(); last != f.stored {
		f.T.Errorf("the server has %d of %d messages", last, f.stored)
	}
}

// TestDiskHangsOutsideTheJournal: the leader hands over although its journal works, and recovers.
func TestDiskHangsOutsideTheJournal(t *testing.T) {
	for _, c := range []struct {
		op   disk.Op
		file string
	}{{disk.OpCreate, ".seg"}, {disk.OpWrite, ".seg"}, {disk.OpSync, ".seg"}, {disk.OpWrite, ".state"}, {disk.OpWrite, "catalog"}, {opFree, ""}} {
		t.Run(fmt.Sprint(c.op, " ", c.file), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, works := newTroubledCluster(t), make(chan struct{})
				release := sync.OnceFunc(func() { close(works) })
				defer release()
				f.disks[f.leader].before.Store(new(func(op disk.Op, name string) error {
					if op == c.op && strings.Contains(name, c.file) {
						<-works
					}
					return nil
				}))
				sick := f.All()[f.leader].Engine
				f.store(8)
				sick.Partition("A", "S").Checkpoint(func() {})
				f.All()[f.leader].Tasks.Go("save", func(context.Context) { _ = sick.SaveCatalog() })
				time.Sleep(2 * time.Second)
				if f.store(10) == f.leader || sick.Unfit() == nil || sick.Health("", "", "") == nil {
					t.Fatal("the server with the hanging disk still leads, or is healthy")
				}
				release()
				f.expectHealed(f.leader)
			})
		})
	}
}

// TestOutOfFileDescriptors: the stream continues meanwhile, whether its files were open or not, and the server recovers.
func TestOutOfFileDescriptors(t *testing.T) {
	for role, offset := range map[string]consensus.Node{"leader": 0, "follower": 1} {
		for _, idle := range []time.Duration{0, 2 * time.Minute} {
			t.Run(fmt.Sprint(role, " after ", idle), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newTroubledCluster(t)
					time.Sleep(idle)
					sick := 1 + (f.leader-1+offset)%3
					f.disks[sick].before.Store(new(func(op disk.Op, name string) error {
						if op == disk.OpOpen || op == disk.OpCreate || op == opList {
							return &fs.PathError{Op: string(op), Path: name, Err: syscall.EMFILE}
						}
						return nil
					}))
					f.store(150) // more than a file of the journal holds
					f.expectHealed(sick)
				})
			})
		}
	}
}

// TestStepDownToABadDisk: the stream would pause until that server had handed it back.
func TestStepDownToABadDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(2 * time.Second)
		sick := storeWithin(f, time.Second, "0")%3 + 1
		diskFaults["full"](f.All()[sick])
		storeWithin(f, time.Second, "1")
		time.Sleep(2 * time.Second)
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, sick), "no replacement peer")
	})
}

// TestNewStreamsAvoidABadDisk: that server has the fewest streams, but could not store one.
func TestNewStreamsAvoidABadDisk(t *testing.T) {
	for name, fault := range diskFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := streamtest.NewCluster(t)
				f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
				sick := f.All()[storeWithin(f, 3*time.Second, "old")]
				fault(sick)
				storeWithin(f, 3*time.Second, "new")
				time.Sleep(5 * time.Second)
				for i := range 4 {
					name := fmt.Sprint("ONE", i)
					f.Create(`{"name":"` + name + `"}`)
					if _, by := f.Expect(name, "message", `"seq":1`); f.All()[by] == sick {
						t.Errorf("%s is on the server with the bad disk", name)
					}
				}
			})
		})
	}
}
