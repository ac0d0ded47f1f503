package callout_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// service responds to auth callout requests in the way that a test needs.
type service struct {
	t      *testing.T
	issuer *testkit.Signer
	curve  nkeys.KeyPair // nil: unencrypted
	asked  atomic.Int32
	// decide changes the response for a client, or returns why it is refused.
	decide func(r *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, a *jwt.AuthorizationResponseClaims) string
}

func (s *service) serve(nc *nats.Conn) {
	s.t.Helper()
	_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		s.asked.Add(1)
		data := m.Data
		if s.curve != nil {
			var err error
			if data, err = s.curve.Open(data, m.Header.Get("Nats-Server-Xkey")); err != nil {
				s.t.Error("a request that cannot be decrypted:", err)
				return
			}
		}
		r, err := jwt.DecodeAuthorizationRequestClaims(string(data))
		if err != nil {
			s.t.Error(err)
			return
		}
		answer := s.answer(r)
		if s.curve != nil {
			sealed, err := s.curve.Seal([]byte(answer), m.Header.Get("Nats-Server-Xkey"))
			if err != nil {
				s.t.Error(err)
				return
			}
			answer = string(sealed)
		}
		if err := m.Respond([]byte(answer)); err != nil {
			s.t.Error(err)
		}
	})
	if err := errors.Join(err, nc.Flush()); err != nil {
		s.t.Fatal(err)
	}
}

func (s *service) answer(r *jwt.AuthorizationRequestClaims) string {
	u, a := jwt.NewUserClaims(r.UserNkey), jwt.NewAuthorizationResponseClaims(r.UserNkey)
	u.Name, a.Audience = r.ConnectOptions.Username, r.Server.ID
	a.Error = s.decide(r, u, a)
	if a.Error == "" && a.Jwt == "" {
		text, err := u.Encode(s.issuer.KeyPair)
		if err != nil {
			s.t.Error(err)
		}
		a.Jwt = text
	}
	text, err := a.Encode(s.issuer.KeyPair)
	if err != nil {
		s.t.Error(err)
	}
	return text
}

// calloutOptions returns the options of a server whose callout service logs in as the user auth.
func calloutOptions(issuer *testkit.Signer) *server.Options {
	o := &server.Options{Accounts: []*server.Account{{Name: "AUTH"}, {Name: "APP"}, {Name: "OPS"}}}
	o.Auth.Users = []*server.User{{Name: "auth", Password: "auth", Account: "AUTH"}, {Name: "ann", Password: "ann", Account: "APP"}, {Name: "bob", Password: "bob", Account: "OPS"}}
	o.Auth.Callout = &server.Callout{Issuer: issuer.ID, Account: "AUTH", Users: []string{"auth"}}
	return o
}

// byName makes a service decide by the name of the user, including invalid responses.
func byName(t *testing.T) func(*jwt.AuthorizationRequestClaims, *jwt.UserClaims, *jwt.AuthorizationResponseClaims) string {
	var other string // a request about another client
	return func(r *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, a *jwt.AuthorizationResponseClaims) string {
		u.Audience = "APP"
		switch r.ConnectOptions.Username {
		case "joe":
			u.Pub.Allow = jwt.StringList{"joe"}
			other = r.UserNkey
		case "short":
			u.Expires = testkit.ExpiresSoon()
		case "nowhere":
			u.Audience = "NOWHERE"
		case "another server":
			a.Audience = testkit.NewSigner(t, nkeys.CreateServer).ID
		case "another request":
			a.Subject = other
		case "another user":
			u.Subject = other
		case "mqtt":
			u.AllowedConnectionTypes = jwt.StringList{"MQTT"}
		case "page":
			if i := r.ClientInformation; i.Type != "websocket" {
				return "a page comes as " + i.Type
			}
		case "secret":
			return "go away"
		}
		return ""
	}
}

