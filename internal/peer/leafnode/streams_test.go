package leafnode_test

import (
	"errors"
	"fmt"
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

// streamsIn waits until a domain answers, and returns the number of its streams.
func streamsIn(t *testing.T, nc *nats.Conn, domain string) (n int) {
	t.Helper()
	js := testkit.Must[nats.JetStreamContext](t)(nc.JetStream(nats.Domain(domain)))
	testkit.Eventually(t, domain+" answers", func() bool {
		info, err := js.AccountInfo()
		if err == nil {
			n = info.Streams
		}
		return err == nil
	})
	return n
}

// createStream creates the stream S without naming a domain.
func createStream(t *testing.T, nc *nats.Conn) error {
	t.Helper()
	_, err := testkit.Must[nats.JetStreamContext](t)(nc.JetStream()).AddStream(&nats.StreamConfig{Name: "S", Storage: nats.MemoryStorage})
	return err
}

// TestHubWithoutStreams: calls without a domain reach no leaf node, neither from the hub nor from another leaf node.
func TestHubWithoutStreams(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	center, one := testkit.Connect(t, h), testkit.Connect(t, topo.StartLeaf(t, "L1", domain(t, "one"), h))
	topo.StartLeaf(t, "L2", domain(t, "two"), h)
	streamsIn(t, one, "two")
	streamsIn(t, center, "one")
	if err := createStream(t, center); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("a client of the hub: %v", err)
	}
	if err := createStream(t, one); err != nil || streamsIn(t, one, "one") != 1 || streamsIn(t, one, "two") != 0 {
		t.Errorf("the stream is not only on its client's leaf node (%v)", err)
	}
}

// TestDefaultDomainBesideStreams: default_js_domain also applies on a server with JetStream.
func TestDefaultDomainBesideStreams(t *testing.T) {
	const accounts = "accounts { A { %s users: [{user: a, password: a}] } }, no_auth_user: a\n"
	without, with := fmt.Sprintf(accounts, ""), fmt.Sprintf(accounts, "jetstream: on,")
	for name, c := range map[string]struct{ hub, leaf, account string }{
		"an account without streams": {without + "default_js_domain { A: edge }", with, "A"},
		"in a cluster":               {without + `default_js_domain { A: edge }, cluster { name: C, listen: "127.0.0.1:-1" }`, with, "A"},
		"the global account":         {`default_js_domain { "$G": edge }`, "", "$G"},
		"the empty domain":           {without + `default_js_domain { A: "" }`, with + `default_js_domain { A: "" }`, "A"},
	} {
		t.Run(name, func(t *testing.T) {
			h := testkit.StartFromConfig(t, "H", jetStreamDomain(t, "hub")+"\n"+c.hub+"\nleafnodes { listen: \"127.0.0.1:-1\" }")
			testkit.StartFromConfig(t, "L", jetStreamDomain(t, "edge")+"\n"+c.leaf+
				fmt.Sprintf("\nleafnodes { remotes: [{url: \"nats://%s\", account: %q}] }", h.LeafNodeAddr(), c.account))
			nc := testkit.Connect(t, h)
			streamsIn(t, nc, "edge")
			if err := createStream(t, nc); err != nil || streamsIn(t, nc, "edge") != 1 {
				t.Errorf("the stream is not in the default domain (%v)", err)
			}
			if c.account == "$G" && streamsIn(t, nc, "hub") != 0 {
				t.Error("the stream is in the hub's own domain")
			}
		})
	}
}

// TestDenyListsAndDomains: a deny entry without a domain is about the buckets of the side that has it.
func TestDenyListsAndDomains(t *testing.T) {
	h := topo.StartHub(t, "H", domain(t, "hub"))
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		domain(t, "edge")(o)
		o.LeafNodes.Remotes[0].DenyExports, o.LeafNodes.Remotes[0].DenyImports = []string{"$KV.x.>", "$JS.API.>"}, []string{"$KV.x.>"}
	}, h)
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	up.Send("SUB $KV.> 1\r\n")
	down.Send("SUB $KV.> 1\r\n")
	streamsIn(t, testkit.Connect(t, l), "hub")
	down.Reached(up, "$JS.hub.API.$KV.x.key")
	up.Reached(down, "$JS.edge.API.$KV.open.key")
	up.Send("PUB $JS.edge.API.$KV.x.key 1\r\n-\r\nPUB $JS.edge.API.$KV.open.key 1\r\n+\r\n")
	down.Want("MSG $KV.open.key 1 1", "+")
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
