package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/server"
)

var reload = testkit.Reload

func wantRest(t *testing.T, c *testkit.Client, want ...string) {
	t.Helper()
	if got := c.Rest(); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("closed after %q, want %q", got, want)
	}
}

// TestReloadOfUsers follows a recorded session: a removed user is disconnected without a message, after a change of
// password there is an error, reduced permissions end subscriptions, and max_connections disconnects the oldest client.
func TestReloadOfUsers(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(&server.Options{}, "a", "b", "c")
	s := testkit.Start(t, opts)
	a, b, c := testkit.Join(t, s.Address(), as("a")), testkit.Join(t, s.Address(), as("b")), testkit.Join(t, s.Address(), as("c"))
	a.Send("SUB x.1 1\r\nSUB y.1 2\r\nSUB x.> 3\r\nPUB x.2 1\r\n1\r\n")
	a.Want("MSG x.2 3 1", "1")
	a.Sync()

	opts = reload(t, s, opts, func(o *server.Options) {
		o.Auth.Users = []*authn.User{user("a"), user("c")}
		o.Auth.Users[0].Permissions = &perm.Permissions{
			Subscribe: &perm.Subjects{Deny: []string{"x.1"}}, Publish: &perm.Subjects{Deny: []string{"x.2"}},
		}
		o.MaxPayload = 2048
	})
	wantRest(t, b)
	a.Want(`-ERR 'Permissions Violation for Subscription to "x.1" (sid "1")'`)
	a.Send("PUB x.1 1\r\n1\r\nPUB y.1 1\r\n2\r\nPUB x.2 1\r\n3\r\nPUB x.3 1\r\n4\r\n")
	a.Want("MSG y.1 2 1", "2", `-ERR 'Permissions Violation for Publish to "x.2"'`, "MSG x.3 3 1", "4")
	c.Send("PUB x.1 1\r\n5\r\n") // to x.>, which may no longer receive x.1
	c.Sync()
	if got := a.Sync(); len(got) > 0 {
		t.Errorf("a got %q", got)
	}
	again := testkit.Dial(t, s.Address())
	again.Send("CONNECT {%s}\r\n", as("b"))
	wantRest(t, again, "-ERR 'Authorization Violation'")

	opts = reload(t, s, opts, func(o *server.Options) { o.Auth.Users[0].Password = "other" })
	wantRest(t, a, "-ERR 'Authorization Violation'")
	if got := c.Sync(); len(got) > 0 {
		t.Errorf("c got %q", got)
	}
	second := testkit.Join(t, s.Address(), as("c"))
	reload(t, s, opts, func(o *server.Options) { o.MaxConn = 1 })
	wantRest(t, c, "-ERR 'maximum connections exceeded'")
	s.Log.Wait(t, "ERR", " - maximum connections exceeded")
	s.Log.Wait(t, "INF", "Closed 1 connections to fall within max_connections")
	second.Send("PUB y 2049\r\n")
	wantRest(t, second, "-ERR 'Maximum Payload Violation'")
}

// TestReloadAsksForLogin: a client has connected when no login was needed, and has sent nothing since. After a reload,
// it must log in within a time limit.
func TestReloadAsksForLogin(t *testing.T) {
	testkit.NothingLeft(t)
	opts := &server.Options{}
	s := testkit.Start(t, opts)
	silent, half := testkit.Dial(t, s.Address()), testkit.Dial(t, s.Address())
	half.Send("CONNECT {")
	testkit.Join(t, s.Address(), "").Sync() // by then, the server is waiting for the other two
	opts = reload(t, s, opts, func(o *server.Options) { withUsers(o, "a") })
	wantRest(t, silent, "-ERR 'Authorization Violation'")
	wantRest(t, half, "-ERR 'Authorization Violation'")

	late := testkit.Dial(t, s.Address()) // still has time, and is subject to the new rules
	reload(t, s, opts, func(o *server.Options) { withUsers(o, "b") })
	late.Login(as("b"))
}

