package ocsp_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/ocsp"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// leafOf returns the certificate in a file.
func leafOf(t *testing.T, p server.CertPair) *x509.Certificate {
	t.Helper()
	c, err := tls.LoadX509KeyPair(p.CertFile, p.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	return c.Leaf
}

// vouched returns the options of a server that checks clients' certificates by OCSP.
func vouched(ca *testkit.Authority, change func(*server.TLS)) *server.Options {
	pair := ca.Issue("node")
	o := &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File, Verify: true, AskRevoked: true}
	if change != nil {
		change(o)
	}
	return &server.Options{TLS: o}
}

// comesIn reports whether a client with the certificate is accepted.
func comesIn(s *testkit.Server, ca *testkit.Authority, pair server.CertPair) bool {
	nc, err := nats.Connect(s.ClientURL(), nats.Secure(ca.Client(pair)), nats.Timeout(testkit.Patience))
	if err == nil {
		nc.Close()
	}
	return err == nil
}

// TestCertificatesOfClients checks the effects of an issuer's responses, or their absence, on a client.
func TestCertificatesOfClients(t *testing.T) {
	testkit.NothingLeft(t)
	lenient := func(o *server.TLS) { o.OCSPPeer.AllowUnreachable = true }
	warns := func(o *server.TLS) { o.OCSPPeer.WarnOnly = true }
	dated := func(from, to time.Duration) func(*ocsp.Response) (*x509.Certificate, crypto.Signer) {
		return func(r *ocsp.Response) (*x509.Certificate, crypto.Signer) {
			r.ThisUpdate, r.NextUpdate = time.Now().Add(from), time.Now().Add(to)
			return nil, nil
		}
	}
	for name, c := range map[string]struct {
		change func(*server.TLS)
		status int
		edit   func(*ocsp.Response) (*x509.Certificate, crypto.Signer)
		down   bool
		in     bool
		log    string
	}{
		"good":                       {in: true},
		"revoked":                    {status: ocsp.Revoked, log: "its status is revoked"},
		"revoked, warn_only":         {change: warns, status: ocsp.Revoked, in: true, log: "because of warn_only: its status is revoked"},
		"revoked, lenient":           {change: lenient, status: ocsp.Revoked, log: "its status is revoked"},
		"unknown":                    {status: ocsp.Unknown, log: "its status is unknown"},
		"unknown_is_good":            {change: func(o *server.TLS) { o.OCSPPeer.UnknownIsGood = true }, status: ocsp.Unknown, in: true},
		"down":                       {down: true, log: "it could not be checked"},
		"down, lenient":              {change: lenient, down: true, in: true, log: "although it could not be checked"},
		"out of date":                {edit: dated(-2*time.Hour, -time.Hour), log: "out of date since"},
		"from the future":            {edit: dated(time.Hour, 2*time.Hour), log: "from the future"},
		"from the future, but close": {change: func(o *server.TLS) { o.OCSPPeer.ClockSkew = 2 * time.Hour }, edit: dated(time.Hour, 2*time.Hour), in: true},
		"without an end":             {edit: func(r *ocsp.Response) (*x509.Certificate, crypto.Signer) { r.NextUpdate = time.Time{}; return nil, nil }, in: true},
	} {
		t.Run(name, func(t *testing.T) {
			ca := testkit.NewAuthority(t)
			r := ca.Respond()
			pair := ca.Issue("ann")
			r.Set(leafOf(t, pair), c.status)
			r.Edit(c.edit)
			r.Down(c.down)
			opts := vouched(ca, c.change)
			opts.OCSPCache.Dir = t.TempDir()
			s := testkit.Start(t, opts)
			if comesIn(s, ca, pair) != c.in {
				t.Errorf("the client comes in: %t, want %t", !c.in, c.in)
			}
			if c.log != "" {
				s.Log.Wait(t, c.log)
			}
		})
	}
}

// TestWhoVouches: responses must come from the certificate's issuer, or from a signer that the issuer has authorised.
func TestWhoVouches(t *testing.T) {
	testkit.NothingLeft(t)
	t.Run("signed by another client", func(t *testing.T) {
		ca := testkit.NewAuthority(t)
		r := ca.Respond()
		thief := ca.Issue("thief")
		with, err := tls.LoadX509KeyPair(thief.CertFile, thief.KeyFile)
		if err != nil {
			t.Fatal(err)
		}
		r.Edit(func(*ocsp.Response) (*x509.Certificate, crypto.Signer) {
			return with.Leaf, with.PrivateKey.(crypto.Signer)
		})
		opts := vouched(ca, nil)
		opts.OCSPCache.Dir = t.TempDir()
		s := testkit.Start(t, opts)
		if comesIn(s, ca, ca.Issue("ann")) {
			t.Error("a client vouches for another")
		}
		s.Log.Wait(t, "was not made for this")
	})
	t.Run("signed by a stranger", func(t *testing.T) {
		ca, other := testkit.NewAuthority(t), testkit.NewAuthority(t)
		r := ca.Respond()
		stranger := leafOf(t, other.Issue("x"))
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		stranger.PublicKey = key.Public()
		r.Edit(func(*ocsp.Response) (*x509.Certificate, crypto.Signer) { return stranger, key })
		opts := vouched(ca, nil)
		opts.OCSPCache.Dir = t.TempDir()
		if comesIn(testkit.Start(t, opts), ca, ca.Issue("ann")) {
			t.Error("a stranger vouches for a client")
		}
	})
}

