package streamapi_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// TestStoppingServerPassesCallsOn: only the old leader keeps a call that arrives during its hand-over, so it must not stop
// before it knows the new one.
func TestStoppingServerPassesCallsOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		_, leader := f.Expect("s", "", `"seq":1`)
		s := f.All()[leader]
		var resent atomic.Bool
		s.Client.Subscribe("$JS.API.STREAM.PURGE.S", "", func(m *local.Msg) {
			if wire.Field(m.Header, "Dunlin-Again") != nil {
				resent.Store(true)
			}
		})
		f.Mu.Lock()
		f.Delay = 20 * time.Millisecond
		f.Mu.Unlock()
		s.Engine.Partition("A", "S").Group.HandOver()
		s.Ask("$JS.API.STREAM.PURGE.S", "")
		s.Engine.HandOver()
		if synctest.Wait(); !resent.Load() {
			t.Error("the server would stop with the call")
		}
	})
}

// TestRepetitionDoesNotOvertake: just after an election, a follower repeats a read that is also on its way to the leader.
// The leader only recognises the two as one call if the client's comes first.
func TestRepetitionDoesNotOvertake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		time.Sleep(time.Second)
		_, leader := f.Expect("s", "", `"seq":1`)
		s := f.All()[leader]
		var resent atomic.Bool
		s.Client.Subscribe("$JS.API.CONSUMER.NAMES.S", "", func(m *local.Msg) {
			if wire.Field(m.Header, "Dunlin-Again") != nil {
				resent.Store(true)
			}
		})
		s.Engine.Partition("A", "S").Group.HandOver()
		time.Sleep(100 * time.Millisecond)
		s.Ask("$JS.API.CONSUMER.NAMES.S", "")
		if synctest.Wait(); resent.Load() {
			t.Error("the call is repeated at once")
		}
		if time.Sleep(50 * time.Millisecond); !resent.Load() {
			t.Error("the call is not repeated")
		}
	})
}
