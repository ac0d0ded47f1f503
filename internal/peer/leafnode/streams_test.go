package leafnode_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// domain enables JetStream in a domain.
func domain(t *testing.T, name string) func(*server.Options) {
	return func(o *server.Options) { o.JetStream, o.StoreDir, o.Streams.Domain = true, t.TempDir(), name }
}

// TestLeafDomains: each side has its own streams, and clients reach those of the other side through their domain.
func TestLeafDomains(t *testing.T) {
	h := topo.StartHub(t, "H", domain(t, "hub"))
	l := topo.StartLeaf(t, "L", domain(t, "edge"), h)
	for _, at := range []struct {
		*testkit.Server
		own string
	}{{h, "hub"}, {l, "edge"}} {
		nc, err := nats.Connect(at.ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		for _, call := range []struct{ subject, from string }{{"$JS.API.INFO", at.own}, {"$JS.hub.API.INFO", "hub"}, {"$JS.edge.API.INFO", "edge"}} {
			testkit.Eventually(t, "a client of "+at.own+" is answered at "+call.subject, func() bool {
				m, err := nc.Request(call.subject, nil, testkit.Patience)
				return err == nil && strings.Contains(string(m.Data), `"domain":"`+call.from+`"`)
			})
		}
	}
}

// TestLeafWithoutStreams: clients of a server without streams use those of the hub.
func TestLeafWithoutStreams(t *testing.T) {
	l := topo.StartLeaf(t, "L", nil, topo.StartHub(t, "H", domain(t, "")))
	nc, err := nats.Connect(l.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the hub's streams answer", func() bool { _, err := js.AccountInfo(); return err == nil })
	if _, err := js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the stream stores a message", func() bool { _, err := js.Publish("s", []byte("x")); return err == nil })
	sub, err := js.SubscribeSync("s")
	if err != nil {
		t.Fatal(err)
	}
	if m, err := sub.NextMsg(testkit.Patience); err != nil || string(m.Data) != "x" || m.AckSync() != nil {
		t.Errorf("the consumer delivers %v (%v)", m, err)
	}
}

// TestLeafDefaultDomain: clients of a cluster without streams use those in the domain named by default_js_domain.
func TestLeafDefaultDomain(t *testing.T) {
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.Cluster = config.Cluster{Name: "E", Host: "127.0.0.1", Port: -1}
		o.DefaultDomains = map[string]string{"$G": "hub"}
	}, topo.StartHub(t, "H", domain(t, "hub")))
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(l.ClientURL()))
	defer nc.Close()
	js := testkit.Must[nats.JetStreamContext](t)(nc.JetStream())
	testkit.Eventually(t, "the hub's streams answer", func() bool {
		_, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "B"})
		return err == nil
	})
	kv := testkit.Must[nats.KeyValue](t)(js.KeyValue("B"))
	if _, err := kv.PutString("k", "v"); err != nil {
		t.Fatal(err)
	}
	if e, err := kv.Get("k"); err != nil || string(e.Value()) != "v" {
		t.Errorf("got %v (%v)", e, err)
	}
}

// TestLeafMigrates: if a leaf node cannot reach the hub, it hands over the leadership of its streams.
func TestLeafMigrates(t *testing.T) {
	t.Parallel()
	h := topo.StartHub(t, "H", nil)
	paths := make(map[string]*topo.Relay)
	for i := range 3 {
		path := topo.NewRelay(t)
		path.Aim(h.LeafNodeAddr()) // a failed first attempt would already move the leaders
		paths[string(rune('A'+i))] = path
	}
	edge := topo.StartCluster(t, 3, func(i int, o *server.Options) {
		o.ServerName, o.JetStream, o.StoreDir = string(rune('A'+i)), true, t.TempDir()
		o.LeafNodes.Remotes = []*config.RemoteLeaf{{
			URLs: []*url.URL{{Scheme: "nats-leaf", Host: paths[o.ServerName].Addr().String()}}, IgnoreDiscoveredServers: true, Migrate: true,
		}}
	})
	js := testkit.JetStream(t, edge[0])
	var s jetstream.Stream
	testkit.Eventually(t, "there is a stream", func() (ok bool) {
		var err error
		s, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err == nil
	})
	testkit.Eventually(t, "all are connected", func() bool { return h.NumLeafNodes() == 3 })
	var leader string
	testkit.Eventually(t, "both followers can take over", func() bool {
		info, err := s.Info(t.Context())
		if err != nil {
			return false
		}
		c := info.Cluster
		leader = c.Leader
		return leader != "" && len(c.Replicas) == 2 && c.Replicas[0].Current && c.Replicas[1].Current
	})
	_ = paths[leader].Close()
	paths[leader].Cut()
	testkit.Eventually(t, "another one leads", func() bool {
		info, err := s.Info(t.Context())
		return err == nil && info.Cluster.Leader != "" && info.Cluster.Leader != leader
	})
}

// TestLeafLogsSeparateStreams: a leaf node says that both sides have streams only if they do. Being a cluster is not
// enough.
func TestLeafLogsSeparateStreams(t *testing.T) {
	for _, streams := range []bool{false, true} {
		in := func(cluster string) func(*server.Options) {
			return func(o *server.Options) {
				o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = cluster, "127.0.0.1", -1
				o.JetStream, o.StoreDir = streams, t.TempDir()
			}
		}
		l := topo.StartLeaf(t, "L", in("edge"), topo.StartHub(t, "H", in("center")))
		if logged := l.Log.Count("Both sides have streams") > 0; logged != streams {
			t.Errorf("streams: %v, logged: %v", streams, logged)
		}
	}
}