// TestSlowResponder: only peers whose certificates are not cached wait for the responder.
func TestSlowResponder(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	silent := ca.Issue("without a responder")
	r := ca.Respond()
	known, ann := ca.Issue("known"), ca.Issue("ann")
	opts := vouched(ca, func(o *server.TLS) { o.OCSPPeer.AllowUnreachable = true })
	opts.OCSPCache.Dir = t.TempDir()
	s := testkit.Start(t, opts)
	if !comesIn(s, ca, known) {
		t.Fatal("a good certificate is refused")
	}
	hold := make(chan struct{})
	r.Stall(hold)
	defer close(hold)
	waits := make(chan bool, 1)
	go func() { waits <- comesIn(s, ca, ann) }()
	testkit.Eventually(t, "the question about ann", func() bool { return r.Asked() == 2 })
	if !comesIn(s, ca, known) || !comesIn(s, ca, silent) {
		t.Error("others do not come in while the responder is silent")
	}
	select {
	case <-waits:
		t.Error("ann did not wait")
	default:
	}
	if !<-waits {
		t.Error("ann is refused, with allow_when_ca_unreachable")
	}
}

// TestRevokedEvent: monitoring and the system account report a refusal.
func TestRevokedEvent(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	r := ca.Respond()
	ann, bob := ca.Issue("ann"), ca.Issue("bob")
	r.Set(leafOf(t, ann), ocsp.Revoked)
	opts := vouched(ca, nil)
	opts.OCSPCache.Dir, opts.HTTPPort = t.TempDir(), -1
	opts.Accounts = []*server.Account{{Name: "$SYS"}}
	opts.Auth.Users = []*server.User{{Name: "sys", Password: "sys", Account: "$SYS"}, {Name: "u", Password: "u"}}
	opts.Auth.NoAuthUser = "u"
	s := testkit.Start(t, opts)
	sys, err := nats.Connect(s.ClientURL(), nats.Secure(ca.Client(bob)), nats.UserInfo("sys", "sys"))
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	sub, err := sys.SubscribeSync("$SYS.SERVER." + s.ID() + ".OCSP.PEER.>")
	if err != nil || sys.Flush() != nil {
		t.Fatal(err)
	}
	if comesIn(s, ca, ann) {
		t.Fatal("a revoked certificate comes in")
	}
	for _, want := range [][]string{
		{"LINK.INVALID", "ocsp_peer_link_invalid", `"link":{"subject":"CN=ann"`, `"reason":"its status is revoked"`},
		{"CONN.REJECT", "ocsp_peer_reject", `"kind":"Client"`, `"peer":{"subject":"CN=ann","issuer":"CN=authority of a test"`},
	} {
		m, err := sub.NextMsg(testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range want {
			if !strings.Contains(m.Subject+string(m.Data), part) {
				t.Errorf("%s %s lacks %s", m.Subject, m.Data, part)
			}
		}
	}
	var v struct {
		Checks bool `json:"tls_ocsp_peer_verify"`
		Cache  struct {
			Type    string `json:"cache_type"`
			Misses  int    `json:"cache_misses"`
			Good    int    `json:"cached_good_responses"`
			Revoked int    `json:"cached_revoked_responses"`
		} `json:"ocsp_peer_cache"`
	}
	s.Page(t, "/varz", &v)
	if c := v.Cache; !v.Checks || c.Type != "local" || c.Good != 1 || c.Revoked != 1 || c.Misses != 2 {
		t.Errorf("/varz: %+v", v)
	}
}

// staple returns the OCSP response that a listener sends with its certificate, or nil.
func staple(t *testing.T, addr net.Addr, cfg *tls.Config, afterInfo bool) []byte {
	t.Helper()
	nc, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if afterInfo {
		for b := make([]byte, 1); b[0] != '\n'; {
			if _, err := io.ReadFull(nc, b); err != nil {
				t.Fatal(err)
			}
		}
	}
	tc := tls.Client(nc, cfg)
	if err := tc.Handshake(); err != nil {
		t.Fatal(err)
	}
	return tc.ConnectionState().OCSPResponse
}

// TestStaples: every listener sends a recent response with a certificate that requires it.
func TestStaples(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	ca.Respond()
	ca.MustStaple()
	pair := ca.Issue("node")
	tlsOptions := func() *server.TLS {
		return &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}
	}
	opts := &server.Options{TLS: tlsOptions(), HTTPSPort: -1}
	opts.OCSPCache.Dir = t.TempDir()
	opts.WebSocket = server.WebSocket{Port: -1, TLS: tlsOptions()}
	opts.MQTT = server.MQTT{Port: -1, Host: "127.0.0.1", TLS: tlsOptions()}
	opts.Cluster = server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, TLS: tlsOptions()}
	opts.Gateway = server.Gateway{Name: "C", Host: "127.0.0.1", Port: -1, TLS: tlsOptions()}
	opts.LeafNodes = server.LeafNodes{Host: "127.0.0.1", Port: -1, TLS: tlsOptions()}
	s := testkit.Start(t, opts)
	cfg := ca.Client(pair)
	check := func(t *testing.T, opts *server.Options, want bool) {
		t.Helper()
		for name, l := range map[string]struct {
			at        net.Addr
			afterInfo bool
		}{
			"clients": {s.Addr(), true}, "monitoring": {s.MonitorAddr(), false}, "websocket": {s.WebSocketAddr(), false}, "mqtt": {s.MQTTAddr(), false},
			"cluster": {s.ClusterAddr(), false}, "gateway": {s.GatewayAddr(), false}, "leafnodes": {s.LeafNodeAddr(), true},
		} {
			raw := staple(t, l.at, cfg, l.afterInfo)
			if (raw != nil) != want {
				t.Errorf("%s: %d bytes are stapled, want any: %t", name, len(raw), want)
			}
			if raw == nil {
				continue
			}
			if r, err := ocsp.ParseResponseForCert(raw, leafOf(t, pair), ca.Certificate()); err != nil || r.Status != ocsp.Good {
				t.Errorf("%s: %+v, %v", name, r, err)
			}
		}
	}
	check(t, opts, true)
	off := opts.Clone()
	off.OCSP.Mode = "never"
	if err := s.ReloadOptions(testkit.Local(off)); err != nil {
		t.Fatal(err)
	}
	check(t, off, false)
	s.Log.Wait(t, "demands OCSP stapling, which is off")
}

