package leafnode_test

import (
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// converse checks that a message and a request arrive.
func converse(t *testing.T, from, to *testkit.Client, service string) {
	t.Helper()
	to.Send("SUB %s 1\r\n", service)
	to.Sync()
	from.Reached(to, service)
	from.Send("SUB inbox.%s 7\r\nPUB %s inbox.%s 3\r\nask\r\n", service, service, service)
	to.Want("MSG "+service+" 1 inbox."+service+" 3", "ask")
	to.Send("PUB inbox.%s 3\r\nyes\r\n", service)
	from.Want("MSG inbox."+service+" 7 3", "yes")
}

// TestLeafMessages: messages and requests can be sent in both directions.
func TestLeafMessages(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	l := topo.StartLeaf(t, "L", nil, h)
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	converse(t, up, down, "edge")
	converse(t, down, up, "center")
}

// TestLeafInterest: when a subscription ends, all servers are told, and a request has no responders.
func TestLeafInterest(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	one, two := topo.StartLeaf(t, "L1", nil, h), topo.StartLeaf(t, "L2", nil, h)
	from, to := testkit.Join(t, one.Address(), `"no_responders":true`), testkit.Join(t, two.Address(), "")
	converse(t, from, to, "svc")
	to.Send("UNSUB 1\r\n")
	to.Sync()
	testkit.Eventually(t, "a request finds nobody", func() bool {
		from.Send("PUB svc inbox.svc 0\r\n\r\n")
		lines := from.Sync()
		return len(lines) > 0 && strings.HasPrefix(lines[0], "HMSG inbox.svc 7")
	})
}

// TestLeafChain: leaf nodes may have leaf nodes themselves, and every server gets a message once.
func TestLeafChain(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	middle := topo.StartLeaf(t, "M", func(o *server.Options) { o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1 }, h)
	end, other := topo.StartLeaf(t, "E", nil, middle), topo.StartLeaf(t, "O", nil, h)
	var all []*testkit.Client
	for _, s := range []*testkit.Server{h, middle, end, other} {
		all = append(all, testkit.Join(t, s.Address(), ""))
	}
	for _, to := range all {
		to.Send("SUB a.* 1\r\nSUB a.b 2\r\n")
		to.Sync()
	}
	for i, from := range all {
		for j, to := range all {
			if i != j {
				mark := fmt.Sprintf("from%d.to%d", i, j)
				to.Send("SUB %s %s\r\n", mark, mark)
				to.Sync()
				from.Reached(to, mark)
			}
		}
	}
	for _, from := range all {
		from.Send("PUB a.b 1\r\nx\r\n")
		for _, to := range all {
			got := []string{to.Line(), to.Line(), to.Line(), to.Line()}
			if slices.Sort(got); !slices.Equal(got, []string{"MSG a.b 1 1", "MSG a.b 2 1", "x", "x"}) {
				t.Fatalf("got %q", got)
			}
		}
	}
	for i, to := range all {
		if more := to.Sync(); len(more) > 0 {
			t.Errorf("client %d got %q, too", i, more)
		}
	}
}

// TestLeafAccounts: a leaf node can connect two of its accounts to one of the hub.
func TestLeafAccounts(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		for i, name := range []string{"A", "B"} {
			o.Accounts = append(o.Accounts, &server.Account{Name: name})
			o.Auth.Users = append(o.Auth.Users, &authn.User{Name: name, Password: "pw", Account: name})
			o.LeafNodes.Remotes[i].Account = name
		}
	}, h, h)
	for _, name := range []string{"A", "B"} {
		converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), fmt.Sprintf(`"user":%q,"pass":"pw"`, name)), "svc."+name)
	}
	if n := h.Log.Count("Replacing connection from same server"); n > 0 {
		t.Errorf("the hub has replaced %d connections", n)
	}
}

