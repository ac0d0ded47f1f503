package leafnode_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// shares gives a server the accounts NEWS and APP, each with a user of its name, and a port for leaf nodes. Both export
// everything, and APP imports as given.
func shares(o *server.Options, imports ...*config.Import) {
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	o.Accounts, o.Auth.Users = nil, nil
	for _, name := range []string{"NEWS", "APP"} {
		o.Accounts = append(o.Accounts, &server.Account{Name: name, Exports: []*config.Export{{Subject: ">"}}})
		o.Auth.Users = append(o.Auth.Users, &authn.User{Name: name, Password: name, Account: name})
	}
	o.Accounts[1].Imports = imports
}

// news imports news.> behind a prefix.
func news(prefix string) *config.Import {
	return &config.Import{Account: "NEWS", Subject: "news.>", Prefix: prefix}
}

// joinAccounts connects accounts to those of the same name on h.
func joinAccounts(o *server.Options, h *testkit.Server, accounts ...string) {
	o.LeafNodes.Remotes = nil
	for _, name := range accounts {
		r := topo.RemoteTo(h)
		r.Account, r.URLs[0].User = name, url.UserPassword(name, name)
		o.LeafNodes.Remotes = append(o.LeafNodes.Remotes, r)
	}
}

// appLeaf starts a leaf node without imports, whose accounts are connected to h.
func appLeaf(t *testing.T, name string, h *testkit.Server, accounts ...string) *testkit.Server {
	t.Helper()
	return topo.StartLeaf(t, name, func(o *server.Options) { shares(o); joinAccounts(o, h, accounts...) }, slices.Repeat([]*testkit.Server{h}, len(accounts))...)
}

// imported subscribes to news.mark under prefix, after the given lines, and waits until the interest has reached from.
func imported(from, to *testkit.Client, prefix, lines string) {
	to.Send("%sSUB %snews.mark mark\r\n", lines, prefix)
	to.Sync()
	from.Reached(to, "news.mark")
}

