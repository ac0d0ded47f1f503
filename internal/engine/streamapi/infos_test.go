package streamapi_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestListOfOthersStreams: one server responds for all streams, and gets the details from their leaders.
func TestListOfOthersStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.Three(t)
		n := f.Spread()
		var list jsapi.StreamListResponse
		f.Api("STREAM.LIST", "", &list)
		if list.Total != n || len(list.Streams) != n || list.Missing != nil || list.Offline != nil {
			t.Fatalf("%+v", list)
		}
		for i, s := range list.Streams {
			if s.Config.Name != fmt.Sprint("S", i) || s.State.Msgs != 1 {
				t.Errorf("stream %d: %+v", i, s)
			}
		}
		time.Sleep(time.Second) // until the last follower has applied the last message
		var info jsapi.AccountInfoResponse
		f.Api("INFO", "", &info)
		if each := list.Streams[0].State.Bytes; info.Streams != n || info.Storage != uint64(3*n)*each {
			t.Errorf("%d streams with %d bytes on each of three servers: %+v", n, each, info.AccountStats)
		}
	})
}

// TestListWithoutALeader: if the servers of a stream do not respond, the stream is missing from the list, and the
// response is not delayed indefinitely.
func TestListWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.Three(t)
		n := f.Spread()
		var list jsapi.StreamListResponse
		by := f.Api("STREAM.LIST", "", &list)
		f.Mu.Lock()
		for other := range f.Servers { // messages from this server arrive, but no responses
			if other != by {
				f.Cut[[2]consensus.Node{other, by}] = true
			}
		}
		f.Mu.Unlock()
		asked := time.Now()
		f.Servers[by].Api("STREAM.LIST", "", &list)
		if len(list.Streams) == n || len(list.Streams)+len(list.Missing) != n || time.Since(asked) > 3*time.Second {
			t.Errorf("after %s: %d streams, and %q are missing", time.Since(asked), len(list.Streams), list.Missing)
		}
	})
}
