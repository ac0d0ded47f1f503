package jetstream_test

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// TestHealthIsRememberedUntilAChange: a second check visits no stream, but the next one notices a stopped replica.
func TestHealthIsRememberedUntilAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTroubledCluster(t)
		time.Sleep(2 * time.Minute)
		follower := 1 + f.leader%3
		e := f.All()[follower].Engine
		if fault := e.ClusterHealth(false); fault != nil {
			t.Fatal(fault.Error)
		}
		first := e.LastSurvey()
		time.Sleep(time.Minute)
		if fault := e.ClusterHealth(false); fault != nil || e.LastSurvey() != first {
			t.Fatalf("an idle server has visited its streams again: %+v", fault)
		}
		f.disks[follower].before.Store(new(func(op disk.Op, name string) error {
			if op == opList {
				return &fs.PathError{Op: string(op), Path: name, Err: errors.New("input/output error")}
			}
			return nil
		}))
		f.store(1)
		if e.ClusterHealth(false) == nil {
			t.Error("the server is healthy, although its replica is stopped")
		}
		f.expectHealed(follower)
	})
}

// TestNewStreamIsHealthy: no server fails a probe while a stream opens its replicas and elects its first leader.
func TestNewStreamIsHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Delay = 10 * time.Millisecond })
		time.Sleep(10 * time.Second)
		for _, leader := range f.MetaLeader().All() {
			for created := leader.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3}`); len(created) == 0; time.Sleep(time.Millisecond) {
				for self, s := range f.All() {
					if fault := s.Engine.ClusterHealth(false); fault != nil {
						t.Fatalf("server %d: %s", self, fault.Error)
					}
				}
			}
		}
	})
}
