package resolver_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// folderOptions returns the options of a server with a folder of JWTs that contains only the system account.
func folderOptions(t *testing.T, op *testkit.Operator, sys *testkit.Tenant, kind string) *server.Options {
	t.Helper()
	o := testkit.OperatorOptions(op, sys)
	o.SystemAccount = sys.ID
	o.Operator.Resolver.Type, o.Operator.Resolver.Dir, o.Operator.Resolver.AllowDelete = server.ResolverType(kind), t.TempDir(), true
	return o
}

// TestFolder: accounts are pushed, looked up, listed and deleted, and still exist after a restart.
func TestFolder(t *testing.T) {
	testkit.NothingLeft(t)
	op, stranger := testkit.NewOperator(t, nil), testkit.NewOperator(t, nil)
	sys, a, b := op.Account("SYS"), op.Account("A"), op.Account("B")
	o := folderOptions(t, op, sys, "full")
	s := testkit.Start(t, o)
	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	testkit.WantRefused(t, s, "an account that was not pushed", a.User("x", nil).Option())

	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", a.JWT(), `"message":"jwt updated"`)
	testkit.Connect(t, s, a.User("x", nil).Option()) // at once, although it did not exist a moment ago
	pushed := b.JWT()                                // a second later, it would have another time of issue
	testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+b.ID+".CLAIMS.UPDATE", pushed, `"message":"jwt updated"`)
	testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+b.ID+".CLAIMS.LOOKUP", "", pushed)
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.LIST", "", a.ID)

	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", "garbage", `"account":"n/a","code":500`)
	testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+a.ID+".CLAIMS.UPDATE", b.JWT(), "subject does not match jwt content")
	forged := *a
	foreign := stranger.Sign(forged.Claims)
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", foreign, "not signed by a trusted operator")
	testkit.Connect(t, s, a.User("x", nil).Option()) // the account has not changed

	deletion := func(by *testkit.Operator, ids ...any) string {
		c := jwt.NewGenericClaims(by.ID)
		c.Data["accounts"] = ids
		return by.Sign(c)
	}
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", deletion(stranger, b.ID), "not trusted")
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", deletion(op, sys.ID), "not allowed to delete system account")
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", deletion(op, b.ID), "deleted 1 accounts")
	testkit.WantRefused(t, s, "a deleted account", b.User("x", nil).Option())

	s.Shutdown()
	damaged := op.Account("DAMAGED")
	if err := os.WriteFile(filepath.Join(o.Operator.Resolver.Dir, damaged.ID+".jwt"), []byte("eyJ0"), 0o600); err != nil {
		t.Fatal(err)
	}
	s = testkit.Start(t, o)
	s.Log.Wait(t, "damaged", damaged.ID)
	testkit.Connect(t, s, a.User("x", nil).Option())
	testkit.WantRefused(t, s, "a deleted account after a restart", b.User("x", nil).Option())
}

// TestFoldersOfACluster: a server that starts with an empty folder can use the accounts of the others, and soon has
// copies of them. An update reaches all servers, and connected clients.
func TestFoldersOfACluster(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	var all []*testkit.Server
	var dir string // of the last server
	start := func(kind string) *testkit.Server {
		o := folderOptions(t, op, sys, kind)
		o.ServerName, dir = fmt.Sprint("n", len(all)), o.Operator.Resolver.Dir
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
		for _, s := range all {
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
		}
		s := testkit.Start(t, o)
		all = append(all, s)
		return s
	}
	first := start("full")
	admin := testkit.Connect(t, first, sys.User("admin", nil).Option())
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", a.JWT(), "jwt updated")
	second := start("full")
	u := a.User("x", nil)
	testkit.Eventually(t, "a login on the second server", func() bool {
		nc, err := nats.Connect(second.ClientURL(), u.Option(), nats.NoReconnect(), nats.IgnoreDiscoveredServers())
		if err == nil {
			nc.Close()
		}
		return err == nil
	})
	file := filepath.Join(dir, a.ID+".jwt")
	testkit.Eventually(t, "the file on the second server", func() bool { _, err := os.Stat(file); return err == nil })

	// Messages are sent between servers although both have loaded the account after they were connected.
	here := testkit.Connect(t, first, u.Option())
	next := testkit.Receive(t, testkit.Connect(t, second, u.Option()), "x")
	testkit.Eventually(t, "a message of the other server", func() bool {
		testkit.Publish(t, here, "x", "1")
		return next(50*time.Millisecond) == "x 1"
	})

	cache := start("cache")
	testkit.Eventually(t, "a login on a server that has a cache", func() bool {
		nc, err := nats.Connect(cache.ClientURL(), u.Option(), nats.NoReconnect(), nats.IgnoreDiscoveredServers())
		if err == nil {
			nc.Close()
		}
		return err == nil
	})

	told, more := testkit.WatchErrors()
	testkit.Connect(t, second, u.Option(), more)
	a.Claims.Revocations = jwt.RevocationList{"*": time.Now().Unix()}
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", a.JWT(), "jwt updated")
	told(t, nats.ErrAuthRevoked)
}