// TestBadReloadChangesNothing: if there is a single mistake, nothing else in the configuration is applied either.
func TestBadReloadChangesNothing(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	opts := withTLS(withUsers(withAccounts(&server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1}, "A"), "a/A", "b"), ca.Issue("one"))
	opts.AllowNonTLS = true
	s := testkit.Start(t, opts)
	a := testkit.Join(t, s.Address(), as("a"))
	a.Send("SUB old 1\r\n")
	a.Sync()
	before := s.Text(t, "/varz?fixed")
	for name, bad := range map[string]func(o *server.Options){
		"restart needed": func(o *server.Options) { o.Port = 4999 },
		"no such file":   func(o *server.Options) { o.TLS.CertFile = "nowhere.pem" },
		"no key":         func(o *server.Options) { o.TLS.KeyFile = o.TLS.CertFile },
		"pin":            func(o *server.Options) { o.TLS.PinnedCerts = []string{"zz"} },
		"bad nkey":       func(o *server.Options) { o.Auth.Users = append(o.Auth.Users, &authn.User{Nkey: "UNOKEY"}) },
		"bad account":    func(o *server.Options) { o.Auth.Users[1].Account = "NONE" },
		"bad permission": func(o *server.Options) {
			o.Auth.Users[1].Permissions = &perm.Permissions{Publish: &perm.Subjects{Allow: []string{"a..b"}}}
		},
		"bad mapping": func(o *server.Options) {
			o.Mappings = []mapping.Rule{{Source: "a.*", Destinations: []mapping.Destination{{Subject: "b.$7", Weight: 100}}}}
		},
		"bad mapping of an account": func(o *server.Options) {
			o.Accounts[0].Mappings = []mapping.Rule{{Source: "a..", Destinations: []mapping.Destination{{Subject: "b", Weight: 100}}}}
		},
		"bad account of the cluster": func(o *server.Options) { o.Cluster.Accounts = []string{"NONE"} },
		"payload over pending":       func(o *server.Options) { o.MaxPayload = 128 << 20 },
	} {
		next := testkit.Local(opts)
		// The effects of all of these would be visible.
		next.MaxPayload, next.MaxConn, next.Tags = 64, 1, []string{"new"}
		next.Auth.Users[0].Password = "other"
		next.Accounts[0].MaxPayload = 32
		bad(next)
		if err := s.ReloadOptions(next); err == nil {
			t.Errorf("%s: the reload succeeded", name)
		}
	}
	a.Send("PUB old 100\r\n%s\r\n", strings.Repeat("x", 100))
	a.Want("MSG old 1 100", strings.Repeat("x", 100))
	c := testkit.Join(t, s.Address(), as("a"))
	if size := c.Field("max_payload"); size != float64(1<<20) {
		t.Errorf("max_payload %v", size)
	}
	if after := s.Text(t, "/varz?fixed"); !strings.Contains(before, `"max_payload": 1048576`) || strings.Contains(after, `"new"`) {
		t.Errorf("monitoring shows the new configuration:\n%s", after)
	}
	if n := s.Log.Count("Reloaded"); n > 0 {
		t.Errorf("%d lines of log say that something was reloaded", n)
	}
}

