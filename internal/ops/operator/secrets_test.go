package operator_test

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestNoSecrets: a bearer token is like a password, and must not appear in logs, events or monitoring.
func TestNoSecrets(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	bearer := func(c *jwt.UserClaims) { c.BearerToken = true }
	token, guest := a.User("token", bearer).JWT, a.User("guest", bearer).JWT
	o := testkit.OperatorOptions(op, sys, a)
	o.SystemAccount, o.Operator.Sentinel, o.Trace = sys.ID, guest, true
	o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
	s := testkit.Start(t, o)
	events := testkit.Receive(t, testkit.Connect(t, s, sys.User("admin", nil).Option()), "$SYS.>")
	nc := testkit.Connect(t, s, nats.UserJWT(func() (string, error) { return token, nil }, func([]byte) ([]byte, error) { return nil, nil }))
	testkit.Connect(t, s)
	seen := s.Text(t, "/connz?auth=1&subs=1&state=all") + s.Text(t, "/accountz?acc="+a.ID) + s.Text(t, "/varz")
	nc.Close()
	for e := events(testkit.Patience); ; e = events(testkit.Patience) {
		if seen += e; strings.Contains(e, "DISCONNECT") {
			break
		}
		if e == nats.ErrTimeout.Error() {
			t.Fatal("there is no event about the end of the client")
		}
	}
	seen += strings.Join(s.Log.Lines(), "\n")
	for name, secret := range map[string]string{"the token": token, "the sentinel": guest} {
		if secret = secret[strings.LastIndexByte(secret, '.')+1:]; strings.Contains(seen, secret) {
			t.Errorf("%s is shown", name)
		}
	}
	if !strings.Contains(seen, a.ID) {
		t.Error("nothing was looked at")
	}
}

// TestNoSecretsOfFiles does the same for passwords and tokens in the configuration, with clients and servers that are
// accepted or refused.
func TestNoSecretsOfFiles(t *testing.T) {
	testkit.NothingLeft(t)
	i := testkit.NewIssuer(t)
	hub := testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Host: "127.0.0.1", Port: -1}, Auth: server.Auth{Username: "l", Password: "secret-leaf"}})
	o := &server.Options{Trace: true, Debug: true, HTTPPort: -1, Accounts: []*server.Account{{Name: "$SYS"}, {Name: "A"}}}
	o.Auth.Users = []*server.User{{Name: "sys", Password: "secret-sys", Account: "$SYS"}, {Name: "ann", Password: "secret-ann", Account: "A"}}
	o.Auth.OIDC = []*server.OIDC{{Issuer: i.URL, Audience: "nats", Account: "A"}}
	o.WebSocket = server.WebSocket{Port: -1, NoTLS: true, PasswordCookie: "pw", UserCookie: "user"}
	o.Cluster = server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Username: "r", Password: "secret-route"}
	o.LeafNodes.Remotes = []*server.RemoteLeaf{{Account: "A", URLs: []*url.URL{{Scheme: "nats", User: url.UserPassword("l", "secret-leaf"), Host: hub.LeafNodeAddr().String()}}}}
	s := testkit.StartLogging(t, o, slog.Level(-8))
	events := testkit.Receive(t, testkit.Connect(t, s, nats.UserInfo("sys", "secret-sys")), "$SYS.>")
	token := i.Token(map[string]any{"sub": "joe"})
	for _, as := range []nats.Option{nats.UserInfo("ann", "secret-ann"), nats.Token(token)} {
		testkit.Connect(t, s, as).Close()
	}
	testkit.WantRefused(t, s, "a wrong password", nats.UserInfo("ann", "secret-wrong"))
	testkit.WantRefused(t, s, "a wrong token", nats.Token("secret-token"))
	nc, err := nats.Connect(s.WebSocketURL(), nats.WebSocketConnectionHeaders(http.Header{"Cookie": {"user=ann; pw=secret-ann"}}))
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
	other := testkit.Start(t, &server.Options{HTTPPort: -1, Cluster: server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Username: "r", Password: "secret-route",
		Routes: []*url.URL{{Scheme: "nats", User: url.UserPassword("r", "secret-route"), Host: s.ClusterAddr().String()}}}})
	testkit.Eventually(t, "a route and a leaf node", func() bool { return other.NumRoutes() > 0 && s.NumRoutes() > 0 && s.NumLeafNodes() > 0 })
	var seen strings.Builder
	for _, page := range strings.Fields("/varz /connz?auth=1&subs=1&state=all /routez /gatewayz /leafz /accountz?acc=A /accstatz?unused=1 /subsz?subs=1 /jsz /healthz /metrics") {
		seen.WriteString(s.Text(t, page) + other.Text(t, strings.Replace(page, "acc=A", "acc=$G", 1)))
	}
	for refusals := 0; refusals < 2; {
		e := events(testkit.Patience)
		if e == nats.ErrTimeout.Error() {
			t.Fatal("there are no events about the refused clients")
		}
		seen.WriteString(e)
		if strings.Contains(e, "AUTH.ERR") {
			refusals++
		}
	}
	for _, of := range []*testkit.Server{s, other, hub} {
		seen.WriteString(strings.Join(of.Log.Lines(), "\n"))
	}
	text := seen.String()
	if at := strings.Index(text, "secret-"); at >= 0 {
		t.Errorf("a password is shown: ...%s...", text[max(at-200, 0):min(at+50, len(text))])
	}
	if strings.Contains(text, token[strings.LastIndexByte(token, '.')+1:]) {
		t.Error("the token of an issuer is shown")
	}
	if !strings.Contains(text, `"user":"ann"`) {
		t.Error("the trace of a login is missing")
	}
}
