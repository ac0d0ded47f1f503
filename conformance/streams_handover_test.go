package conformance

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TestCallsDuringHandOver: the leader of a stream changes repeatedly. Every request made during a change is executed
// once and answered quickly.
func TestCallsDuringHandOver(t *testing.T) {
	t.Parallel()
	const rounds, each = 10, 5
	c := serveCluster(t, "ddd", setup{node: withStreams, seedAll: true})
	js := streamsAt(t, c, 0)
	placesThree(t, js)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
	must(t, err)
	_, err = js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"})
	must(t, err)
	for range rounds * each * 3 {
		_, err := js.Publish(t.Context(), "s", nil)
		must(t, err)
	}
	clients, seq := c.dialAll(), 0
	for round := range rounds {
		within(t, formed, "the leader is not new", func() bool {
			s, err := js.Stream(t.Context(), "S")
			must(t, err)
			led := s.CachedInfo().Cluster.LeaderSince
			return led != nil && time.Since(*led) > 500*time.Millisecond
		})
		_, err := clients[0].Request("$JS.API.STREAM.LEADER.STEPDOWN.S", nil, 5*time.Second)
		must(t, err)
		var all sync.WaitGroup
		for node, nc := range clients {
			for range each {
				seq++
				for _, call := range [][2]string{{"STREAM.INFO.S"}, {"CONSUMER.INFO.S.c"}, {"CONSUMER.NAMES.S"}, {"STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq)}} {
					all.Go(func() {
						answer, err := nc.Request("$JS.API."+call[0], []byte(call[1]), 5*time.Second)
						switch {
						case err != nil:
							t.Errorf("round %d, %s %s at node %d: %v", round, call[0], call[1], node, err)
						case bytes.Contains(answer.Data, []byte(`"error"`)):
							t.Errorf("round %d, %s %s at node %d: %s", round, call[0], call[1], node, answer.Data)
						}
					})
				}
			}
		}
		all.Wait()
	}
	s, err := js.Stream(t.Context(), "S")
	must(t, err)
	if n := s.CachedInfo().State.Msgs; n != 0 {
		t.Errorf("%d messages are left", n)
	}
}

// TestManyCallsDuringHandOver: thousands of reads are in flight while the leader changes. All get a response. A few may
// get two, from the old leader and the new one, or be asked to try again.
func TestManyCallsDuringHandOver(t *testing.T) {
	t.Parallel()
	const calls = 3000
	c := serveCluster(t, "ddd", setup{node: withStreams, seedAll: true})
	js := streamsAt(t, c, 0)
	placesThree(t, js)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
	must(t, err)
	_, err = js.Publish(t.Context(), "s", []byte("message"))
	must(t, err)
	for _, nc := range c.dialAll() {
		_, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", nil, 5*time.Second)
		must(t, err)
		inbox, answers := nats.NewInbox()+".", map[string]bool{}
		sub, err := nc.SubscribeSync(inbox + "*")
		must(t, err)
		for n := range calls {
			must(t, nc.PublishRequest("$JS.API.STREAM.MSG.GET.S", fmt.Sprint(inbox, n), []byte(`{"seq":1}`)))
		}
		for len(answers) < calls {
			m, err := sub.NextMsg(5 * time.Second)
			if err != nil {
				t.Fatalf("%d of %d calls were answered: %v", len(answers), calls, err)
			}
			if !bytes.Contains(m.Data, []byte(`"seq":1`)) && !bytes.Contains(m.Data, []byte(`"err_code":10008`)) {
				t.Fatalf("%s", m.Data)
			}
			answers[m.Subject] = true
		}
	}
}