func TestReloadOfCertificate(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	opts := withTLS(&server.Options{HTTPHost: "127.0.0.1", HTTPSPort: -1}, ca.Issue("server"))
	opts.TLS.CAFile, opts.TLS.Verify = ca.File, true
	s := testkit.Start(t, opts)
	me := ca.Client(ca.Issue("client"))
	serial := func() int64 {
		c := testkit.Dial(t, s.Address())
		c.Secure(me)
		c.Login("")
		return c.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	// A browser or a scraper has no certificate, and monitoring does not request one.
	webSerial := func() int64 {
		hc := http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(), DisableKeepAlives: true}, Timeout: testkit.Patience}
		res, err := hc.Get("https://" + s.MonitorAddr().String() + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }()
		return res.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	old := testkit.Dial(t, s.Address())
	old.Secure(me)
	old.Login("")
	first, web := serial(), webSerial()
	if first != web {
		t.Errorf("certificate %d for clients, %d for monitoring", first, web)
	}
	ca.Issue("server") // overwrites the files
	reload(t, s, opts, func(*server.Options) {})
	renewed := fmt.Sprintf("Reloaded: tls has a new certificate, %q, valid until ", opts.TLS.CertFile)
	if n := s.Log.Count(renewed + certificateEnd(t, opts.TLS.CertFile)); n != 1 {
		t.Errorf("%d lines of log tell of the renewed certificate", n)
	}
	if reload(t, s, opts, func(*server.Options) {}); s.Log.Count(renewed) != 1 {
		t.Error("the log tells of a certificate that stayed as it was")
	}
	if second := serial(); second <= first {
		t.Errorf("certificate %d after the reload, %d before", second, first)
	}
	if second := webSerial(); second <= web {
		t.Errorf("monitoring: certificate %d after the reload, %d before", second, web)
	}
	old.Send("SUB a 1\r\nPUB a 2\r\nhi\r\n")
	old.Want("MSG a 1 2", "hi")

	// If only part of the files have been replaced, the reload is refused, and the server continues with the old ones.
	if err := os.WriteFile(filepath.Join(filepath.Dir(opts.TLS.CertFile), "server.pem"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	now := serial()
	if err := s.ReloadOptions(testkit.Local(opts)); err == nil {
		t.Error("a broken certificate was taken")
	}
	if serial() != now {
		t.Error("the certificate changed")
	}
}

// certificateEnd returns the expiry date of a certificate in the format of the log.
func certificateEnd(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert.NotAfter.UTC().Format(time.DateTime) + " UTC"
}

// TestReloadOfOneCertificate: the log lists only the new certificates, including those of the cluster.
func TestReloadOfOneCertificate(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	one, two, route := ca.Issue("one"), ca.Issue("two"), ca.Issue("route")
	opts := &server.Options{TLS: &server.TLS{Certs: []tlsconf.Pair{one, two}}}
	opts.Cluster = config.Cluster{Host: "127.0.0.1", Port: -1, TLS: &server.TLS{CertFile: route.CertFile, KeyFile: route.KeyFile, CAFile: ca.File}}
	s := testkit.Start(t, opts)
	for name, line := range map[string]string{"two": "Reloaded: tls has", "route": "Reloaded: cluster.tls has"} {
		before := s.Log.Count("new certificate")
		file := ca.Issue(name).CertFile
		reload(t, s, opts, func(*server.Options) {})
		if s.Log.Count(line, strconv.Quote(file)) != 1 || s.Log.Count("new certificate") != before+1 {
			t.Errorf("%s was renewed, and the log is\n%s", name, strings.Join(s.Log.Lines(), "\n"))
		}
	}
}

func TestReloadOfAccounts(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(withAccounts(&server.Options{}, "A", "B"), "a/A", "b/B", "g")
	s := testkit.Start(t, opts)
	a, b, g := testkit.Join(t, s.Address(), as("a")), testkit.Join(t, s.Address(), as("b")), testkit.Join(t, s.Address(), as("g"))
	for _, c := range []*testkit.Client{a, b, g} {
		c.Send("SUB > 1\r\n")
		c.Sync()
	}
	// B is removed and C is added; A gets a mapping and a limit; g moves to A.
	opts = reload(t, s, opts, func(o *server.Options) {
		o.Accounts = []*config.Account{{Name: "A", MaxPayload: 100, MaxSubscriptions: 2, MaxConnections: 2, Mappings: []mapping.Rule{
			{Source: "old", Destinations: []mapping.Destination{{Subject: "new", Weight: 100}}},
		}}, {Name: "C"}}
		o.Auth.Users = []*authn.User{user("a/A"), user("c/C"), user("g/A")}
	})
	wantRest(t, b)
	g.Rest()
	c := testkit.Join(t, s.Address(), as("c"))
	c.Send("SUB > 1\r\n")
	c.Sync()
	a.Send("PUB old 1\r\n1\r\n")
	a.Want("MSG new 1 1", "1")
	a.Send("SUB x 2\r\nSUB y 3\r\n")
	a.Want("-ERR 'maximum subscriptions exceeded'")
	if got := c.Sync(); len(got) > 0 {
		t.Errorf("C heard %q of A", got)
	}
	g = testkit.Join(t, s.Address(), as("g"))
	g.Send("PUB new 1\r\n2\r\n")
	a.Want("MSG new 1 1", "2")
	third := testkit.Dial(t, s.Address())
	third.Send("CONNECT {%s,%s}\r\n", testkit.Plain, as("a"))
	wantRest(t, third, "-ERR 'maximum account active connections exceeded'")
	a.Send("PUB new 101\r\n")
	wantRest(t, a, "-ERR 'Maximum Payload Violation'")

	// Then the reverse: B returns, and is empty.
	reload(t, s, opts, func(o *server.Options) {
		o.Accounts, o.Auth.Users = nil, nil
		withUsers(withAccounts(o, "A", "B"), "a/A", "b/B", "g")
	})
	wantRest(t, c)
	b = testkit.Join(t, s.Address(), as("b"))
	b.Send("PUB nobody answer 1\r\n1\r\nSUB answer 1\r\nPUB nobody answer 1\r\n2\r\n")
	b.Want("HMSG answer 1 38 38", "NATS/1.0 503", "Nats-Subject: nobody", "", "")
}

// TestReloadsUnderTraffic reloads while clients connect, send messages and disconnect. Nothing is lost. The race
// detector finds further problems.
func TestReloadsUnderTraffic(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(withAccounts(&server.Options{}, "A"), "a/A", "b")
	s := testkit.StartLogging(t, opts, 12)
	sub, pub := testkit.Join(t, s.Address(), as("a")), testkit.Join(t, s.Address(), as("a"))
	sub.Send("SUB n.* 1\r\n")
	sub.Sync()
	stop := make(chan struct{})
	var busy sync.WaitGroup
	busy.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			next := testkit.Local(opts)
			next.MaxPayload = int32(1<<20 + i%7)
			next.Trace = i%2 == 0
			next.Accounts[0].Mappings = []mapping.Rule{{Source: "m", Destinations: []mapping.Destination{{Subject: "n.m", Weight: 100}}}}
			if i%3 == 0 {
				next.Accounts = append(next.Accounts, &config.Account{Name: "T"})
				next.Auth.Users = append(next.Auth.Users, user("t/T"))
			}
			next.Auth.Users[0].Permissions = &perm.Permissions{Publish: &perm.Subjects{Deny: []string{"never"}}}
			if err := s.ReloadOptions(next); err != nil {
				t.Error(err)
				return
			}
		}
	})
	const rounds, each = 100, 20
	for range rounds {
		for range each {
			pub.Send("PUB n.a 1\r\n.\r\n")
		}
		for range each {
			sub.Want("MSG n.a 1 1", ".")
		}
		testkit.Join(t, s.Address(), as("b")).Close()
	}
	close(stop)
	busy.Wait()
	if got := sub.Sync(); len(got) > 0 {
		t.Errorf("more than was sent: %q", got)
	}
}

