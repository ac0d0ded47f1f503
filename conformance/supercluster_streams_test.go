package conformance

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestSuperclusterStreams: clusters connected by gateways have one common list of streams. Clients of one use streams,
// keys and objects in the other, even after the stream's leader was killed.
func TestSuperclusterStreams(t *testing.T) {
	kinds := composition("ddd/dd")
	if *real || *update {
		kinds = "nnn/nn"
	}
	t.Parallel()
	c := serveCluster(t, kinds, setup{node: streamsAndSystem, seedAll: true, user: "a:a"})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	near, far := streamsAt(t, c, 1), streamsAt(t, c, 4)
	in0, in1 := &jetstream.Placement{Cluster: "C0"}, &jetstream.Placement{Cluster: "C1"}
	usesStream(t, ctx, far, jetstream.StreamConfig{Name: "S1", Subjects: []string{"s1.>"}, Replicas: 3, Placement: in0})
	usesStream(t, ctx, near, jetstream.StreamConfig{Name: "S2", Subjects: []string{"s2.>"}, Placement: in1})
	usesValues(t, ctx, far)

	first, err := far.Stream(ctx, "S1")
	must(t, err)
	for _, config := range []jetstream.StreamConfig{
		{Name: "M", Placement: in1, Mirror: &jetstream.StreamSource{Name: "S1"}},
		{Name: "ALL", Placement: in1, Sources: []*jetstream.StreamSource{{Name: "S1"}, {Name: "S2"}}},
	} {
		copied, err := near.CreateStream(ctx, config)
		must(t, err)
		within(t, formed, config.Name+" has all messages", func() bool {
			brief, cancel := context.WithTimeout(ctx, 2*time.Second) // this cluster may not know the new stream's subjects yet
			defer cancel()
			i, err := copied.Info(brief)
			return err == nil && i.State.Msgs == uint64(200*max(1, len(config.Sources)))
		})
	}
	for i, n := range c.nodes {
		within(t, formed, fmt.Sprintf("node %d is healthy", i), func() bool { return healthy(n) })
	}
	says(t, natsCLI(t, c.nodes[4], 0, asUser("a", "stream", "ls")...), "S1", "S2", "M", "ALL")
	says(t, natsCLI(t, c.nodes[4], 0, asUser("s", "server", "report", "jetstream")...), "N0", "N1", "N2", "N3", "N4", "C0", "C1", "RAFT Meta Group Information")

	leader := int(first.CachedInfo().Cluster.Leader[1] - '0')
	c.nodes[leader].Kill()
	within(t, formed, "the stream takes messages again", func() bool {
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := far.Publish(brief, "s1.x", nil, jetstream.WithMsgID("again"))
		return err == nil
	})
	c.nodes[leader].start()
	within(t, formed, "the mirror goes on", func() bool {
		m, err := far.Stream(ctx, "M")
		return err == nil && m.CachedInfo().State.LastSeq == 201
	})
	within(t, formed, "the server that was killed is healthy", func() bool { return healthy(c.nodes[leader]) })
}

// healthy reports whether the next server may be restarted.
func healthy(n *served) bool {
	answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/healthz", n.HTTP))
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	return err == nil && strings.Contains(string(text), `"status":"ok"`)
}

// TestSuperclusterStreamMoves: a stream with many messages moves to the other cluster and back while clients publish.
func TestSuperclusterStreamMoves(t *testing.T) {
	t.Parallel()
	if *real || *update {
		t.Skip("it is about copies between servers of Dunlin")
	}
	c := serveCluster(t, "ddd/dd", setup{node: "jetstream { store_dir: js }", seedAll: true})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	js := streamsAt(t, c, 4)
	places(t, js, 3, &jetstream.Placement{Cluster: "C0"})
	places(t, js, 1, &jetstream.Placement{Cluster: "C1"})
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3, Placement: &jetstream.Placement{Cluster: "C0"}}
	_, err := js.CreateStream(ctx, config)
	must(t, err)
	body := make([]byte, 100<<10)
	count := uint64(0)
	publish := func(more int) {
		t.Helper()
		for range more {
			within(t, formed, "a message is stored", func() bool {
				brief, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				_, err := js.Publish(brief, "s", body, jetstream.WithMsgID(fmt.Sprint(count)))
				return err == nil
			})
			count++
		}
	}
	publish(200)
	for _, to := range []struct {
		cluster  string
		replicas int
	}{{"C1", 1}, {"C0", 3}} {
		config.Placement, config.Replicas = &jetstream.Placement{Cluster: to.cluster}, to.replicas
		_, err := js.UpdateStream(ctx, config)
		must(t, err)
		within(t, time.Minute, "the stream is in "+to.cluster, func() bool {
			publish(1)
			brief, cancel := context.WithTimeout(ctx, 2*time.Second) // a server that has just lost the leadership may not respond
			defer cancel()
			s, err := js.Stream(brief, "S")
			if err != nil {
				return false
			}
			i := s.CachedInfo()
			for _, r := range i.Cluster.Replicas {
				if !r.Current {
					return false
				}
			}
			return i.Cluster.Name == to.cluster && len(i.Cluster.Replicas) == to.replicas-1 && i.State.Msgs == count
		})
	}
}

// TestSuperclusterStreamsJoin: two servers of the last release are connected by gateways, and each has its own streams.
// Clients of both see the streams twice or not at all. After an upgrade, there is one list with all of them.
func TestSuperclusterStreamsJoin(t *testing.T) {
	t.Parallel()
	if *real || *update {
		t.Skip("it is about streams of Dunlin")
	}
	c := &cluster{t: t, nodes: joined(t, "oo", func(int) string { return "jetstream { store_dir: js }" })}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range c.nodes {
		other := c.nodes[1-i]
		other.Stop() // otherwise it would also respond
		js, name := streamsAt(t, c, i), fmt.Sprint("S", i)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
		must(t, err)
		_, err = js.Publish(ctx, name, []byte(name))
		must(t, err)
		other.start()
	}
	for i := range c.nodes {
		c.nodes[i].Stop()
		c.replace(i, 'd')
	}
	for i := range c.nodes {
		js := streamsAt(t, c, i)
		for _, name := range []string{"S0", "S1"} {
			within(t, formed, fmt.Sprintf("node %d has the message of %s", i, name), func() bool {
				brief, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				s, err := js.Stream(brief, name)
				if err != nil {
					return false
				}
				m, err := s.GetMsg(brief, 1)
				return err == nil && string(m.Data) == name
			})
		}
	}
}