// heard publishes to subj, and returns the sorted MSG lines that arrive for it. It needs a call of imported before.
func heard(from, to *testkit.Client, subj string) (lines []string) {
	from.Send("PUB %s 1\r\nx\r\nPUB news.mark 3\r\nend\r\n", subj)
	for line := to.Line(); line != "end"; line = to.Line() {
		if strings.HasPrefix(line, "MSG") && !strings.Contains(line, "news.mark") {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	return lines
}

// TestImportsCrossLeafConnections: each subscription on the other side gets an imported message once under each of its
// names, wherever it is published.
func TestImportsCrossLeafConnections(t *testing.T) {
	importing := func(o *server.Options) { shares(o, news("in"), &config.Import{Account: "NEWS", Subject: "news.*"}) }
	for name, start := range map[string]func(t *testing.T) (from []*testkit.Server, to *testkit.Server){
		"from a supercluster": func(t *testing.T) ([]*testkit.Server, *testkit.Server) {
			u := topo.StartSupercluster(t, 2, 2, func(_, _ int, o *server.Options) { importing(o) })
			u.WaitForGateways(t)
			return slices.Concat(u[0], u[1]), appLeaf(t, "L", u[0][0], "APP")
		},
		"from leaf nodes, and the same one": func(t *testing.T) ([]*testkit.Server, *testkit.Server) {
			h := topo.StartCluster(t, 2, func(_ int, o *server.Options) { importing(o) })
			l := appLeaf(t, "L", h[0], "APP", "NEWS")
			return []*testkit.Server{l, appLeaf(t, "O", h[1], "NEWS")}, l
		},
		"from a cluster at the edge": func(t *testing.T) ([]*testkit.Server, *testkit.Server) {
			h := topo.StartHub(t, "H", func(o *server.Options) { shares(o) })
			edge := topo.StartCluster(t, 2, func(_ int, o *server.Options) { importing(o); joinAccounts(o, h, "APP") })
			return append(edge, appLeaf(t, "E", edge[1], "NEWS")), h
		},
	} {
		t.Run(name, func(t *testing.T) {
			publishers, s := start(t)
			to := testkit.JoinAs(t, s, "APP")
			to.Send("SUB in.news.a 1\r\nSUB in.*.a 2\r\nSUB in.news.a one 3\r\nSUB *.news.a two 4\r\nSUB news.a 5\r\n")
			want := []string{"MSG in.news.a 1 1", "MSG in.news.a 2 1", "MSG in.news.a 3 1", "MSG in.news.a 4 1", "MSG news.a 5 1"}
			for _, p := range publishers {
				from := testkit.JoinAs(t, p, "NEWS")
				imported(from, to, "", "")
				testkit.Eventually(t, "all interest is known at "+p.Name(), func() bool { return len(heard(from, to, "news.a")) >= len(want) })
				for range 5 {
					if got := heard(from, to, "news.a"); !slices.Equal(got, want) {
						t.Fatalf("from %s: got %q, want %q", p.Name(), got, want)
					}
				}
			}
		})
	}
}

// unanswered waits until a request to subj has no responders.
func unanswered(t *testing.T, c *testkit.Client, subj string) {
	t.Helper()
	c.Send("SUB inbox inbox\r\n")
	testkit.Eventually(t, "nobody is interested in "+subj, func() bool {
		c.Send("PUB %s inbox 0\r\n\r\n", subj)
		return slices.ContainsFunc(c.Sync(), func(line string) bool { return strings.HasPrefix(line, "NATS/1.0 503") })
	})
}

// TestImportedInterestEnds: the interest of a leaf node in the exporting account lasts as long as its subscription, the
// import and the connection, on every server of the hub.
func TestImportedInterestEnds(t *testing.T) {
	options := make([]*server.Options, 2)
	h := topo.StartCluster(t, 2, func(i int, o *server.Options) { shares(o); options[i] = o })
	reload := func(imports ...*config.Import) {
		testkit.Reload(t, h[0], options[0], func(o *server.Options) { shares(o, imports...) })
	}
	l := appLeaf(t, "L", h[0], "APP")
	from, to := testkit.JoinAs(t, h[1], "NEWS"), testkit.JoinAs(t, l, "APP")
	to.Send("SUB in.news.a 1\r\nSUB *.news.a 2\r\nSUB in.news.b q 3\r\nSUB in.news.b q 4\r\nSUB in.news.mark mark\r\n")
	testkit.JoinAs(t, h[0], "APP").Reached(to, "in.news.mark")

	reload(news("in"))
	from.Reached(to, "news.mark")
	to.Send("UNSUB 1\r\nUNSUB 3\r\nSUB in.news.c 5\r\n")
	from.Reached(to, "news.c")
	if got := append(heard(from, to, "news.a"), heard(from, to, "news.b")...); !slices.Equal(got, []string{"MSG in.news.a 2 1", "MSG in.news.b 4 1"}) {
		t.Errorf("the remaining subscriptions got %q", got)
	}
	to.Send("UNSUB 2\r\nUNSUB 4\r\n")
	unanswered(t, from, "news.a")
	unanswered(t, from, "news.b")

	reload()
	unanswered(t, from, "news.mark")
	reload(news("in"))
	from.Reached(to, "news.mark")
	l.Shutdown()
	unanswered(t, from, "news.mark")
}

// TestImportsInACircle: if the hub imports in one direction and its leaf node in the other, a message comes back once.
func TestImportsInACircle(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) { shares(o, &config.Import{Account: "NEWS", Subject: ">"}) })
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		shares(o)
		joinAccounts(o, h, "NEWS", "APP")
		o.Accounts[0].Imports = []*config.Import{{Account: "APP", Subject: ">"}}
	}, h, h)
	from, to := testkit.JoinAs(t, l, "NEWS"), testkit.JoinAs(t, l, "APP")
	imported(from, to, "", "SUB news.a 1\r\n")
	imported(testkit.JoinAs(t, h, "NEWS"), to, "", "")
	for range 3 {
		if got := heard(from, to, "news.a"); !slices.Equal(got, []string{"MSG news.a 1 1"}) {
			t.Fatalf("got %q", got)
		}
	}
	if n := h.Log.Count("Loop detected") + l.Log.Count("Loop detected"); n > 0 {
		t.Error("the imports were taken for a loop of connections")
	}
}