// TestLoginsDuringReload: if a client logs in while its user is being removed, it is disconnected.
func TestLoginsDuringReload(t *testing.T) {
	testkit.NothingLeft(t)
	with := withUsers(&server.Options{}, "a", "b")
	// Hashing takes a while, so that the reload happens during the login.
	hash, err := bcrypt.GenerateFromPassword([]byte("a"), bcrypt.MinCost+3)
	if err != nil {
		t.Fatal(err)
	}
	with.Auth.Users[0].Password = string(hash)
	without := withUsers(&server.Options{}, "b")
	for range 20 {
		// A new server for each round, because one that has refused more than ten logins delays its responses.
		s := testkit.Start(t, with)
		const many = 10
		var dialed []*testkit.Client
		for range many {
			dialed = append(dialed, testkit.Dial(t, s.Address()))
		}
		var all sync.WaitGroup
		for _, c := range dialed {
			all.Go(func() { _ = c.TrySend([]byte("CONNECT {" + testkit.Plain + "," + as("a") + "}\r\nPING\r\n")) })
		}
		all.Go(func() { reload(t, s, without, func(*server.Options) {}) })
		all.Wait()
		for _, c := range dialed {
			c.Rest()
		}
		s.Shutdown()
	}
}

// TestReloadOfAuthTimeout: the new time-out applies to new connections.
func TestReloadOfAuthTimeout(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(&server.Options{}, "a")
	opts.Auth.Timeout = time.Hour
	s := testkit.Start(t, opts)
	reload(t, s, opts, func(o *server.Options) { o.Auth.Timeout = 50 * time.Millisecond })
	wantRest(t, testkit.Dial(t, s.Address()), "-ERR 'Authentication Timeout'")
}

