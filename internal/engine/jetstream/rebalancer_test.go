package jetstream_test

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

// TestLeadersComeBack: a restarted server leads its share of the streams again within a minute.
func TestLeadersComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		const streams = 30
		for i := range streams {
			f.Create(fmt.Sprintf(`{"name":"S%d","subjects":["s%d"],"num_replicas":3}`, i, i))
		}
		leaders := func() map[string]int {
			n := map[string]int{}
			for i := range streams {
				n[f.ClusterInfo(fmt.Sprint("S", i)).Leader]++
			}
			return n
		}
		const away = consensus.Node(2)
		fs := f.Kill(away)
		time.Sleep(10 * time.Second)
		if n := leaders(); n["S2"] != 0 || n["S1"]+n["S3"] != streams {
			t.Fatalf("without S2: %v", n)
		}
		f.Start(away, fs)
		const messages = 10 // for each stream, while leaders move
		for i := range streams * messages {
			header := fmt.Sprintf("NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", i)
			if answer, _ := f.RequestWithHeader([]byte(header), fmt.Sprint("s", i%streams), "x"); !strings.Contains(answer, `"seq":`) {
				t.Errorf("message %d: %s", i, answer)
			}
			time.Sleep(time.Minute / streams / messages)
		}
		n := leaders()
		for _, name := range []string{"S1", "S2", "S3"} {
			if n[name] < streams/3-3 {
				t.Errorf("after a minute: %v", n)
			}
		}
		for i := range streams {
			var info jsapi.StreamInfoResponse
			if f.API(fmt.Sprint("STREAM.INFO.S", i), "", &info); info.State.Msgs != messages {
				t.Errorf("S%d has %d messages, and %d were acknowledged", i, info.State.Msgs, messages)
			}
		}
		time.Sleep(time.Minute)
		if later := leaders(); fmt.Sprint(later) != fmt.Sprint(n) {
			t.Errorf("leaders still move: %v, then %v", n, later)
		}
		f.Leaving.Store(1) // it cannot reach its hub
		time.Sleep(time.Minute)
		if n := leaders(); n["S1"] != 0 {
			t.Errorf("S1 shall lead nothing: %v", n)
		}
		f.Leaving.Store(0)
		time.Sleep(time.Minute)
		if n := leaders(); n["S1"] < streams/3-3 {
			t.Errorf("S1 may lead again: %v", n)
		}
	})
}