// TestURL: the JWTs are on a web server. While it is not available, known users can still log in.
func TestURL(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b, huge := op.Account("A"), op.Account("B"), op.Account("HUGE")
	var down atomic.Bool
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch id := strings.TrimPrefix(r.URL.Path, "/jwt/"); {
		case down.Load():
			http.Error(w, "down", http.StatusServiceUnavailable)
		case id == a.ID:
			fmt.Fprint(w, a.JWT())
		case id == b.ID:
			fmt.Fprint(w, a.JWT()) // the JWT of another account
		case id == huge.ID:
			fmt.Fprint(w, strings.Repeat("x", 2<<20))
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(web.Close)
	o := testkit.OperatorOptions(op)
	o.Operator.Resolver.Type, o.Operator.Resolver.URL = "url", web.URL+"/jwt/"
	s := testkit.Start(t, o)
	testkit.Connect(t, s, a.User("x", nil).Option())
	testkit.WantRefused(t, s, "the JWT of another account", b.User("x", nil).Option())
	testkit.WantRefused(t, s, "an account that the web server does not know", op.Account("C").User("x", nil).Option())
	later := func(why string, u *testkit.Credentials) {
		t.Helper()
		if _, err := nats.Connect(s.ClientURL(), u.Option()); err == nil || errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s: %v; want an error after which clients try again", why, err)
		}
	}
	later("a JWT without an end", huge.User("x", nil))
	down.Store(true)
	later("the web server is down", op.Account("D").User("x", nil))
	testkit.Connect(t, s, a.User("y", nil).Option())
	if err := s.ReloadOptions(testkit.Local(o)); err != nil {
		t.Error("a reload while the web server is down:", err)
	}
	testkit.Connect(t, s, a.User("y", nil).Option())
}

// TestDeletedMeanwhile: if a server was down when an account was deleted, it deletes the account too, and does not
// restore it on the others.
func TestDeletedMeanwhile(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	var options []*server.Options
	for i := range 2 {
		o := folderOptions(t, op, sys, "full")
		o.ServerName, o.Operator.Resolver.AllowDelete = fmt.Sprint("n", i), true
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
		options = append(options, o)
	}
	first := testkit.Start(t, options[0])
	options[1].Cluster.Routes = []*url.URL{{Scheme: "nats", Host: first.ClusterAddr().String()}}
	second := testkit.Start(t, options[1])
	admin := testkit.Connect(t, first, sys.User("admin", nil).Option())
	text := a.JWT()
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated")
	file := filepath.Join(options[1].Operator.Resolver.Dir, a.ID+".jwt")
	there := func() bool { _, err := os.Stat(file); return err == nil }
	testkit.Eventually(t, "the account on the second server", there)
	second.Shutdown()
	c := jwt.NewGenericClaims(op.ID)
	c.Data["accounts"] = []any{a.ID}
	request := op.Sign(c)
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", request, "deleted 1 accounts")
	repeated, err := admin.SubscribeSync("$SYS.REQ.CLAIMS.DELETE")
	if err != nil {
		t.Fatal(err)
	}
	second = testkit.Start(t, options[1])
	testkit.Eventually(t, "the second server to drop the account", func() bool { return !there() })
	if err := admin.Flush(); err != nil {
		t.Fatal(err)
	}
	if n, _, err := repeated.Pending(); err != nil || n > 0 {
		t.Errorf("the request is repeated where a nats-server would carry it out: %d times, %v", n, err)
	}
	testkit.WantRefused(t, first, "a deleted account", a.User("x", nil).Option())
	testkit.WantRefused(t, second, "a deleted account", a.User("x", nil).Option())

	// An administrator can restore it, even with the same JWT, no matter which server repeats the request.
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated")
	both := func(line string, times int) {
		t.Helper()
		testkit.Eventually(t, line, func() bool { return first.Log.Count(line) == times && second.Log.Count(line) == times-1 })
	}
	both("jwt updated", 2) // the second server has restarted
	before := first.Log.Count("deleted 1 accounts")
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", request, "deleted 1 accounts")
	testkit.Eventually(t, "the request on both servers", func() bool {
		return first.Log.Count("deleted 1 accounts") > before && second.Log.Count("deleted 1 accounts") > 1
	})
	testkit.Connect(t, first, a.User("x", nil).Option())
	testkit.Connect(t, second, a.User("x", nil).Option())
}

