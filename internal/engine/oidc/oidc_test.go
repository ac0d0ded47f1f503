package oidc_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// singleSignOn starts a server that trusts an issuer, and also has its own users.
func singleSignOn(t *testing.T) (*testkit.Issuer, *testkit.Server, *server.Options) {
	t.Helper()
	i := testkit.NewIssuer(t)
	o := &server.Options{Accounts: []*server.Account{{Name: "BLUE"}, {Name: "RED"}}, HTTPPort: -1}
	o.Auth.Users = []*server.User{{Name: "u", Password: "p", Account: "BLUE"}}
	o.Auth.OIDC = []*server.OIDC{{Issuer: i.URL, Audience: "nats", Account: "{{claim(team)}}", Permissions: &server.Permissions{
		Publish:   &server.Subjects{Allow: []string{"to.{{claim(roles)}}"}},
		Subscribe: &server.Subjects{Allow: []string{"of.{{claim(kubernetes.io/namespace)}}.>"}, Deny: []string{"of.*.{{claim(not)}}"}},
	}}}
	return i, testkit.Start(t, o), o
}

func TestTokensOfIssuers(t *testing.T) {
	t.Parallel()
	i, s, _ := singleSignOn(t)
	ann := map[string]any{"sub": "ann", "not": "x", "team": "BLUE", "roles": []string{"a", "b", "*", "x.>"}, "kubernetes.io": map[string]any{"namespace": "ns"}}
	with := func(name string, value any) string {
		c := map[string]any{"sub": "ann", "not": "x", "team": "BLUE"}
		c[name] = value
		return i.Token(c)
	}
	u := testkit.Connect(t, s, nats.UserInfo("u", "p"))
	next := testkit.Receive(t, u, ">")
	nc := testkit.Connect(t, s, nats.Token(i.Token(ann)))
	for _, subj := range []string{"to.c", "to.x.y", "else", "to.a", "to.b"} {
		if err := nc.Publish(subj, nil); err != nil {
			t.Fatal(err)
		}
	}
	if a, b := next(testkit.Patience), next(testkit.Patience); a != "to.a " || b != "to.b " {
		t.Errorf("got %q, %q; expected only what the roles allow", a, b)
	}
	poor := testkit.Connect(t, s, nats.Token(with("roles", nil)))
	if err := poor.Publish("to.a", nil); err != nil {
		t.Fatal(err)
	}
	if err := poor.Flush(); err != nil {
		t.Fatal(err)
	}
	if got := next(50 * time.Millisecond); got != nats.ErrTimeout.Error() {
		t.Errorf("a client without roles has published: %q", got)
	}
	sub := testkit.Receive(t, nc, "of.ns.1")
	if err := u.Publish("of.ns.1", nil); err != nil {
		t.Fatal(err)
	}
	if got := sub(testkit.Patience); got != "of.ns.1 " {
		t.Errorf("got %q; expected a message of the namespace", got)
	}
	testkit.Connect(t, s, nats.UserInfo("any", i.Token(ann))) // as the password

	text := i.Token(ann)
	other := testkit.NewIssuer(t)
	for why, token := range map[string]string{
		"another audience":   with("aud", "web"),
		"an expired token":   with("exp", time.Now().Add(-time.Minute).Unix()),
		"a denied subject":   with("not", []string{"x", "y.>"}),
		"nothing to deny":    with("not", nil),
		"the system account": with("team", "$SYS"),
		"two accounts":       with("team", []string{"BLUE", "RED"}),
		"no name":            i.Token(map[string]any{"not": "x", "team": "BLUE"}),
		"another issuer":     other.Token(ann),
		"a false issuer":     other.Token(map[string]any{"iss": i.URL, "sub": "ann", "team": "BLUE"}),
		"a changed token":    text[:len(text)-8] + strings.Repeat("A", 8),
		"no signature":       text[:strings.LastIndex(text, ".")+1],
		"not a token":        "a.b.c",
		"nothing":            "",
	} {
		testkit.WantRefused(t, s, why, nats.Token(token))
	}
	if nc, err := nats.Connect(s.ClientURL(), nats.Token(with("team", "GREEN"))); err == nil {
		nc.Close()
		t.Error("a token for an account that does not exist lets in")
	}
	if n := i.Asked.Load(); n > 2 {
		t.Errorf("the issuer was asked for its keys %d times; unknown keys must not ask it again at once", n)
	}
}