// TestImportsGrantNothing: the exporting account can neither call an API on the other side, nor have a trace published
// there.
func TestImportsGrantNothing(t *testing.T) {
	h := topo.StartHub(t, "H", func(o *server.Options) {
		shares(o, news(""), &config.Import{Account: "NEWS", Subject: "$JS.>"}, &config.Import{Account: "NEWS", Subject: "call.>", To: "$JS.edge.API.>"})
	})
	leaf := testkit.Dial(t, h.LeafNodeAddr().String())
	leaf.Send(`CONNECT {"server_id":"L","user":"APP","pass":"APP","headers":true,"protocol":3}` + "\r\nLS+ >\r\n")
	leaf.Sync()
	from := testkit.JoinAs(t, h, "NEWS")
	from.Send("PUB call.STREAM.DELETE.S 0\r\n\r\nPUB $JS.edge.API.STREAM.DELETE.S 0\r\n\r\n")
	for _, fields := range []string{"Nats-Trace-Only: true\r\n", ""} {
		header := fmt.Sprintf("NATS/1.0\r\nNats-Trace-Dest: orders\r\n%s\r\n", fields)
		from.Send("HPUB news.a %d %[1]d\r\n%s\r\n", len(header), header)
	}
	from.Sync()
	got := strings.Join(leaf.Sync(), "\n")
	if strings.Count(got, "MSG ") != 1 || !strings.Contains(got, "HMSG news.a") || strings.Contains(got, "orders") {
		t.Errorf("the leaf node got %q", got)
	}
}

// TestServiceImportsInACircle: a request that the hub has passed to its leaf node does not return to the hub.
func TestServiceImportsInACircle(t *testing.T) {
	serves := func(o *server.Options, exporter, importer int) {
		shares(o)
		o.Accounts[exporter].Exports = []*config.Export{{Subject: "svc", Service: true}}
		o.Accounts[importer].Imports = []*config.Import{{Account: o.Accounts[exporter].Name, Subject: "svc", Service: true}}
	}
	h := topo.StartHub(t, "H", func(o *server.Options) { serves(o, 0, 1) })
	l := topo.StartLeaf(t, "L", func(o *server.Options) { serves(o, 1, 0); joinAccounts(o, h, "NEWS", "APP") }, h, h)
	from, last := testkit.JoinAs(t, h, "NEWS"), testkit.JoinAs(t, l, "APP")
	atHub, atEdge := testkit.JoinAs(t, h, "APP"), testkit.JoinAs(t, l, "NEWS")
	atHub.Send("SUB svc 1\r\nSUB up 2\r\n")
	last.Reached(atHub, "up")
	last.Send("SUB svc 1\r\n")
	atEdge.Send("SUB down 1\r\n")
	from.Reached(atEdge, "down")
	last.Sync()
	from.Send("PUB svc 1\r\nx\r\n")
	if line := last.Line(); !strings.Contains(line, "MSG svc 1 ") {
		t.Fatalf("got %q", line)
	}
	for last.Line() != "x" {
	}
	last.Send("PUB up 1\r\n+\r\n")
	atHub.Want("MSG up 2 1", "+")
}

// TestImportedAcknowledgements: with an import of everything, the exporting account's acknowledgements would settle the
// jobs of a consumer with the same name on the other side. They cross only if an import names them.
func TestImportedAcknowledgements(t *testing.T) {
	const ack, flow = "$JS.ACK.S.C.1.1.1.1.0", "$JS.FC.S.C.abcd"
	all, acks := &config.Import{Account: "NEWS", Subject: ">"}, &config.Import{Account: "NEWS", Subject: "$JS.ACK.>"}
	for want, imports := range [][]*config.Import{{all}, {acks, news("")}} {
		h := topo.StartHub(t, "H", func(o *server.Options) { shares(o, imports...) })
		leaf := testkit.Dial(t, h.LeafNodeAddr().String())
		leaf.Send(`CONNECT {"server_id":"L","user":"APP","pass":"APP"}` + "\r\nLS+ >\r\nLS+ $JS.ACK.S.C.*.*.*.*.*\r\n")
		leaf.Sync()
		from := testkit.JoinAs(t, h, "NEWS")
		from.Send("PUB %s 0\r\n\r\nPUB %s 0\r\n\r\nPUB news.a 0\r\n\r\n", ack, flow)
		from.Sync()
		got := strings.Join(leaf.Sync(), "\n")
		if strings.Count(got, "MSG "+ack) != want || strings.Contains(got, "MSG "+flow) || !strings.Contains(got, "MSG news.a") {
			t.Errorf("with an import of %s, the leaf node got %q", imports[0].Subject, got)
		}
	}
}
