package jetstream_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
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