// TestCallout: the service decides, and only its response counts.
func TestCallout(t *testing.T) {
	testkit.NothingLeft(t)
	stranger := testkit.NewSigner(t, nkeys.CreateAccount)
	sv := &service{t: t, issuer: testkit.NewSigner(t, nkeys.CreateAccount)}
	sv.decide = byName(t)

	o := calloutOptions(sv.issuer)
	o.Auth.Users = append(o.Auth.Users, &server.User{Name: "admin", Password: "admin", Account: "$SYS"})
	o.Auth.Callout.Users = append(o.Auth.Callout.Users, "admin")
	o.WebSocket = testkit.WebSocketOptions().WebSocket
	o.Auth.Timeout = time.Minute // a refusal must not wait for it
	s := testkit.Start(t, o)
	login := func(name string) nats.Option { return nats.UserInfo(name, "pw-"+name) }

	began := time.Now()
	if nc, err := nats.Connect(s.ClientURL(), login("joe"), nats.Timeout(testkit.Patience)); err == nil || errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("without a service: %v, %v; want an error after which clients try again", nc, err)
	}
	if time.Since(began) >= testkit.Patience {
		t.Error("a refusal without a service took", time.Since(began))
	}
	auth := testkit.Connect(t, s, nats.UserInfo("auth", "auth"))
	sv.serve(auth)

	if page, err := nats.Connect(s.WebSocketURL(), login("page")); err != nil {
		t.Error("over WebSocket:", err)
	} else {
		page.Close()
	}
	joe := testkit.Connect(t, s, login("joe"))
	all := testkit.Receive(t, testkit.Connect(t, s, login("other")), ">")
	testkit.Publish(t, joe, "no", "")
	testkit.Publish(t, joe, "joe", "")
	if got := all(testkit.Patience); got != "joe " {
		t.Errorf("with the permissions of the answer: %q", got)
	}
	refusal := testkit.Receive(t, testkit.Connect(t, s, nats.UserInfo("admin", "admin")), "$SYS.SERVER.*.CLIENT.AUTH.ERR")
	testkit.WantRefused(t, s, "secret", login("secret"))
	for _, name := range []string{"nowhere", "another server", "another request", "another user", "mqtt"} {
		testkit.WantRefused(t, s, name, login(name))
	}
	s.Log.Wait(t, "the service refuses the client: go away")
	if m := refusal(testkit.Patience); !strings.Contains(m, "go away") {
		t.Errorf("the event does not have the service's reason: %s", m)
	}
	if n := s.Log.Count("pw-"); n > 0 {
		t.Errorf("%d lines of the log have a password", n)
	}
	told, more := testkit.WatchErrors()
	testkit.Connect(t, s, login("short"), more)
	told(t, nats.ErrAuthExpired)

	testkit.Publish(t, auth, "$SYS.REQ.USER.AUTH", "") // the service is not a server
	testkit.Eventually(t, "the violation", func() bool { return s.Log.Count("Publish Violation", "$SYS.REQ.USER.AUTH") == 1 })

	asked := sv.asked.Load()
	sv.issuer = stranger
	testkit.WantRefused(t, s, "an answer that a stranger has signed", login("joe"))
	if sv.asked.Load() != asked+1 {
		t.Error("a login was asked about", sv.asked.Load()-asked, "times")
	}
}

// TestCalloutReload: the block can be changed. With fallback, users in the configuration can log in without the
// service.
func TestCalloutReload(t *testing.T) {
	testkit.NothingLeft(t)
	curve, err := nkeys.CreateCurveKeys()
	if err != nil {
		t.Fatal(err)
	}
	sv := &service{t: t, issuer: testkit.NewSigner(t, nkeys.CreateAccount)}
	sv.decide = func(r *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, _ *jwt.AuthorizationResponseClaims) string {
		u.Audience = "APP"
		if r.ConnectOptions.Username == "ann" {
			return "not ann"
		}
		return ""
	}
	o := calloutOptions(sv.issuer)
	s := testkit.Start(t, o)
	auth := testkit.Connect(t, s, nats.UserInfo("auth", "auth"))
	sv.serve(auth)
	testkit.WantRefused(t, s, "a user whom the service refuses", nats.UserInfo("ann", "ann"))
	joe := testkit.Connect(t, s, nats.UserInfo("joe", "x"))

	reload := func(change func(c *server.Callout)) {
		t.Helper()
		o = o.Clone()
		change(o.Auth.Callout)
		if err := s.ReloadOptions(testkit.Local(o)); err != nil {
			t.Fatal(err)
		}
	}
	reload(func(c *server.Callout) { c.Fallback = true })
	asked := sv.asked.Load()
	testkit.Connect(t, s, nats.UserInfo("ann", "ann"))
	testkit.WantRefused(t, s, "a wrong password of a user that the file has", nats.UserInfo("ann", "wrong"))
	if sv.asked.Load() != asked {
		t.Error("the service was asked about a user that the file has")
	}
	testkit.Connect(t, s, nats.UserInfo("eve", "x"))

	reload(func(c *server.Callout) { c.Fallback, c.Accounts = false, []string{"APP"} })
	testkit.Connect(t, s, nats.UserInfo("bob", "bob")) // the service does not decide about bob's account
	x, err := curve.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	sv.curve = curve
	reload(func(c *server.Callout) { c.XKey = x })
	testkit.Connect(t, s, nats.UserInfo("joe", "x"))
	if !joe.IsConnected() || !auth.IsConnected() {
		t.Error("a reload has closed clients that may stay")
	}
}

