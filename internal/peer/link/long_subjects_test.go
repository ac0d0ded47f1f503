package link_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/mapping"
	"dunlin/internal/proto/subject"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"

	"github.com/nats-io/nats.go"
)

// TestConsumerPassesAnOverlongSubject: the stream's transform makes subjects that can be stored, but fit into no line
// between servers.
func TestConsumerPassesAnOverlongSubject(t *testing.T) {
	hub := topo.StartHub(t, "hub", func(o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() })
	near, far := testkit.Connect(t, hub), testkit.Connect(t, topo.StartLeaf(t, "leaf", nil, hub))
	js := testkit.Must[nats.JetStreamContext](t)(near.JetStream())
	const repeats, token = 32, 2046
	testkit.Must[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{
		Name: "S", Subjects: []string{"in.*"}, Storage: nats.MemoryStorage, RePublish: &nats.RePublish{Source: "as.>", Destination: "again.>"},
		SubjectTransform: &nats.SubjectTransformConfig{Source: "in.*", Destination: "as" + strings.Repeat(".$1", repeats)},
	}))
	tokens := []string{strings.Repeat("s", token), strings.Repeat("t", token), "short"}
	for _, token := range tokens {
		testkit.Must[*nats.PubAck](t)(js.Publish("in."+token, nil))
	}
	for name, nc := range map[string]*nats.Conn{"near": near, "far": far} {
		sub := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync(name))
		testkit.Must[*nats.ConsumerInfo](t)(js.AddConsumer("S", &nats.ConsumerConfig{Name: name, DeliverSubject: name}))
		for _, token := range tokens {
			want := "as" + strings.Repeat("."+token, repeats)
			if nc == far {
				want = string(subject.Shorten([]byte(want)))
			}
			if m := testkit.Must[*nats.Msg](t)(sub.NextMsg(10 * time.Second)); m.Subject != want {
				t.Errorf("%s gets a subject of %d bytes, want %d", name, len(m.Subject), len(want))
			}
		}
	}
	if n := hub.Log.Count("has stored message 1, but not republished it"); n != 1 || hub.Log.Count("not republished") != 1 {
		t.Errorf("%d warnings about republishing", n)
	}
}

func TestOverlongMappingIsLogged(t *testing.T) {
	s := topo.StartHub(t, "hub", func(o *server.Options) {
		o.Mappings = []mapping.Rule{{Source: "in.*", Destinations: []mapping.Destination{{Subject: "out" + strings.Repeat(".$1", 9), Weight: 100}}}}
	})
	c := testkit.Join(t, s.Address(), "")
	c.Send("SUB out.> 1\r\n%s", strings.Repeat(fmt.Sprintf("PUB in.%s 0\r\n\r\n", strings.Repeat("s", 2000)), 3))
	if got := c.Sync(); len(got) > 0 {
		t.Errorf("%.200q", got)
	}
	s.Log.Wait(t, "a mapping makes the subject longer than 16 KiB")
	if n := s.Log.Count("a mapping makes"); n != 1 {
		t.Errorf("%d warnings", n)
	}
}
