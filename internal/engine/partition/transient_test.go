package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestAConsumerThatEndedWithTheServerStaysAway kills the server twice. The second replay must not store messages for a
// consumer that had already ended when they arrived. With max_msgs, they would displace messages that others still
// need.
func TestAConsumerThatEndedWithTheServerStaysAway(t *testing.T) {
	for _, later := range []bool{false, true} { // consumer from the start, or after the first restart
		t.Run(fmt.Sprint(later), func(t *testing.T) {
			w := streamtest.Start(t, disk.NewMem())
			const config = `{"name":"S","subjects":["s.*"],"max_msgs":2,"retention":%q}`
			retention := map[bool]string{false: "interest", true: "limits"}[later]
			w.API("STREAM.CREATE.S", fmt.Sprintf(config, retention), nil)
			w.API("CONSUMER.CREATE.S.a", `{"stream_name":"S","config":{"durable_name":"a","ack_policy":"explicit","filter_subject":"s.a"}}`, nil)
			w.API("CONSUMER.CREATE.S.b", `{"stream_name":"S","config":{"name":"b","ack_policy":"none","mem_storage":true,"filter_subject":"s.b","inactive_threshold":3600000000000}}`, nil)
			w = w.Kill()
			if later {
				w.API("STREAM.UPDATE.S", fmt.Sprintf(config, "interest"), nil)
			}
			for _, subject := range []string{"s.a", "s.b", "s.b"} {
				if answer := w.Call(subject, "x"); strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
			}
			for range 2 {
				w = w.Kill()
				var info jsapi.StreamInfoResponse
				w.API("STREAM.INFO.S", "", &info)
				if s := info.State; s.Msgs != 1 || s.FirstSeq != 1 || s.LastSeq != 3 || s.Consumers != 1 {
					t.Errorf("%d messages from %d to %d for %d consumers, want the one of the durable consumer", s.Msgs, s.FirstSeq, s.LastSeq, s.Consumers)
				}
			}
			w.Stop()
		})
	}
}

// TestWatchersAreNotifiedOfANewLeader: a consumer without a name ends when its stream gets a new leader. Its client is told at
// once, and creates another one.
func TestWatchersAreNotifiedOfANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		missed := make(chan time.Time, 100)
		for _, w := range f.All() {
			w.Client.Subscribe("watch", "", func(m *local.Msg) {
				if strings.Contains(string(m.Header), "Nats-Last-Consumer: 9007199254740991") {
					missed <- time.Now()
				}
			})
		}
		f.API("CONSUMER.CREATE.S.w", `{"stream_name":"S","config":{"name":"w","deliver_subject":"watch","ack_policy":"none","mem_storage":true,"num_replicas":1,"idle_heartbeat":5000000000,"flow_control":true,"inactive_threshold":300000000000}}`, new(jsapi.ConsumerResponse))
		time.Sleep(time.Second)
		f.ExpectError("STREAM.LEADER.STEPDOWN.S", "", `"success":true`)
		asked := time.Now()
		select {
		case at := <-missed:
			if at.Sub(asked) > time.Second {
				t.Errorf("told after %s", at.Sub(asked))
			}
		case <-time.After(time.Minute):
			t.Error("the client is not told")
		}
	})
}