// TestLeafDenies: deny_imports and deny_exports also apply to wildcard subscriptions.
func TestLeafDenies(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Remotes[0].DenyImports, o.LeafNodes.Remotes[0].DenyExports = []string{"in.no"}, []string{"out.no.>"}
	}, h)
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	up.Send("SUB > 1\r\n")
	up.Sync()
	down.Send("SUB in.* 1\r\nSUB in.no 2\r\n")
	down.Sync()
	up.Reached(down, "in.x")
	up.Sync()
	down.Reached(up, "out.x")
	down.Sync()
	up.Send("UNSUB 1\r\nSUB out.> 2\r\n")
	up.Sync()
	down.Reached(up, "out.y")
	up.Send("PUB in.no 1\r\n-\r\nPUB in.yes 1\r\n+\r\n")
	down.Want("MSG in.yes 1 1", "+")
	down.Send("PUB out.no.x 1\r\n-\r\nPUB out.yes 1\r\n+\r\n")
	up.Want("MSG out.yes 2 1", "+")
}

// TestLeafRights: a leaf node has the permissions of its user, and can respond to requests.
func TestLeafRights(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) {
		o.Auth.Users = []*authn.User{{Name: "edge", Password: "pw", Permissions: &perm.Permissions{
			Publish: &perm.Subjects{Allow: []string{"up.>"}, Deny: []string{"up.no"}}, Subscribe: &perm.Subjects{Allow: []string{"down.>"}},
			Responses: &perm.Responses{MaxMsgs: 1, Expires: time.Minute},
		}}, {Name: "all", Password: "pw"}}
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("edge", "pw") }, h)
	up, down := testkit.Join(t, h.Address(), `"user":"all","pass":"pw"`), testkit.Join(t, l.Address(), "")
	up.Send("SUB up.> 1\r\nSUB other 2\r\nSUB inbox 3\r\n")
	up.Sync()
	down.Send("SUB down.> 1\r\nSUB other 2\r\n")
	down.Sync()
	down.Reached(up, "up.x")
	up.Reached(down, "down.x")
	down.Send("PUB up.no 1\r\n-\r\nPUB other 1\r\nx\r\nPUB inbox 1\r\n-\r\nPUB up.yes 1\r\n+\r\n")
	down.Want("MSG other 2 1", "x")
	up.Want("MSG up.yes 1 1", "+")
	up.Send("PUB other 1\r\ny\r\nPUB down.ask inbox 1\r\n?\r\n")
	up.Want("MSG other 2 1", "y")
	down.Want("MSG down.ask 1 inbox 1", "?")
	down.Send("PUB inbox 1\r\n!\r\nPUB inbox 1\r\n-\r\nPUB up.end 1\r\n+\r\n")
	up.Want("MSG inbox 3 1", "!", "MSG up.end 1 1", "+")
}

// TestLeafWideSubscriptions: a subscription that is wider than an allow list gets what the list allows, on either side.
func TestLeafWideSubscriptions(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) {
		o.Auth.Users = []*authn.User{{Name: "office", Password: "office"}, {Name: "shop", Password: "pw", Permissions: &perm.Permissions{
			Publish: &perm.Subjects{Allow: []string{"orders.shop1.>"}}, Subscribe: &perm.Subjects{Allow: []string{"prices.shop1.>"}},
		}}}
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("shop", "pw") }, h)
	office, till := testkit.JoinAs(t, h, "office"), testkit.JoinAs(t, l, "till")
	for what, pair := range map[string][2]*testkit.Client{"orders": {till, office}, "prices": {office, till}} {
		from, to := pair[0], pair[1]
		for _, wide := range []string{what + ".>", what + ".*.x", what + ".> group"} {
			to.Send("SUB %s 1\r\n", wide)
			from.Reached(to, what+".shop1.x")
			from.Send("PUB %s.shop2.x 1\r\n-\r\nPUB %[1]s.shop1.x 1\r\n+\r\n", what)
			to.Want("MSG "+what+".shop1.x 1 1", "+")
			to.Send("UNSUB 1\r\n")
			unanswered(t, from, what+".shop1.x")
		}
	}
}