// TestStapleWithoutResponder: a server can start with the last response on disk, or without any.
func TestStapleWithoutResponder(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	r := ca.Respond()
	pair := ca.Issue("node")
	opts := &server.Options{TLS: &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}, OCSP: server.OCSP{Mode: "always"}}
	opts.OCSPCache.Dir = filepath.Join(t.TempDir(), "answers")
	first := testkit.Start(t, opts)
	if staple(t, first.Addr(), ca.Client(), true) == nil {
		t.Fatal("nothing is stapled")
	}
	first.Shutdown()
	r.Down(true)
	if staple(t, testkit.Start(t, opts).Addr(), ca.Client(), true) == nil {
		t.Error("the response on disk is not used")
	}
	opts.OCSPCache.Dir = t.TempDir()
	s := testkit.Start(t, opts)
	s.Log.Wait(t, "no new OCSP response for the certificate")
	if staple(t, s.Addr(), ca.Client(), true) != nil {
		t.Error("a response comes from nowhere")
	}
	r.Down(false)
	r.Set(leafOf(t, pair), ocsp.Revoked)
	if err := s.ReloadOptions(testkit.Local(opts)); err == nil || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("a reload with a revoked certificate: %v", err)
	}
	opts.OCSPCache.Dir = t.TempDir()
	broken, _ := testkit.New(t, opts, slog.LevelWarn)
	if err := broken.Start(); err == nil || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("a start with a revoked certificate: %v", err)
	}
}

// TestRevokedServer: a server with a revoked certificate cannot join the cluster. The others can.
func TestRevokedServer(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	r := ca.Respond()
	ca.MustStaple()
	node := func(name string, seed *testkit.Server) *server.Options {
		pair := ca.Issue(name)
		o := &server.Options{ServerName: name, Cluster: server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, TLS: &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}}}
		o.OCSPCache.Dir = t.TempDir()
		if seed != nil {
			o.Cluster.Routes = []*url.URL{{Scheme: "nats", Host: seed.ClusterAddr().String()}}
		}
		if name == "revoked" {
			r.Set(leafOf(t, pair), ocsp.Revoked)
		}
		return o
	}
	a := testkit.Start(t, node("a", nil))
	b := testkit.Start(t, node("b", a))
	testkit.Eventually(t, "a route", func() bool { return a.NumRoutes() > 0 && b.NumRoutes() > 0 })
	bad := testkit.Start(t, node("revoked", a))
	a.Log.Wait(t, "its status is revoked")
	if n := bad.NumRoutes(); n > 0 {
		t.Errorf("the server with a revoked certificate has %d routes", n)
	}
}

