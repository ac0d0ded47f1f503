package resolver_test

import (
	"cmp"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// twins returns JWTs of a that were issued in the same second.
func twins(t *testing.T, a *testkit.Tenant, count int) []string {
	t.Helper()
	for {
		var texts []string
		seconds := make(map[int64]bool)
		for i := range count {
			a.Claims.Limits.Conn = int64(100 + i)
			text := a.JWT()
			c, err := jwt.DecodeAccountClaims(text)
			if err != nil {
				t.Fatal(err)
			}
			texts = append(texts, text)
			seconds[c.IssuedAt] = true
		}
		if len(seconds) == 1 {
			return texts
		}
	}
}

// TestPushedInOneSecond: two administrators push an account in the same second, and the JWTs reach the servers in
// different orders. Soon, all servers have the same one.
func TestPushedInOneSecond(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	known := []*testkit.Tenant{op.Account("B"), op.Account("C")} // each goes to one server before they connect
	var servers []*testkit.Server
	var dirs []string
	file := func(server int, of *testkit.Tenant) string { return filepath.Join(dirs[server], of.ID+".jwt") }
	const push = "$SYS.REQ.CLAIMS.UPDATE"
	for i := range known {
		o := folderOptions(t, op, sys, "full")
		o.Operator.Resolver.Interval = time.Hour
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
		apart := &server.Subjects{Deny: []string{push}} // each server gets only what is pushed to it directly
		o.Cluster.Permissions = &server.RoutePermissions{Import: apart, Export: apart}
		if i > 0 {
			o.Cluster.Routes = []*url.URL{{Scheme: "nats", Host: servers[0].ClusterAddr().String()}}
		}
		dirs = append(dirs, o.Operator.Resolver.Dir)
		if err := os.WriteFile(file(i, known[i]), []byte(known[i].JWT()), 0o600); err != nil {
			t.Fatal(err)
		}
		servers = append(servers, testkit.Start(t, o))
	}
	testkit.Eventually(t, "the servers have compared their accounts", func() bool {
		_, here := os.Stat(file(0, known[1]))
		_, there := os.Stat(file(1, known[0]))
		return here == nil && there == nil
	})
	texts := twins(t, a, 3)
	var admins []*nats.Conn
	for _, s := range servers {
		admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
		testkit.WantResponse(t, admin, push, texts[0], "jwt updated")
		admins = append(admins, admin)
	}
	// Both at once: a server compares its JWT with the others a second after the push.
	for i, admin := range admins {
		if err := admin.Publish(push, []byte(texts[1+i])); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range servers {
		testkit.Eventually(t, "the second push", func() bool { return s.Log.Count("jwt updated", a.ID) >= 2 })
	}
	testkit.Eventually(t, "both servers have the same JWT", func() bool {
		var have [2]string
		for i := range have {
			text, err := os.ReadFile(file(i, a))
			if err != nil {
				t.Fatal(err)
			}
			have[i] = string(text)
		}
		return have[0] == have[1]
	})
}

// TestLateAnswerSettles: a server that has stalled says late which of two JWTs of the same second it has. Its answer
// still counts.
func TestLateAnswerSettles(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a, later := op.Account("SYS"), op.Account("A"), op.Account("B")
	o := folderOptions(t, op, sys, "full")
	o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
	s := testkit.Start(t, o)
	other := folderOptions(t, op, sys, "cache") // it does not answer lookups: the administrator does that for it
	other.Cluster = o.Cluster
	other.Cluster.Port, other.Cluster.Routes = -1, []*url.URL{{Scheme: "nats", Host: s.ClusterAddr().String()}}
	testkit.Start(t, other)
	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	testkit.Eventually(t, "the first server knows the second", func() bool {
		m, err := admin.Request("$SYS.REQ.SERVER."+s.ID()+".STATSZ", nil, testkit.Patience)
		return err == nil && strings.Contains(string(m.Data), `"active_servers":2`)
	})
	// lookup pushes two JWTs, and returns the request with which the server settles them.
	lookup := func(of *testkit.Tenant, texts []string) *nats.Msg {
		sub, err := admin.SubscribeSync("$SYS.REQ.ACCOUNT." + of.ID + ".CLAIMS.LOOKUP")
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range texts {
			testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+of.ID+".CLAIMS.UPDATE", text, "jwt update")
		}
		m, err := sub.NextMsg(testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	texts := twins(t, a, 2)
	slices.SortFunc(texts, preferredFirst)
	request := lookup(a, texts)
	lookup(later, twins(t, later, 2)) // this takes a second
	if err := request.Respond([]byte(texts[0])); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the server has the JWT that all servers prefer", func() bool {
		got, err := os.ReadFile(filepath.Join(o.Operator.Resolver.Dir, a.ID+".jwt"))
		return err == nil && string(got) == texts[0]
	})
}

// preferredFirst orders JWTs of the same second by their signatures, as servers do.
func preferredFirst(x, y string) int {
	return cmp.Compare(y[strings.LastIndexByte(y, '.'):], x[strings.LastIndexByte(x, '.'):])
}

// TestReturnWithOtherJWT: of two JWTs issued in the same second, the one that was pushed last stays, although a server that
// was offline comes back with the other one.
func TestReturnWithOtherJWT(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a, marker := op.Account("SYS"), op.Account("A"), op.Account("B")
	texts := twins(t, a, 2)
	slices.SortFunc(texts, preferredFirst)
	var servers []*testkit.Server
	var options []*server.Options
	for i := range 2 {
		o := folderOptions(t, op, sys, "full")
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
		if i > 0 {
			o.Cluster.Routes = []*url.URL{{Scheme: "nats", Host: servers[0].ClusterAddr().String()}}
		}
		options = append(options, o)
		servers = append(servers, testkit.Start(t, o))
	}
	has := func(server int, of *testkit.Tenant, text string) bool {
		got, err := os.ReadFile(filepath.Join(options[server].Operator.Resolver.Dir, of.ID+".jwt"))
		return err == nil && string(got) == text
	}
	admin := testkit.Connect(t, servers[0], sys.User("admin", nil).Option())
	push := func(text string) { testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated") }
	push(texts[0])
	testkit.Eventually(t, "the account is on both servers", func() bool { return has(1, a, texts[0]) })
	servers[1].Shutdown()
	push(texts[1])

	missed, there := marker.JWT(), op.Account("C").JWT()
	push(missed)
	c, err := jwt.DecodeAccountClaims(there)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(options[1].Operator.Resolver.Dir, c.Subject+".jwt"), []byte(there), 0o600); err != nil {
		t.Fatal(err)
	}
	// For a second after the push, the first server would treat the other JWT as a simultaneous push. A restart ends
	// that period.
	servers[0].Shutdown()
	options[1].Cluster.Routes = []*url.URL{{Scheme: "nats", Host: testkit.Start(t, options[0]).ClusterAddr().String()}}
	testkit.Start(t, options[1])
	testkit.Eventually(t, "the servers have compared their accounts", func() bool {
		_, err := os.Stat(filepath.Join(options[0].Operator.Resolver.Dir, c.Subject+".jwt"))
		return err == nil && has(1, marker, missed)
	})
	if !has(0, a, texts[1]) {
		t.Error("the account that was pushed last is replaced")
	}
}
