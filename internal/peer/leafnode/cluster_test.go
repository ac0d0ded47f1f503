package leafnode_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// hubs starts a cluster in which all servers accept leaf nodes.
func hubs(t *testing.T, n int, change func(*server.Options)) topo.Cluster {
	t.Helper()
	return topo.StartCluster(t, n, func(_ int, o *server.Options) {
		o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
		if change != nil {
			change(o)
		}
	})
}

// announced waits until the first server of a hub announces all servers to leaf nodes.
func announced(t *testing.T, n topo.Cluster) {
	t.Helper()
	testkit.Eventually(t, "all servers of the hub are announced", func() bool {
		c := testkit.Dial(t, n[0].LeafNodeAddr().String())
		defer func() { _ = c.Close() }()
		urls, _ := c.Field("leafnode_urls").([]any)
		return len(urls) == len(n)
	})
}

// TestLeafOfCluster: messages and requests can be sent between a leaf node and each server of the hub, and arrive once.
// Messages for queue groups stay in the hub while there is a member.
func TestLeafOfCluster(t *testing.T) {
	h := hubs(t, 2, nil)
	l := topo.StartLeaf(t, "L", nil, h[0])
	edge, near, far := testkit.Join(t, l.Address(), ""), testkit.Join(t, h[0].Address(), ""), testkit.Join(t, h[1].Address(), "")
	for i, s := range h {
		converse(t, testkit.Join(t, l.Address(), ""), testkit.Join(t, s.Address(), ""), fmt.Sprint("up", i))
		converse(t, testkit.Join(t, s.Address(), ""), testkit.Join(t, l.Address(), ""), fmt.Sprint("down", i))
	}
	edge.Send("SUB work group 20\r\nSUB a.* 21\r\n")
	edge.Sync()
	far.Reached(edge, "work")
	near.Send("SUB work group 20\r\n")
	near.Sync()
	far.Reached(near, "work")
	near.Sync()
	edge.Sync()
	for range 20 {
		far.Send("PUB work 1\r\nx\r\n")
		near.Want("MSG work 20 1", "x")
	}
	far.Send("PUB a.b 1\r\nx\r\n")
	edge.Want("MSG a.b 21 1", "x")
}

// TestLeafWideQueueGroups: all shops run the same program, whose queue group listens to all prices. Each message goes to
// the one shop that may have it, also from another server of the hub.
func TestLeafWideQueueGroups(t *testing.T) {
	h := hubs(t, 2, func(o *server.Options) {
		o.Auth.Users = []*authn.User{{Name: "office", Password: "office"}}
		for _, shop := range []string{"shop0", "shop1"} {
			o.Auth.Users = append(o.Auth.Users, &authn.User{Name: shop, Password: "pw", Permissions: &perm.Permissions{Subscribe: &perm.Subjects{Allow: []string{"prices." + shop}}}})
		}
	})
	var tills []*testkit.Client
	for i, s := range h {
		l := topo.StartLeaf(t, fmt.Sprint("L", i), func(o *server.Options) {
			o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword(fmt.Sprint("shop", i), "pw")
		}, s)
		tills = append(tills, testkit.Join(t, l.Address(), ""))
		tills[i].Send("SUB prices.> tills 1\r\n")
	}
	office := testkit.JoinAs(t, h[0], "office")
	office.Reached(tills[1], "prices.shop1")
	office.Reached(tills[0], "prices.shop0")
	for range 30 {
		office.Send("PUB prices.shop0 1\r\nx\r\n")
		tills[0].Want("MSG prices.shop0 1 1", "x")
	}
	tills[1].Send("UNSUB 1\r\n")
	unanswered(t, office, "prices.shop1")
}

// TestLeafMoves: a leaf node reconnects to another server of the hub before the first one has noticed that it had gone.
// That must not be taken for a loop. The leaf node has learned the other server's address from the hub.
func TestLeafMoves(t *testing.T) {
	t.Parallel()
	path := topo.NewRelay(t)
	h := topo.StartCluster(t, 2, func(i int, o *server.Options) {
		if o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1; i == 0 {
			o.LeafNodes.Advertise = path.Addr().String()
		}
	})
	path.Aim(h[0].LeafNodeAddr())
	announced(t, h)
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: path.Addr().String()}}}}
	})
	testkit.Eventually(t, "it is connected", func() bool { return h[0].NumLeafNodes() == 1 })
	down, up := testkit.Join(t, l.Address(), ""), testkit.Join(t, h[1].Address(), "")
	converse(t, up, down, "before")
	path.LoseDialers() // the hub does not notice
	testkit.Eventually(t, "it is connected to the other server", func() bool { return h[1].NumLeafNodes() == 1 })
	converse(t, testkit.Join(t, h[1].Address(), ""), testkit.Join(t, l.Address(), ""), "after")
	converse(t, testkit.Join(t, l.Address(), ""), testkit.Join(t, h[1].Address(), ""), "too")
	if l.Log.Count("Loop detected") > 0 {
		t.Error("it was taken for a loop")
	}
}