// TestZeroTimes: with a TTL of 0, a response without an expiry time is never used again. A clock skew of 0 tolerates no
// difference, but a response that was made just now is valid.
func TestZeroTimes(t *testing.T) {
	for _, skew := range []string{"0", "30"} {
		ca := testkit.NewAuthority(t)
		r := ca.Respond()
		node, ann, bob := ca.Issue("node"), ca.Issue("ann"), ca.Issue("bob")
		s := testkit.StartFromConfig(t, "S", fmt.Sprintf(`ocsp_cache { local_store: %q }
			tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 20
				ocsp_peer { verify: true, cache_ttl_when_next_update_unset: 0, allowed_clockskew: %s, ca_timeout: 0 } }`,
			t.TempDir(), node.CertFile, node.KeyFile, ca.File, skew))
		madeIn := func(d time.Duration) {
			r.Edit(func(a *ocsp.Response) (*x509.Certificate, crypto.Signer) {
				a.ThisUpdate, a.NextUpdate = time.Now().Add(d), time.Time{}
				return nil, nil
			})
		}
		madeIn(0)
		if !comesIn(s, ca, ann) {
			t.Errorf("skew %s: a good certificate is refused", skew)
		}
		r.Set(leafOf(t, ann), ocsp.Revoked)
		if comesIn(s, ca, ann) {
			t.Errorf("skew %s: a revoked certificate is accepted", skew)
		}
		madeIn(25 * time.Second)
		if got, want := comesIn(s, ca, bob), skew != "0"; got != want {
			t.Errorf("skew %s: accepted with a response from the future: %t, want %t", skew, got, want)
		}
	}
}

// TestStapleWithoutIssuer: a server that must staple does not start if it could never check a response.
func TestStapleWithoutIssuer(t *testing.T) {
	ca := testkit.NewAuthority(t)
	ca.Respond()
	ca.MustStaple()
	pair := ca.Issue("node")
	opts := &server.Options{TLS: &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile}}
	opts.OCSPCache.Dir = t.TempDir()
	const want = `its issuer "CN=authority of a test" is in neither cert_file nor ca_file`
	s := testkit.Start(t, opts)
	s.Log.Wait(t, want)
	for _, mode := range []string{"always", "must"} {
		opts.OCSP.Mode = mode
		if _, err := server.New(testkit.Local(opts)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a start with mode %s: %v", mode, err)
		}
		if err := s.ReloadOptions(testkit.Local(opts)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a reload with mode %s: %v", mode, err)
		}
	}
}

// TestCacheOff: the issuer is asked once about a certificate or, without a cache, each time.
func TestCacheOff(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	r := ca.Respond()
	ann := ca.Issue("ann")
	opts := vouched(ca, nil)
	opts.OCSPCache.Dir = t.TempDir()
	s := testkit.Start(t, opts)
	twice := func() int {
		before := r.Asked()
		for range 2 {
			if !comesIn(s, ca, ann) {
				t.Error("a good certificate is refused")
			}
		}
		return r.Asked() - before
	}
	if n := twice(); n != 1 {
		t.Errorf("the issuer is asked %d times, want once", n)
	}
	opts.OCSPCache = server.OCSPCache{Off: true}
	if err := s.ReloadOptions(testkit.Local(opts)); err != nil {
		t.Fatal(err)
	}
	if n := twice(); n != 2 {
		t.Errorf("without a cache the issuer is asked %d times, want 2", n)
	}
}

// TestStapleFromTheFuture: allowed_clockskew decides whether a responder's clock may be ahead.
func TestStapleFromTheFuture(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	ca.Respond().Edit(func(r *ocsp.Response) (*x509.Certificate, crypto.Signer) {
		r.ThisUpdate = time.Now().Add(3 * time.Minute)
		return nil, nil
	})
	pair := ca.Issue("node")
	for skew, want := range map[time.Duration]bool{0: false, 5 * time.Minute: true} {
		s := testkit.Start(t, &server.Options{
			TLS:  &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File},
			OCSP: server.OCSP{Mode: "always", ClockSkew: skew}, OCSPCache: server.OCSPCache{Off: true},
		})
		if got := staple(t, s.Addr(), ca.Client(), true) != nil; got != want {
			t.Errorf("with a tolerance of %v, stapled: %t", skew, got)
		}
	}
}

// TestAlwaysNeedsAResponder: a server that can never staple must not pretend to.
func TestAlwaysNeedsAResponder(t *testing.T) {
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("node")
	_, err := server.New(&server.Options{TLS: &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}, OCSP: server.OCSP{Mode: "always"}})
	if err == nil || !strings.Contains(err.Error(), "names no responder") {
		t.Error(err)
	}
}