// TestTokenExpiry: the connection ends with the token.
func TestTokenExpiry(t *testing.T) {
	t.Parallel()
	i, s, _ := singleSignOn(t)
	ended, told := testkit.WatchErrors()
	testkit.Connect(t, s, nats.Token(i.Token(map[string]any{"sub": "ann", "not": "x", "team": "RED", "exp": testkit.ExpiresSoon()})), told)
	ended(t, nats.ErrAuthExpired)
}

// TestTokenOfLeafNode: the connection of a leaf node also ends with its token.
func TestTokenOfLeafNode(t *testing.T) {
	t.Parallel()
	i, _, o := singleSignOn(t)
	o = o.Clone()
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	token := i.Token(map[string]any{"sub": "edge", "not": "x", "team": "RED", "exp": time.Now().Add(3 * time.Second).Unix()})
	testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String(), User: url.UserPassword("edge", token)}},
	}}}})
	hub.Log.Wait(t, "user authentication expired", "the token has expired")
}

// TestOnlyIssuers: if only users of the system account are defined, clients need a token.
func TestOnlyIssuers(t *testing.T) {
	i := testkit.NewIssuer(t)
	o := &server.Options{Accounts: []*server.Account{{Name: "$SYS"}}}
	o.Auth.Users = []*server.User{{Name: "sys", Password: "p", Account: "$SYS"}}
	o.Auth.OIDC = []*server.OIDC{{Issuer: i.URL, Audience: "nats"}}
	s := testkit.Start(t, o)
	testkit.WantRefused(t, s, "a client that shows nothing")
	testkit.Connect(t, s, nats.Token(i.Token(map[string]any{"sub": "ann"})))
}

// TestIssuerDown: connected clients stay, even after a reload, and others can log in if the key is known. Otherwise
// they have to try again.
func TestIssuerDown(t *testing.T) {
	t.Parallel()
	i, s, o := singleSignOn(t)
	token := nats.Token(i.Token(map[string]any{"sub": "ann", "not": "x", "team": "RED"}))
	i.Down.Store(true)
	_, err := nats.Connect(s.ClientURL(), token, nats.NoReconnect())
	if err == nil || !strings.Contains(strings.ToLower(err.Error()), "timeout") {
		t.Errorf("%v; expected a time-out, after which clients try again", err)
	}
	i.Down.Store(false)
	var nc *nats.Conn
	testkit.Eventually(t, "the issuer is asked again", func() bool {
		nc, err = nats.Connect(s.ClientURL(), token, nats.NoReconnect())
		return err == nil
	})
	defer nc.Close()
	i.Down.Store(true)
	testkit.Connect(t, s, token)
	changed := o.Clone()
	changed.MaxPayload = 1000
	if err := s.ReloadOptions(testkit.Local(changed)); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Errorf("after a reload: %v", err)
	}
	testkit.Connect(t, s, token)
	changed = o.Clone()
	changed.Auth.OIDC = nil
	if err := s.ReloadOptions(testkit.Local(changed)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "clients of an issuer that is gone are closed", nc.IsClosed)
}

// TestIssuerHangs: if an issuer does not respond, only clients with its tokens have to wait.
func TestIssuerHangs(t *testing.T) {
	t.Parallel()
	hold, asked := make(chan struct{}), make(chan struct{}, 100)
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked <- struct{}{}; <-hold }))
	t.Cleanup(hanging.Close)
	t.Cleanup(func() { close(hold) })
	i := testkit.NewIssuer(t)
	o := &server.Options{Accounts: []*server.Account{{Name: "BLUE"}}}
	o.Auth.Users = []*server.User{{Name: "u", Password: "p", Account: "BLUE"}}
	for _, at := range []string{hanging.URL, i.URL} {
		o.Auth.OIDC = append(o.Auth.OIDC, &server.OIDC{Issuer: at, Audience: "nats", Account: "BLUE"})
	}
	s := testkit.Start(t, o)
	ended := make(chan error, 5)
	for range cap(ended) {
		go func() {
			nc, err := nats.Connect(s.ClientURL(), nats.Token(i.Token(map[string]any{"iss": hanging.URL, "sub": "x"})), nats.Timeout(testkit.Patience))
			if err == nil {
				nc.Close()
			}
			ended <- err
		}()
	}
	<-asked
	testkit.Connect(t, s, nats.UserInfo("u", "p"))
	testkit.Connect(t, s, nats.Token(i.Token(map[string]any{"sub": "ann"})))
	if len(ended) > 0 {
		t.Errorf("a client did not wait for the issuer: %v", <-ended)
	}
	for range cap(ended) { // all within the time for one login
		if err := <-ended; err == nil || errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%v; want an error after which clients try again", err)
		}
	}
}
