package leafnode_test

import (
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestLeafSilence: a connection that has failed silently is noticed by its PINGs, even if the leaf node keeps sending.
// The leaf node then reconnects.
func TestLeafSilence(t *testing.T) {
	t.Parallel()
	h := topo.StartHub(t, "H", func(o *server.Options) { o.PingInterval = time.Hour })
	path := topo.NewRelay(t)
	path.Aim(h.LeafNodeAddr())
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		// The interval also applies to clients, and to the connection while it works: three of them must outlast a stall.
		o.PingInterval, o.LeafNodes.Reconnect = time.Second, 10*time.Millisecond
		o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: path.Addr().String()}}, IgnoreDiscoveredServers: true}}
	})
	testkit.Eventually(t, "it is connected", func() bool { return l.NumLeafNodes() == 1 })
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	converse(t, down, up, "svc")
	path.Hold()
	testkit.Eventually(t, "the leaf node notices", func() bool {
		down.Send("PUB svc 1\r\nx\r\n")
		down.Sync()
		return l.Log.Count("lid:", "Stale") > 0
	})
	path.Release()
	testkit.Join(t, l.Address(), "").Reached(up, "svc")
}

// TestLeafPings: the leafnodes block decides how often a silent leaf node is asked before it is closed.
func TestLeafPings(t *testing.T) {
	t.Parallel()
	h := topo.StartHub(t, "H", func(o *server.Options) { o.LeafNodes.PingInterval, o.LeafNodes.MaxPingsOut = 20*time.Millisecond, 20 })
	nc := testkit.Must[net.Conn](t)(net.Dial("tcp", h.LeafNodeAddr().String())) // a client of testkit would answer
	defer func() { _ = nc.Close() }()
	_ = nc.SetDeadline(time.Now().Add(testkit.Patience)) // if that fails, so does the write
	testkit.Must[int](t)(io.WriteString(nc, "CONNECT {}\r\n"))
	if got := string(testkit.Must[[]byte](t)(io.ReadAll(nc))); strings.Count(got, "\nPING") != 20 || !strings.Contains(got, "Stale Connection") {
		t.Errorf("got %q", got)
	}
}

// TestLeafReplaced: if a leaf node has two connections, the newer one replaces the older one at once.
func TestLeafReplaced(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	var conns [2]*testkit.Client
	for i := range conns {
		conns[i] = testkit.Dial(t, h.LeafNodeAddr().String())
		conns[i].Send("CONNECT {\"server_id\":\"N1\",\"name\":\"raw\",\"remote_account\":\"A\"}\r\nLS+ a\r\n")
		conns[i].Sync()
	}
	if rest := strings.Join(conns[0].Rest(), " "); !strings.Contains(rest, "Duplicate Remote LeafNode Connection") {
		t.Errorf("the older one gets %q", rest)
	}
	testkit.Join(t, h.Address(), "").Send("PUB a 1\r\nx\r\n")
	conns[1].Want("LMSG a 1", "x")
}

// TestLeafCompression: the compression depends on the settings of both sides.
func TestLeafCompression(t *testing.T) {
	mode := func(name string) config.Compression {
		if name == "" { // the default is s2_auto, which would start to compress after a slow round trip
			return config.Compression{RTTThresholds: []time.Duration{time.Hour}}
		}
		return config.Compression{Mode: name}
	}
	for _, c := range []struct{ hub, edge, want string }{
		{"", "", "s2_uncompressed"}, {"s2_fast", "accept", "s2_fast"}, {"accept", "s2_better", "s2_better"}, {"off", "", "off"}, {"accept", "accept", "off"},
	} {
		t.Run(c.hub+"+"+c.edge, func(t *testing.T) {
			monitored := func(o *server.Options) { o.HTTPHost, o.HTTPPort = "127.0.0.1", -1 }
			h := topo.StartHub(t, "H", func(o *server.Options) {
				monitored(o)
				o.LeafNodes.Compression = mode(c.hub)
			})
			l := topo.StartLeaf(t, "L", func(o *server.Options) {
				monitored(o)
				o.LeafNodes.Remotes[0].Compression = mode(c.edge)
			}, h)
			converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), strings.Repeat("long.", 200)+"svc")
			for _, s := range []*testkit.Server{h, l} {
				var page sysapi.Leafz
				if s.Page(t, "/leafz", &page); page.Leafs[0].Compression != c.want {
					t.Errorf("%s says %q, want %q", s.Name(), page.Leafs[0].Compression, c.want)
				}
			}
		})
	}
}