// TestLeafIsolation: with isolation, a leaf node is not told about the subscriptions of others, including those on
// other servers, which saves resources. Messages to them still arrive.
func TestLeafIsolation(t *testing.T) {
	for name, c := range map[string]struct{ hub, edge func(*server.Options) }{
		"by the hub": {hub: func(o *server.Options) { o.LeafNodes.Isolate = true }},
		"on request": {edge: func(o *server.Options) { o.LeafNodes.Remotes[0].RequestIsolation = true }},
	} {
		t.Run(name, func(t *testing.T) {
			h := hubs(t, 2, c.hub)
			watched := func(o *server.Options) {
				o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
				if c.edge != nil {
					c.edge(o)
				}
			}
			one, two, three := topo.StartLeaf(t, "L1", watched, h[0]), topo.StartLeaf(t, "L2", nil, h[0]), topo.StartLeaf(t, "L3", nil, h[1])
			for i, s := range []*testkit.Server{two, three} {
				edge := testkit.Join(t, s.Address(), "")
				edge.Send("SUB other.%d 1\r\n", i)
				edge.Sync()
				testkit.Join(t, h[0].Address(), "").Reached(edge, fmt.Sprint("other.", i))
			}
			center, first := testkit.Join(t, h[1].Address(), ""), testkit.Join(t, one.Address(), "")
			converse(t, first, center, "center")
			var page sysapi.Leafz
			if one.Page(t, "/leafz?subs=1", &page); len(page.Leafs) != 1 {
				t.Fatalf("got %+v", page)
			}
			if subs := page.Leafs[0].Subs; !slices.Contains(subs, "center") || slices.ContainsFunc(subs, func(s string) bool { return strings.HasPrefix(s, "other.") }) {
				t.Errorf("it is told of %q", subs)
			}
		})
	}
}

// TestLeafLameDuck: a leaf node leaves a server in lame duck mode at once, and connects to another one of the hub. The
// server's clients are still connected.
func TestLeafLameDuck(t *testing.T) {
	h := hubs(t, 2, func(o *server.Options) { o.LameDuckDuration, o.LameDuckGracePeriod = time.Minute, 30*time.Second })
	h.WaitForRoutes(t, topo.DefaultRoutes)
	announced(t, h)
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Reconnect = 10 * time.Millisecond }, h[0])
	c := testkit.Join(t, h[0].Address(), "")
	go h[0].LameDuckShutdown()
	testkit.Eventually(t, "it has moved", func() bool { return h[1].NumLeafNodes() == 1 })
	converse(t, c, testkit.Join(t, l.Address(), ""), "svc")
}

// TestLeafCircles: if a leaf node connects to two servers of a hub, or a hub to its leaf node, every message still
// arrives only once.
func TestLeafCircles(t *testing.T) {
	t.Run("two servers of a hub", func(t *testing.T) {
		h := hubs(t, 2, nil)
		l := topo.StartLeaf(t, "L", nil, h[0])
		again := testkit.Local(&server.Options{ServerName: "L", LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{topo.RemoteTo(h[0]), topo.RemoteTo(h[1])}}})
		once(t, l, again, h[0], h[1], l)
	})
	t.Run("a hub that is a leaf node", func(t *testing.T) {
		var again *server.Options
		h := topo.StartCluster(t, 2, func(i int, o *server.Options) {
			o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
			if i == 1 {
				again = testkit.Local(o)
			}
		})
		l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1 }, h[0])
		again.LeafNodes.Remotes = []*config.RemoteLeaf{topo.RemoteTo(l)}
		once(t, h[1], again, h[0], h[1], l)
	})
}

// once reloads a server with options that create a loop, waits until a server has noticed, and sends a message from
// each of all.
func once(t *testing.T, s *testkit.Server, again *server.Options, all ...*testkit.Server) {
	t.Helper()
	if err := s.ReloadOptions(again); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "somebody notices", func() bool {
		n := 0
		for _, s := range all {
			n += s.Log.Count("Loop detected")
		}
		return n > 0
	})
	var clients []*testkit.Client
	for _, s := range all {
		clients = append(clients, testkit.Join(t, s.Address(), ""))
	}
	for i, to := range clients {
		to.Send("SUB a 1\r\n")
		to.Sync()
		for j, from := range clients {
			if i != j {
				mark := fmt.Sprintf("from%d.to%d", j, i)
				to.Send("SUB %s %s\r\n", mark, mark)
				to.Sync()
				from.Reached(to, mark)
			}
		}
	}
	for _, from := range clients {
		from.Send("PUB a 1\r\nx\r\n")
		for _, to := range clients {
			to.Want("MSG a 1 1", "x")
		}
	}
	for i, to := range clients {
		if more := to.Sync(); len(more) > 0 {
			t.Errorf("client %d got %q, too", i, more)
		}
	}
}