// TestBackMeanwhile: if a deleted account was restored while a server was down, that server restores it too, but not
// the others that were deleted by the same request.
func TestBackMeanwhile(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a, b := op.Account("SYS"), op.Account("A"), op.Account("B")
	var options []*server.Options
	for i := range 2 {
		o := folderOptions(t, op, sys, "full")
		o.ServerName = fmt.Sprint("n", i)
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "c", "127.0.0.1", -1
		options = append(options, o)
	}
	first := testkit.Start(t, options[0])
	options[1].Cluster.Routes = []*url.URL{{Scheme: "nats", Host: first.ClusterAddr().String()}}
	second := testkit.Start(t, options[1])
	admin := testkit.Connect(t, first, sys.User("admin", nil).Option())
	text := a.JWT()
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated")
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", b.JWT(), "jwt updated")
	there := func(id string) bool {
		_, err := os.Stat(filepath.Join(options[1].Operator.Resolver.Dir, id+".jwt"))
		return err == nil
	}
	testkit.Eventually(t, "both accounts on the second server", func() bool { return there(a.ID) && there(b.ID) })
	c := jwt.NewGenericClaims(op.ID)
	c.Data["accounts"] = []any{a.ID, b.ID}
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", op.Sign(c), "deleted 2 accounts")
	testkit.Eventually(t, "no account on the second server", func() bool { return !there(a.ID) && !there(b.ID) })
	second.Shutdown()
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated")
	user := testkit.Connect(t, first, a.User("x", nil).Option(), nats.NoReconnect())
	second = testkit.Start(t, options[1])
	testkit.Eventually(t, "the account on the second server", func() bool { return there(a.ID) })
	testkit.Connect(t, second, a.User("x", nil).Option())
	testkit.WantRefused(t, second, "an account that is still deleted", b.User("x", nil).Option())
	if err := user.Flush(); err != nil {
		t.Errorf("a user of the account on the first server: %v", err)
	}
}

// TestOldDeletion: a server that may have missed later changes asks the others before it carries out a deletion. The
// server that repeats the deletion may have missed the same changes.
func TestOldDeletion(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a, b := op.Account("SYS"), op.Account("A"), op.Account("B")
	var options []*server.Options
	for i := range 2 {
		o := folderOptions(t, op, sys, "full")
		o.ServerName, o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = fmt.Sprint("n", i), "c", "127.0.0.1", -1
		options = append(options, o)
	}
	first := testkit.Start(t, options[0])
	options[1].Cluster.Routes = []*url.URL{{Scheme: "nats", Host: first.ClusterAddr().String()}}
	second := testkit.Start(t, options[1])
	admin := testkit.Connect(t, first, sys.User("admin", nil).Option())
	file := func(id string) string { return filepath.Join(options[1].Operator.Resolver.Dir, id+".jwt") }
	has := func(id, text string) func() bool {
		return func() bool { got, err := os.ReadFile(file(id)); return err == nil && string(got) == text }
	}
	pushes := 0
	push := func(id, text string) { // the response comes from whichever server is faster
		t.Helper()
		testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.UPDATE", text, "jwt updated")
		pushes++
		testkit.Eventually(t, "the account on both servers", func() bool { return first.Log.Count("jwt updated") >= pushes && has(id, text)() })
	}
	oldA, oldB := a.JWT(), b.JWT()
	for id, text := range map[string]string{a.ID: oldA, b.ID: oldB} {
		push(id, text)
	}
	c := jwt.NewGenericClaims(op.ID)
	c.Data["accounts"] = []any{a.ID, b.ID}
	request := op.Sign(c)
	testkit.WantResponse(t, admin, "$SYS.REQ.CLAIMS.DELETE", request, "deleted 2 accounts")

	// One gets a new JWT, and the other is restored with its old one.
	newA := ""
	testkit.Eventually(t, "a later second", func() bool {
		newA = a.JWT()
		got, err := jwt.DecodeAccountClaims(newA)
		return err == nil && got.IssuedAt > c.IssuedAt
	})
	for id, text := range map[string]string{a.ID: newA, b.ID: oldB} {
		push(id, text)
	}

	// The second server gets the state of one that was down all the time.
	if err := errors.Join(os.Remove(filepath.Join(options[1].Operator.Resolver.Dir, "deleted.json")), os.WriteFile(file(a.ID), []byte(oldA), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := second.ReloadOptions(testkit.Local(options[1])); err != nil {
		t.Fatal(err)
	}
	var users []*nats.Conn
	for _, of := range []*testkit.Tenant{a, b} {
		users = append(users, testkit.Connect(t, second, of.User("x", nil).Option(), nats.NoReconnect()))
	}
	repeated, err := json.Marshal(map[string]any{"request": request, "gone": []string{a.ID, b.ID}})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(admin.Publish("$SYS.DUNLIN.CLAIMS.DELETED", repeated), admin.Flush()); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the newer JWT on the second server", has(a.ID, newA))
	second.Log.Wait(t, "deleted 1 accounts") // knows that it was restored
	for _, nc := range users {
		if err := nc.Flush(); err != nil {
			t.Errorf("a client is disconnected by an old deletion: %v", err)
		}
	}
	if !has(b.ID, oldB)() {
		t.Error("an account that was sent again is gone")
	}
}

// TestAccountServer: without a resolver, the accounts come from the web server named in the operator's JWT.
func TestAccountServer(t *testing.T) {
	testkit.NothingLeft(t)
	var text atomic.Value
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, text.Load()) }))
	t.Cleanup(web.Close)
	op := testkit.NewOperator(t, func(c *jwt.OperatorClaims) { c.AccountServerURL = web.URL + "/jwt/v1" })
	a := op.Account("A")
	text.Store(a.JWT())
	o := &server.Options{}
	o.Operator.JWTs = []string{op.JWT}
	testkit.Connect(t, testkit.Start(t, o), a.User("x", nil).Option())
}
