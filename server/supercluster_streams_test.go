package server_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestStreamsOfJoinedClusters: two clusters have one common list of streams. Clients of either can use placement to
// create a stream in the other one, and use it. Without placement, a stream is created near the client.
func TestStreamsOfJoinedClusters(t *testing.T) {
	t.Parallel()
	u := topo.StartSupercluster(t, 2, 3, func(_, _ int, o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() })
	u.WaitForGateways(t)
	ctx := t.Context()
	for c, near := range []string{"A", "B"} {
		js, far := testkit.JetStream(t, u[c][1]), string("BA"[c])
		for _, one := range []struct {
			cluster string
			want    *jetstream.Placement
		}{{near, nil}, {far, &jetstream.Placement{Cluster: far}}} {
			name := near + "for" + one.cluster
			// While the servers of a cluster are still joining, its streams may be placed in the other one.
			testkit.Eventually(t, near+" creates a stream in "+one.cluster, func() bool {
				s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: 3, Placement: one.want})
				if err != nil {
					return false
				}
				if at := s.CachedInfo().Cluster.Name; at != one.cluster {
					t.Logf("%s is in %s at first", name, at)
					return js.DeleteStream(ctx, name) != nil
				}
				return true
			})
			s := testkit.Must[jetstream.Stream](t)(js.Stream(ctx, name))
			at := s.CachedInfo().Cluster
			if at.Name != one.cluster || !strings.HasPrefix(at.Leader, one.cluster) || slices.ContainsFunc(at.Replicas, func(r *jetstream.PeerInfo) bool { return !strings.HasPrefix(r.Name, one.cluster) }) {
				t.Errorf("%s is in the cluster %+v", name, at)
			}
			testkit.Eventually(t, "the subject of the stream is known", func() bool {
				_, err := js.Publish(ctx, name, []byte("x"))
				return err == nil
			})
			m := testkit.Must[*jetstream.RawStreamMsg](t)(s.GetMsg(ctx, 1))
			if string(m.Data) != "x" {
				t.Errorf("%s has %q", name, m.Data)
			}
		}
	}
	want := []string{"AforA", "AforB", "BforA", "BforB"}
	for _, n := range u {
		for _, s := range n {
			var names []string
			for name := range testkit.JetStream(t, s).StreamNames(ctx).Name() {
				names = append(names, name)
			}
			if slices.Sort(names); !slices.Equal(names, want) {
				t.Errorf("%s lists %q, want %q", s.Name(), names, want)
			}
			answersOnce(t, s, "STREAM.NAMES", "STREAM.INFO.AforA", "STREAM.INFO.AforB", "INFO", "STREAM.MSG.GET.BforA")
		}
	}
}

// answersOnce makes calls on a server, and fails unless each call gets exactly one response before the next.
func answersOnce(t *testing.T, s *testkit.Server, calls ...string) {
	t.Helper()
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	inbox := nats.NewInbox() + "." // for a while, replies to a subject that another cluster has used go there
	sub := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync(inbox + "*"))
	for range 2 {
		for _, call := range calls {
			if err := nc.PublishRequest("$JS.API."+call, inbox+strings.ReplaceAll(call, ".", "-"), nil); err != nil {
				t.Fatal(err)
			}
			if m, err := sub.NextMsg(testkit.Patience); err != nil || m.Subject != inbox+strings.ReplaceAll(call, ".", "-") {
				t.Fatalf("%s is asked for %s: %v, %v", s.Name(), call, m, err)
			}
		}
	}
}

// TestMirrorServesItsCluster: direct gets are answered by the origin in its own cluster, and by a mirror in another.
func TestMirrorServesItsCluster(t *testing.T) {
	t.Parallel()
	u := topo.StartSupercluster(t, 2, 2, func(_, _ int, o *server.Options) { o.JetStream, o.StoreDir = true, t.TempDir() })
	u.WaitForGateways(t)
	js, of := testkit.JetStream(t, u[0][0]), &jetstream.StreamSource{Name: "O"}
	for _, config := range []jetstream.StreamConfig{
		{Name: "O", AllowDirect: true, Placement: &jetstream.Placement{Cluster: "A"}},
		{Name: "NEAR", Mirror: of, Placement: &jetstream.Placement{Cluster: "A"}},
		{Name: "FAR", Mirror: of, Placement: &jetstream.Placement{Cluster: "B"}},
	} {
		testkit.Eventually(t, config.Name+" is created", func() bool {
			_, err := js.CreateStream(t.Context(), config)
			return err == nil
		})
	}
	testkit.Must[*jetstream.PubAck](t)(js.Publish(t.Context(), "O", []byte("x")))
	for c, want := range []string{"O", "FAR"} {
		for _, s := range u[c] {
			nc := testkit.JetStream(t, s).Conn()
			answers := func() bool {
				m, err := nc.Request("$JS.API.DIRECT.GET.O", []byte(`{"seq":1}`), testkit.Patience)
				return err == nil && m.Header.Get("Nats-Stream") == want
			}
			testkit.Eventually(t, want+" answers on "+s.Name(), answers)
			for range 20 {
				if !answers() {
					t.Fatalf("on %s, not every answer comes from %s", s.Name(), want)
				}
			}
		}
	}
}