// TestReloadLowersMaxSubs: after a reload, a client with more subscriptions than its account allows is disconnected.
// One with exactly as many stays; nats-server disconnects that one too. All subscriptions of the closed connection are
// still listed.
func TestReloadLowersMaxSubs(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(withAccounts(&server.Options{}, "A"), "a/A", "b/A")
	opts.HTTPPort = -1
	s := testkit.Start(t, opts)
	const many = 300
	a, b := testkit.Join(t, s.Address(), as("a")), testkit.Join(t, s.Address(), as("b"))
	for n := range many {
		a.Send("SUB x.%d %d\r\n", n, n)
	}
	b.Send("SUB x 1\r\nSUB y 2\r\n")
	a.Sync()
	b.Sync()
	reload(t, s, opts, func(o *server.Options) { o.Accounts = []*config.Account{{Name: "A", MaxSubscriptions: 2}} })
	wantRest(t, a, "-ERR 'maximum subscriptions exceeded'")
	b.Send("SUB z 3\r\n")
	b.Want("-ERR 'maximum subscriptions exceeded'")
	b.Send("UNSUB 1\r\nSUB z 3\r\n")
	b.Sync()

	var page struct {
		Connections []struct {
			Reason        string
			Subscriptions int
			List          []string `json:"subscriptions_list"`
		}
	}
	testkit.Eventually(t, "the closed connection is listed", func() bool {
		s.Page(t, "/connz?state=closed&subs=1", &page)
		return len(page.Connections) == 1
	})
	if c := page.Connections[0]; c.Reason != "Maximum Subscriptions Exceeded" || c.Subscriptions != many || len(c.List) != 256 {
		t.Errorf("closed for %q with %d subscriptions, %d listed", c.Reason, c.Subscriptions, len(c.List))
	}
}

// A message that has already begun is subject to the previous limit.
func TestPayloadBegunBeforeReload(t *testing.T) {
	const size, rest = 24 << 20, 1 << 20 // more than a connection's buffers: some of it has been read
	o := &server.Options{MaxPayload: size, MaxPending: 4 * size}
	s := testkit.Start(t, o)
	sub := testkit.Join(t, s.Address(), "")
	sub.Send("SUB big 1\r\n")
	sub.Sync()
	p := testkit.Join(t, s.Address(), "")
	p.Send("PUB big %d\r\n%s", size, strings.Repeat("x", size-rest))
	reload(t, s, o, func(o *server.Options) { o.MaxPayload = size / 2 })
	p.Send("%s\r\n", strings.Repeat("x", rest))
	if got := p.Sync(); len(got) > 0 {
		t.Fatalf("the publisher got %.200q", got)
	}
	sub.Want(fmt.Sprintf("MSG big 1 %d", size))
}

// TestReloadPortInUse: the configuration may contain the server's current port, or any.
func TestReloadPortInUse(t *testing.T) {
	testkit.NothingLeft(t)
	opts := new(server.Options)
	opts.Cluster.Host, opts.Cluster.Port = "127.0.0.1", -1
	s := testkit.Start(t, opts)
	port, routes := s.Addr().(*net.TCPAddr).Port, s.ClusterAddr().(*net.TCPAddr).Port
	for _, ports := range [][2]int{{port, routes}, {-1, routes}, {port, -1}, {-1, -1}} {
		next := opts.Clone()
		next.Port, next.Cluster.Port = ports[0], ports[1]
		if err := s.ReloadOptions(testkit.Local(next)); err != nil {
			t.Errorf("ports %v: %v", ports, err)
		}
	}
	next := opts.Clone()
	next.Port, next.Cluster.Port = routes, port
	err := s.ReloadOptions(testkit.Local(next))
	if err == nil || !strings.Contains(err.Error(), "for port") || !strings.Contains(err.Error(), "for cluster.port") {
		t.Errorf("other ports: %v", err)
	}
}