// TestSignedCallout uses auth callout in operator mode: a public JWT leads to the service.
func TestSignedCallout(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, acc, app, closed := op.Account("SYS"), op.Account("AUTH"), op.Account("APP"), op.Account("CLOSED")
	auth := acc.User("auth", nil)
	acc.Claims.EnableExternalAuthorization(auth.ID)
	acc.Claims.Authorization.AllowedAccounts = jwt.StringList{app.ID}
	sv := &service{t: t, issuer: acc.Signer}
	sv.decide = func(r *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, _ *jwt.AuthorizationResponseClaims) string {
		if r.ConnectOptions.Password != "right" {
			return "wrong password"
		}
		return ""
	}
	o := testkit.OperatorOptions(op, sys, acc, app, closed)
	o.SystemAccount = sys.ID
	guest := acc.User("guest", func(c *jwt.UserClaims) { c.BearerToken = true })
	o.Operator.Sentinel = guest.JWT
	s := testkit.Start(t, o)
	sv.serve(testkit.Connect(t, s, auth.Option()))
	told, more := testkit.WatchErrors()
	joe := testkit.Connect(t, s, nats.UserInfo("joe", "right"), more)
	testkit.WantRefused(t, s, "a user whom the service refuses", nats.UserInfo("joe", "wrong"))
	all := testkit.Receive(t, testkit.Connect(t, s, nats.UserInfo("ann", "right")), "x")
	testkit.Publish(t, joe, "x", "")
	if got := all(testkit.Patience); got != "x " {
		t.Errorf("in the account of the service: %q", got)
	}

	// The service may assign users to other accounts if it has their keys.
	place := func(in *testkit.Tenant) {
		sv.decide = func(r *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, a *jwt.AuthorizationResponseClaims) string {
			a.Jwt = in.Sign(u)
			return ""
		}
	}
	place(app)
	elsewhere, moreElsewhere := testkit.WatchErrors()
	nc := testkit.Connect(t, s, nats.UserInfo("joe", "right"), moreElsewhere)
	m, err := nc.Request("$SYS.REQ.USER.INFO", nil, testkit.Patience)
	if err != nil || !strings.Contains(string(m.Data), `"account":"`+app.ID) {
		t.Errorf("the user is not in the account of the answer: %v", err)
	}
	place(closed)
	testkit.WantRefused(t, s, "an account that is not allowed", nats.UserInfo("joe", "right"))

	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	acc.Claims.Revocations = jwt.RevocationList{guest.ID: time.Now().Unix()}
	testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+acc.ID+".CLAIMS.UPDATE", acc.JWT(), "jwt updated")
	told(t, nats.ErrAuthRevoked)
	elsewhere(t, nats.ErrAuthRevoked)
}

// TestSignedCalloutComes: when an account gets a service, its clients must log in through it. When the service is
// removed, the users that it has accepted are disconnected.
func TestSignedCalloutComes(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, acc := op.Account("SYS"), op.Account("A")
	o := testkit.OperatorOptions(op, sys, acc)
	o.SystemAccount = sys.ID
	s := testkit.Start(t, o)
	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	push := func() {
		t.Helper()
		testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+acc.ID+".CLAIMS.UPDATE", acc.JWT(), "jwt updated")
	}
	auth, user := acc.User("auth", nil), acc.User("user", nil)
	asked := testkit.Connect(t, s, auth.Option())
	before, more := testkit.WatchErrors()
	testkit.Connect(t, s, user.Option(), more)
	acc.Claims.EnableExternalAuthorization(auth.ID)
	push()
	before(t, nats.ErrAuthorization)

	sv := &service{t: t, issuer: acc.Signer}
	sv.decide = func(*jwt.AuthorizationRequestClaims, *jwt.UserClaims, *jwt.AuthorizationResponseClaims) string {
		return ""
	}
	sv.serve(asked)
	answered, more := testkit.WatchErrors()
	testkit.Connect(t, s, user.Option(), more)
	acc.Claims.Authorization = jwt.ExternalAuthorization{}
	push()
	answered(t, nats.ErrAuthorization)
	if !asked.IsConnected() {
		t.Error("the service was closed, too")
	}
}

// TestCustomExpires: if a program decides about clients, it is asked again when a user's time has expired.
func TestCustomExpires(t *testing.T) {
	testkit.NothingLeft(t)
	var asked atomic.Int32
	var until atomic.Pointer[time.Time]
	o := &server.Options{}
	o.Auth.Custom = func(_ context.Context, l *server.Login) (*server.User, error) {
		if asked.Add(1) <= 2 { // the login and one extension
			end := time.Now().Add(time.Second)
			until.Store(&end)
		}
		return &server.User{Name: l.User, Expires: *until.Load()}, nil
	}
	s := testkit.Start(t, o)
	told, more := testkit.WatchErrors()
	testkit.Connect(t, s, nats.UserInfo("joe", ""), more)
	told(t, nats.ErrAuthExpired)
	if early := time.Until(*until.Load()); early > 0 || asked.Load() != 3 {
		t.Errorf("the connection has ended %s early, and the program was asked %d times", early, asked.Load())
	}
}

