package jetstream_test

import (
	"errors"
	"fmt"
	"strings"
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

// conversion is a cluster whose stream S has one replica, with acknowledged messages that only the journal has.
type conversion struct {
	*streamtest.Cluster
	storage string
	home    consensus.Node
	acked   int
}

func newConversion(t *testing.T, storage string) *conversion {
	c := &conversion{Cluster: streamtest.NewCluster(t, streamtest.WithSmallJournal), storage: storage}
	t.Cleanup(c.KillAll)
	c.Until("$JS.API.STREAM.CREATE.S", c.config(1), `"did_create":true`)
	time.Sleep(time.Second) // until the servers know that all of them have this version
	for range 3 {
		c.publish()
	}
	return c
}

func (c *conversion) config(replicas int) string {
	return fmt.Sprintf(`{"name":"S","subjects":["s"],"storage":%q,"num_replicas":%d}`, c.storage, replicas)
}

func (c *conversion) publish() {
	c.T.Helper()
	c.acked++
	_, c.home = c.Expect("s", fmt.Sprint("message ", c.acked), fmt.Sprintf(`"seq":%d}`, c.acked))
}

// send makes a call without waiting for the answer, which needs the converted stream.
func (c *conversion) send(call, body string) {
	for _, w := range c.All() {
		w.Client.Request("$JS.API."+call, "nobody", nil, []byte(body))
	}
}

func (c *conversion) scale(replicas int) { c.send("STREAM.UPDATE.S", c.config(replicas)) }

func (c *conversion) move() { c.send("STREAM.PEER.REMOVE.S", fmt.Sprintf(`{"peer":"S%d"}`, c.home)) }

// check expects the stream to reach a number of replicas, with all its messages.
func (c *conversion) check(replicas int) {
	c.T.Helper()
	for tries := 0; !hasMoved(c.All()[1].Engine, replicas); tries++ {
		if tries == 30 {
			c.T.Fatalf("the stream does not get %d replicas", replicas)
		}
		time.Sleep(500 * time.Millisecond)
	}
	if list, _ := c.Messages(); len(list) != c.acked {
		c.T.Fatalf("%d messages were acknowledged, and the stream has %q", c.acked, list)
	}
	c.publish()
}

func fillMessages(op disk.Op, name string) error {
	if strings.Contains(name, "messages") && (op == disk.OpWrite || op == disk.OpCreate) {
		return syscall.ENOSPC
	}
	return nil
}

// TestConversionWaitsForSpace: while its checkpoint cannot be written, a stream stays where it is, and works.
func TestConversionWaitsForSpace(t *testing.T) {
	for name, replicas := range map[string]int{"move": 1, "scale up": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newConversion(t, "file")
				c.Expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, `"name":"c"`)
				home := c.home
				c.All()[home].FS.Script(fillMessages)
				if replicas == 1 {
					c.move()
				} else {
					c.scale(replicas)
				}
				for n := range 3 {
					time.Sleep(11 * time.Second)
					c.publish()
					c.Expect("$JS.API.CONSUMER.MSG.NEXT.S.c", "", "message ")
					if c.home != home {
						t.Fatalf("attempt %d: server %d has the stream", n, c.home)
					}
				}
				c.All()[home].FS.Script(nil)
				if c.check(replicas); replicas == 1 && c.home == home {
					t.Error("the stream has not moved")
				}
			})
		})
	}
}

// TestConversionOfAClosedStream: the metadata changes while the stream's server has not opened it, as during a start.
func TestConversionOfAClosedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConversion(t, "file")
		w, limits := c.All()[c.home], streamtest.Unlimited
		w.FS.Script(fillMessages)
		if err := w.Engine.Enable(w.Account, nil); err != nil {
			t.Fatal(err)
		}
		w.FS.Script(nil)
		if leader := c.MetaLeader(); leader.Servers[c.home] != nil { // the meta leader needs the account for the call
			leader.SystemRequest("META.LEADER.STEPDOWN", "")
			time.Sleep(time.Second)
		}
		c.move()
		time.Sleep(time.Second)
		if err := w.Engine.Enable(w.Account, &limits); err != nil {
			t.Fatal(err)
		}
		home := c.home
		if c.check(1); c.home == home {
			t.Error("the stream has not moved")
		}
	})
}

// TestConversionUnderDiskFaults fails each disk operation of the stream's server in turn. A full disk only delays the
// change. Other faults may need a restart, and lose nothing either.
func TestConversionUnderDiskFaults(t *testing.T) {
	t.Parallel()
	broken := errors.New("input/output error")
	for name, fault := range map[string]diskFault{
		"move, full once":       {storage: "file", from: 1, to: 1, err: syscall.ENOSPC, once: true},
		"up, full":              {storage: "file", from: 1, to: 3, err: syscall.ENOSPC},
		"up, full, from memory": {storage: "memory", from: 1, to: 3, err: syscall.ENOSPC, once: true},
		"up, broken":            {storage: "file", from: 1, to: 3, err: broken, once: true, restart: true},
		"down, full":            {storage: "file", from: 3, to: 1, err: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := int64(1)
			for reached := true; reached && !t.Failed(); at++ {
				synctest.Test(t, func(t *testing.T) { reached = fault.run(t, at) })
			}
			if at < 4 {
				t.Errorf("only %d operations were tried", at)
			}
		})
	}
}

type diskFault struct {
	storage  string
	from, to int // replicas; the stream moves if they are equal
	err      error
	once     bool // a single operation outside the journal fails; otherwise all from one on
	restart  bool // the power fails afterwards
}

// affects reports whether the fault can occur in an operation.
func (d diskFault) affects(op disk.Op, name string) bool {
	if strings.Contains(name, "journal") && (d.once || op == disk.OpSync) { // a failed sync ends the journal until a restart
		return false
	}
	needsSpace := op == disk.OpCreate || op == disk.OpWrite || op == disk.OpReserve || op == disk.OpRename || op == disk.OpSync
	return needsSpace || d.restart && op != disk.OpHeld
}

// run fails the operation with the given number, and reports whether there were that many.
func (d diskFault) run(t *testing.T, at int64) (reached bool) {
	c := newConversion(t, d.storage)
	if d.from > 1 {
		c.scale(d.from)
		c.check(d.from)
	}
	home := c.home
	var count atomic.Int64
	c.All()[home].FS.Script(func(op disk.Op, name string) error {
		if !d.affects(op, name) {
			return nil
		}
		n := count.Add(1)
		if n == at {
			t.Logf("operation %d fails: %s %s", at, op, name)
		}
		if n == at || n > at && !d.once {
			return d.err
		}
		return nil
	})
	if d.from == d.to {
		c.move()
	} else {
		c.scale(d.to)
	}
	time.Sleep(time.Second)
	c.All()[home].FS.Script(nil)
	if d.restart {
		c.Start(home, c.Kill(home))
	}
	time.Sleep(time.Second) // until the journal has noticed the space
	c.check(d.to)
	return count.Load() >= at
}

// hasMoved reports whether the metadata lists stream S with that many replicas, after a change that is complete.
func hasMoved(e *jetstream.Engine, replicas int) bool {
	s := e.MetaGroup().Lookup("A", "S")
	return s != nil && s.InitialVoters != nil && s.Move == nil && len(s.Replicas) == replicas
}