// TestLeafRecompression: a reload changes the compression of existing connections, by reconnecting if necessary.
func TestLeafRecompression(t *testing.T) {
	var again *server.Options
	h := topo.StartHub(t, "H", func(o *server.Options) {
		o.HTTPHost, o.HTTPPort, o.LeafNodes.Compression.Mode = "127.0.0.1", -1, "s2_fast"
		again = testkit.Local(o)
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Reconnect = 10 * time.Millisecond }, h)
	for _, mode := range []string{"s2_best", "off", "s2_better"} {
		again.LeafNodes.Compression.Mode = mode
		if err := h.ReloadOptions(again); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "compression is "+mode, func() bool {
			var page sysapi.Leafz
			h.Page(t, "/leafz", &page)
			return len(page.Leafs) == 1 && page.Leafs[0].Compression == mode
		})
		converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
	}
}

// TestLeafVersions: leaf nodes that are too old are refused.
func TestLeafVersions(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { o.LeafNodes.MinVersion = "2.10.3" })
	for version, ends := range map[string]bool{"2.9.25": true, "2.10.2": true, "": true, "2.10.3": false, "2.11.0-RC.1": false} {
		c := testkit.Dial(t, h.LeafNodeAddr().String())
		c.Send("CONNECT {\"server_id\":\"N%s\",\"name\":\"raw\",\"version\":%q}\r\n", version, version)
		if !ends {
			c.Sync()
			continue
		}
		if rest := strings.Join(c.Rest(), " "); !strings.Contains(rest, `minimum version required is "2.10.3"`) {
			t.Errorf("version %q gets %q", version, rest)
		}
	}
}

// TestLeafLimit: max_leafnodes limits the leaf nodes of an account. If a reload lowers it, the most recent ones are
// disconnected.
func TestLeafLimit(t *testing.T) {
	var again *server.Options
	limited := func(o *server.Options, most int64) {
		o.Accounts = []*server.Account{{Name: "A", MaxLeafNodes: most}}
		o.Auth.Users = []*authn.User{{Name: "a", Password: "a", Account: "A"}}
	}
	h := topo.StartHub(t, "H", func(o *server.Options) {
		limited(o, 2)
		again = testkit.Local(o)
	})
	as := func(o *server.Options) { o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("a", "a") }
	one := topo.StartLeaf(t, "L1", as, h)
	topo.StartLeaf(t, "L2", as, h)
	o := &server.Options{ServerName: "L3", LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{topo.RemoteTo(h)}}}
	as(o)
	testkit.StartLogging(t, o, 0).Log.Wait(t, "maximum account active connections exceeded")
	limited(again, 1)
	if err := h.ReloadOptions(again); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "one is left", func() bool { return h.NumLeafNodes() == 1 })
	converse(t, testkit.Join(t, h.Address(), `"user":"a","pass":"a"`), testkit.Join(t, one.Address(), ""), "svc")
}

// TestLeafUser: a leaf node is disconnected when its user is removed, and reconnects when the user's permissions
// change.
func TestLeafUser(t *testing.T) {
	var again *server.Options
	h := topo.StartHub(t, "H", func(o *server.Options) {
		o.LeafNodes.Auth.Users = []*authn.User{{Name: "edge", Password: "pw"}, {Name: "other", Password: "pw"}}
		again = testkit.Local(o)
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Reconnect = 10 * time.Millisecond
		o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("edge", "pw")
	}, h)
	users := again.LeafNodes.Auth.Users
	for _, step := range []struct {
		users []*authn.User
		stays bool
	}{{users, true}, {users[1:], false}, {users, true}} {
		again.LeafNodes.Auth.Users = step.users
		if err := h.ReloadOptions(again); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the leaf node is as the user", func() bool { return l.NumLeafNodes() == 1 == step.stays })
	}
}