// TestSlowCallout: a slow response only delays the client that it is about. If it arrives too late, or twice, it has no
// effect.
func TestSlowCallout(t *testing.T) {
	testkit.NothingLeft(t)
	sv := &service{t: t, issuer: testkit.NewSigner(t, nkeys.CreateAccount)}
	sv.decide = byName(t)
	s := testkit.Start(t, calloutOptions(sv.issuer))
	auth := testkit.Connect(t, s, nats.UserInfo("auth", "auth"))
	late, answered := make(chan *nats.Msg, 1), make(chan error, 2)
	_, err := auth.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		r, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err == nil && r.ConnectOptions.Username == "slow" {
			late <- m
			return
		}
		answer := ""
		if err == nil {
			answer = sv.answer(r)
		}
		answered <- errors.Join(err, m.Respond([]byte(answer)), m.Respond([]byte("again")), auth.Flush())
	})
	if err := errors.Join(err, auth.Flush()); err != nil {
		t.Fatal(err)
	}
	joinAnsweredTwice := func() {
		t.Helper()
		nc := testkit.Connect(t, s, nats.UserInfo("joe", "x"))
		if err := errors.Join(<-answered, nc.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	slow := testkit.Dial(t, s.Address())
	slow.Send("CONNECT {\"user\":\"slow\",\"pass\":\"x\"}\r\nPING\r\n")
	m := <-late
	joinAnsweredTwice()
	if line := slow.Line(); line != "-ERR 'Authentication Timeout'" {
		t.Errorf("a client whose answer does not come is told %q", line)
	}
	testkit.Eventually(t, "the client is gone", func() bool { return s.NumClients() == 2 })
	r, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Respond([]byte(sv.answer(r))), auth.Flush()); err != nil {
		t.Fatal(err)
	}
	joinAnsweredTwice()
	if n := s.NumClients(); n > 3 {
		t.Errorf("%d clients are connected; the late answer has let one in", n)
	}
}

// TestCalloutProxyRequired: the service cannot let a client in that the configuration only accepts through a proxy.
func TestCalloutProxyRequired(t *testing.T) {
	sv := &service{t: t, issuer: testkit.NewSigner(t, nkeys.CreateAccount), decide: byName(t)}
	o := calloutOptions(sv.issuer)
	o.Auth.TrustedProxies = []string{testkit.NewSigner(t, nkeys.CreateUser).ID}
	o.Auth.Users[1].ProxyRequired = true
	s := testkit.Start(t, o)
	sv.serve(testkit.Connect(t, s, nats.UserInfo("auth", "auth")))
	testkit.WantRefused(t, s, "a user with proxy_required", nats.UserInfo("ann", "ann"))
	bob := testkit.Connect(t, s, nats.UserInfo("bob", "bob"), nats.NoReconnect())

	o = o.Clone()
	o.Auth.ProxyRequired = true
	if err := s.ReloadOptions(testkit.Local(o)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the end of a connection without a proxy", bob.IsClosed)
	for _, name := range []string{"bob", "joe"} {
		testkit.WantRefused(t, s, name+" with proxy_required in the authorization block", nats.UserInfo(name, name))
	}
	if n := sv.asked.Load(); n != 1 {
		t.Errorf("the service was asked %d times; expected once, about the login that needed no proxy", n)
	}
}

// TestCalloutOmittedLimits: an answer without limits restricts nothing, but a JWT library can still forbid subscriptions.
func TestCalloutOmittedLimits(t *testing.T) {
	limits := map[string]jwt.NatsLimits{
		"none": {}, "subs": {Subs: 5}, "data": {Data: -1}, "payload": {Payload: 100},
		"publisher": {Data: -1, Payload: -1},
	}
	sv := &service{t: t, issuer: testkit.NewSigner(t, nkeys.CreateAccount)}
	sv.decide = func(_ *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, _ *jwt.AuthorizationResponseClaims) string {
		u.Audience, u.NatsLimits = "APP", limits[u.Name]
		return ""
	}
	s := testkit.Start(t, calloutOptions(sv.issuer))
	sv.serve(testkit.Connect(t, s, nats.UserInfo("auth", "auth")))
	for name := range limits {
		c := testkit.Join(t, s.Address(), `"user":"`+name+`","pass":"x"`)
		c.Send("SUB a 1\r\nPUB a 2\r\nhi\r\n")
		if name == "publisher" {
			c.Want("-ERR 'maximum subscriptions exceeded'")
		} else {
			c.Want("MSG a 1 2", "hi")
		}
		c.Close()
	}
}
