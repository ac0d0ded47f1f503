package streamapi_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestListOfRemoteStreams: one server responds for all streams, and gets the details from their leaders.
func TestListOfRemoteStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		n := spreadStreams(f)
		var list jsapi.StreamListResponse
		f.API("STREAM.LIST", "", &list)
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
		f.API("INFO", "", &info)
		if each := list.Streams[0].State.Bytes; info.Streams != n || info.Storage != uint64(3*n)*each {
			t.Errorf("%d streams with %d bytes on each of three servers: %+v", n, each, info.AccountStats)
		}
	})
}

// TestListWithoutALeader: if the servers of a stream do not respond, the stream is missing from the list, and the
// response is not delayed indefinitely.
func TestListWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		n := spreadStreams(f)
		var list jsapi.StreamListResponse
		by := f.API("STREAM.LIST", "", &list)
		f.Mu.Lock()
		for other := range f.Servers { // messages from this server arrive, but no responses
			if other != by {
				f.Cut[[2]consensus.Node{other, by}] = true
			}
		}
		f.Mu.Unlock()
		asked := time.Now()
		f.Servers[by].API("STREAM.LIST", "", &list)
		if len(list.Streams) == n || len(list.Streams)+len(list.Missing) != n || time.Since(asked) > 3*time.Second {
			t.Errorf("after %s: %d streams, and %q are missing", time.Since(asked), len(list.Streams), list.Missing)
		}
	})
}

// spreadStreams creates the streams S0 to S3 with a message each. They do not all have the same leader.
func spreadStreams(f *streamtest.Cluster) (n int) {
	f.T.Helper()
	leaders := map[consensus.Node]bool{}
	for ; n < 4; n++ {
		name := fmt.Sprint("S", n)
		f.API("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":3}`, name, strings.ToLower(name)), new(jsapi.StreamCreateResponse))
		answer, _ := f.RequestWithHeader([]byte("NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"), strings.ToLower(name), "0123456789")
		if !strings.Contains(answer, `"seq":1`) {
			f.T.Fatal(answer)
		}
	}
	for range 100 {
		clear(leaders)
		for i := range n {
			leaders[f.API(fmt.Sprint("STREAM.INFO.S", i), "", new(jsapi.StreamInfoResponse))] = true
		}
		if len(leaders) > 1 {
			return n
		}
		f.API("STREAM.LEADER.STEPDOWN.S0", "", new(jsapi.Done))
		time.Sleep(time.Second)
	}
	f.T.Fatalf("one server leads all streams: %v", leaders)
	return n
}
