package jetstream_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestStreamMovesBack: a stream must leave a server, but is moved back before another server has its messages. They are
// still there.
func TestStreamMovesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true}
		f.Start(1, disk.NewMem())
		f.Start(2, disk.NewMem())
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, `"did_create":true`)
		_, first := f.Request("s", "message")
		for _, leave := range []consensus.Node{first, 3 - first} {
			if answer, _ := f.Request("$JS.API.STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, leave)); !strings.Contains(answer, `"success":true`) {
				t.Fatal(answer)
			}
		}
		time.Sleep(10 * time.Second)
		if list, by := f.Messages(); len(list) != 1 || by != first {
			t.Errorf("server %d has %q; server %d had the message", by, list, first)
		}
		f.AwaitReplicas("S", 1, fmt.Sprint("S", first))
		f.KillAll()
	})
}

// lateDisk is slow to open the files of streams.
type lateDisk struct {
	disk.FS
	late *atomic.Bool
	made *atomic.Int64
}

func (d lateDisk) List(dir string) ([]disk.Entry, error) {
	if strings.Contains(dir, "messages") && d.late.Load() {
		time.Sleep(time.Second)
	}
	return d.FS.List(dir)
}

func (d lateDisk) MakeDir(dir string) error {
	if strings.Contains(dir, "messages") && d.late.Load() {
		d.made.Add(1)
	}
	return d.FS.MakeDir(dir)
}

// TestStreamChangesWhileItOpens: an account gets its streams back while the servers agree on a change to one of them.
// The server opens that stream once.
func TestStreamChangesWhileItOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late atomic.Bool
		var made atomic.Int64
		f := &streamtest.Cluster{T: t, WrapDisk: func(fs disk.FS) disk.FS { return lateDisk{fs, &late, &made} }}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("s", "message", `"seq":1`)
		others := &streamtest.Cluster{T: t, Servers: f.All()}
		delete(others.Servers, 3)
		w, limits := f.All()[3], streamtest.Unlimited
		if err := w.Engine.Enable(w.Account, nil); err != nil {
			t.Fatal(err)
		}
		others.Until("s", "message", `"seq":2`)
		late.Store(true)
		w.Tasks.Go("enable", func(context.Context) {
			if err := w.Engine.Enable(w.Account, &limits); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Millisecond)
		others.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":100}`, `"max_msgs":100`)
		time.Sleep(time.Minute)
		late.Store(false)
		if n := made.Load(); n != 1 {
			t.Errorf("the stream was opened %d times", n)
		}
		if fault := w.Engine.Health("A", "S", ""); fault != nil {
			t.Errorf("%+v", fault)
		}
		f.KillAll()
	})
}

// TestDeletedStreamStaysAway: restarted servers replay the creation and deletion of a stream. None opens it.
func TestDeletedStreamStaysAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late atomic.Bool
		var made atomic.Int64
		f := &streamtest.Cluster{T: t, WrapDisk: func(fs disk.FS) disk.FS { return lateDisk{fs, &late, &made} }}
		for self := range consensus.Node(3) {
			f.Start(self+1, disk.NewMem())
		}
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		for n := range 10 { // make the replay take a while
			f.Until("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":3,"max_msgs":%d,"metadata":{"text":%q}}`, n+1, strings.Repeat("x", 50_000)), fmt.Sprintf(`"max_msgs":%d,`, n+1))
		}
		f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		time.Sleep(10 * time.Second)
		for range 2 {
			disks := map[consensus.Node]*disk.Mem{}
			for self := range f.All() {
				disks[self] = f.Kill(self)
			}
			late.Store(true)
			for self, fs := range disks {
				f.Start(self, fs)
			}
			time.Sleep(time.Minute)
		}
		if n := made.Load(); n != 0 {
			t.Errorf("a deleted stream was made %d times", n)
		}
		f.KillAll()
	})
}

// TestStreamCannotBeOpened: a server's disk refuses the files of a new stream. The server reports that, and has the
// stream after a restart.
func TestStreamCannotBeOpened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		w := f.All()[3]
		w.FS.Script(func(_ disk.Op, name string) error {
			if strings.Contains(name, "messages/") {
				return errors.New("input/output error")
			}
			return nil
		})
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		f.Until("s", "message", `"seq":1`)
		time.Sleep(time.Second) // the other two do not wait for this server
		if fault := w.Engine.Health("A", "S", ""); fault == nil || !strings.Contains(fault.Error, "input/output error") {
			t.Errorf("%+v", fault)
		}
		w.FS.Script(nil)
		f.Start(3, f.Kill(3))
		time.Sleep(10 * time.Second)
		if fault := f.All()[3].Engine.Health("A", "S", ""); fault != nil {
			t.Errorf("after a restart: %+v", fault)
		}
		f.KillAll()
	})
}

// TestStreamMovesFarAway: the servers that a stream moves to respond slowly. The old ones keep the messages until the
// move is complete.
func TestStreamMovesFarAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 3, GatewayDelay: 100 * time.Millisecond,
			Clusters: map[consensus.Node]string{1: "A", 2: "A", 3: "A", 4: "B", 5: "B", 6: "B"}}
		for self := range consensus.Node(6) {
			f.Start(self+1, disk.NewMem())
		}
		const config = `{"name":"S","subjects":["s"],"num_replicas":3,"placement":{"cluster":%q}}`
		f.Until("$JS.API.STREAM.CREATE.S", fmt.Sprintf(config, "A"), `"did_create":true`)
		for range 20 {
			f.Request("s", "message")
		}
		for _, to := range []string{"B", "A"} {
			f.Until("$JS.API.STREAM.UPDATE.S", fmt.Sprintf(config, to), `"num_replicas":3`)
			f.Until("$JS.API.STREAM.INFO.S", "", fmt.Sprintf(`"cluster":{"name":%q`, to))
			f.Until("$JS.API.STREAM.INFO.S", "", `"messages":20`)
		}
		f.KillAll()
	})
}