// TestLeafReturns: when a hub returns at the same address, the leaf node reconnects and announces everything again.
func TestLeafReturns(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Reconnect = 10 * time.Millisecond }, h)
	down := testkit.Join(t, l.Address(), "")
	down.Send("SUB svc 1\r\nSUB q g 2\r\n")
	down.Sync()
	at := h.LeafNodeAddr().(*net.TCPAddr).Port
	h.Shutdown()
	testkit.Eventually(t, "the leaf node notices", func() bool { return l.NumLeafNodes() == 0 })
	h = topo.StartHub(t, "H", func(o *server.Options) { o.LeafNodes.Port = at })
	up := testkit.Join(t, h.Address(), "")
	up.Reached(down, "svc")
	up.Reached(down, "q")
}

// TestLeafLoop: two servers that are leaf nodes of each other notice that, and messages do not circulate.
func TestLeafLoop(t *testing.T) {
	var again *server.Options
	h := topo.StartHub(t, "H", func(o *server.Options) { again = testkit.Local(o) })
	middle := topo.StartLeaf(t, "M", func(o *server.Options) { o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1 }, h)
	again.LeafNodes.Remotes = []*config.RemoteLeaf{topo.RemoteTo(middle)}
	if err := h.ReloadOptions(again); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "one of them notices", func() bool {
		return h.Log.Count("Loop detected")+middle.Log.Count("Loop detected") > 0
	})
	testkit.Eventually(t, "one connection remains", func() bool { return h.NumLeafNodes() == 1 && middle.NumLeafNodes() == 1 })
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, middle.Address(), "")
	converse(t, up, down, "svc")
}

// TestLeafSameCluster: servers of the same cluster cannot be leaf nodes of each other.
func TestLeafSameCluster(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { o.Cluster.Name = "C" })
	l := testkit.StartLogging(t, &server.Options{ServerName: "L", Cluster: config.Cluster{Name: "C"}, LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{topo.RemoteTo(h)}}}, slog.LevelDebug)
	l.Log.Wait(t, "remote leafnode has same cluster name")
}

// TestLeafz checks what monitoring reports about leaf nodes and hubs.
func TestLeafz(t *testing.T) {
	monitored := func(o *server.Options) { o.HTTPHost, o.HTTPPort = "127.0.0.1", -1 }
	h := topo.StartHub(t, "H", monitored)
	l := topo.StartLeaf(t, "L", monitored, h)
	up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
	converse(t, up, down, "svc")
	var page sysapi.Leafz
	h.Page(t, "/leafz?subs=1", &page)
	if page.NumLeafs != 1 || page.Leafs[0].Name != "L" || page.Leafs[0].IsSpoke || page.Leafs[0].OutMsgs == 0 || !slices.Contains(page.Leafs[0].Subs, "svc") {
		t.Errorf("the hub shows %+v", page)
	}
	l.Page(t, "/leafz?acc=$G", &page)
	if page.NumLeafs != 1 || page.Leafs[0].Name != "H" || !page.Leafs[0].IsSpoke || page.Leafs[0].InMsgs == 0 {
		t.Errorf("the leaf node shows %+v", page)
	}
	if l.Page(t, "/leafz?acc=A", &page); page.NumLeafs != 0 {
		t.Errorf("another account has %+v", page)
	}
}

// TestLeafReload: new leaf nodes need the password of the last reload, and receive its certificate.
func TestLeafReload(t *testing.T) {
	old, next := testkit.NewAuthority(t), testkit.NewAuthority(t)
	shows := func(o *server.Options, a *testkit.Authority, password string) {
		o.LeafNodes.Auth.Users = []*authn.User{{Name: "edge", Password: password}}
		o.LeafNodes.TLS = &tlsconf.Options{Certs: []tlsconf.Pair{a.IssueFor("hub", "127.0.0.1")}}
	}
	var again *server.Options
	h := topo.StartHub(t, "H", func(o *server.Options) {
		shows(o, old, "old")
		again = testkit.Local(o)
	})
	connects := func(a *testkit.Authority, password string) func(*server.Options) {
		return func(o *server.Options) {
			o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("edge", password)
			o.LeafNodes.Remotes[0].TLS = &tlsconf.Options{CAFile: a.File}
		}
	}
	topo.StartLeaf(t, "L1", connects(old, "old"), h)
	shows(again, next, "next")
	if err := h.ReloadOptions(again); err != nil {
		t.Fatal(err)
	}
	topo.StartLeaf(t, "L2", connects(next, "next"), h)
}
