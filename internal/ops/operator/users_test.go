package operator_test

import (
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// change is what a case does to a user's claims.
type change = func(*jwt.UserClaims)

// TestWhoMayLogIn has a client that is accepted and one that is refused, for each rule in a user's JWT.
func TestWhoMayLogIn(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, strict := op.Account("A"), op.Account("STRICT")
	signing, removed := testkit.NewSigner(t, nkeys.CreateAccount), testkit.NewSigner(t, nkeys.CreateAccount)
	a.Claims.SigningKeys.Add(signing.ID)
	strict.Claims.Limits.DisallowBearer = true
	revoked := a.User("revoked", nil)
	a.Claims.Revocations = jwt.RevocationList{revoked.ID: time.Now().Unix()}
	s := testkit.StartOperator(t, op, a, strict)

	bearer := func(c *jwt.UserClaims) { c.BearerToken = true }
	clock := func(after time.Duration) string { return time.Now().UTC().Add(after).Format("15:04:05") }
	hours := func(from, to time.Duration) change {
		return func(c *jwt.UserClaims) {
			c.Locale, c.Times = "UTC", []jwt.TimeRange{{Start: clock(from), End: clock(to)}}
		}
	}
	unsigned := func(u *testkit.Credentials) nats.Option {
		return nats.UserJWT(func() (string, error) { return u.JWT, nil }, func([]byte) ([]byte, error) { return nil, nil })
	}
	for _, c := range []struct {
		rule    string
		in, out nats.Option
	}{
		{"signing keys", a.UserBy(signing, "x", nil).Option(), a.UserBy(removed, "x", nil).Option()},
		{"bearer tokens", unsigned(a.User("x", bearer)), unsigned(a.User("x", nil))},
		{"accounts without bearer tokens", strict.User("x", nil).Option(), strict.User("x", bearer).Option()},
		{"networks", a.User("x", func(c *jwt.UserClaims) { c.Src = jwt.CIDRList{"10.0.0.0/8", "127.0.0.0/8"} }).Option(), a.User("x", func(c *jwt.UserClaims) { c.Src = jwt.CIDRList{"10.0.0.0/8"} }).Option()},
		{"hours", a.User("x", hours(-time.Hour, time.Hour)).Option(), a.User("x", hours(time.Hour, 2*time.Hour)).Option()},
		{"connection types", a.User("x", func(c *jwt.UserClaims) { c.AllowedConnectionTypes = jwt.StringList{"MQTT", "STANDARD"} }).Option(), a.User("x", func(c *jwt.UserClaims) { c.AllowedConnectionTypes = jwt.StringList{"MQTT"} }).Option()},
		{"expiry", a.User("x", func(c *jwt.UserClaims) { c.Expires = time.Now().Add(time.Hour).Unix() }).Option(), a.User("x", func(c *jwt.UserClaims) { c.Expires = time.Now().Add(-time.Second).Unix() }).Option()},
		{"not before", a.User("x", func(c *jwt.UserClaims) { c.NotBefore = time.Now().Unix() }).Option(), a.User("x", func(c *jwt.UserClaims) { c.NotBefore = time.Now().Add(time.Hour).Unix() }).Option()},
		{"revocations", a.User("x", nil).Option(), revoked.Option()},
		{"proxies", a.User("x", nil).Option(), a.User("x", func(c *jwt.UserClaims) { c.ProxyRequired = true }).Option()},
	} {
		testkit.Connect(t, s, c.in)
		testkit.WantRefused(t, s, c.rule, c.out)
	}
}

// TestUserLimits: a user's limits may be lower than those of its account.
func TestUserLimits(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	s := testkit.StartOperator(t, op, a)
	nc := testkit.Connect(t, s, a.User("x", func(c *jwt.UserClaims) { c.Limits.Subs, c.Limits.Payload = 1, 8 }).Option())
	testkit.Eventually(t, "the user's payload", func() bool { return nc.MaxPayload() == 8 })
	first := testkit.Receive(t, nc, "a")
	second, err := nc.SubscribeSync("b")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Publish(t, nc, "b", "1")
	testkit.Publish(t, nc, "a", "2")
	if got := first(testkit.Patience); got != "a 2" {
		t.Errorf("the first subscription received %q", got)
	}
	if n, _, _ := second.Pending(); n > 0 {
		t.Error("a second subscription received something")
	}
	testkit.Eventually(t, "the refusal", func() bool { return s.Log.Count("maximum subscriptions exceeded") > 0 })
}

// TestRoles: users signed with a scoped signing key get the permissions of its role. Their names and tags are inserted.
func TestRoles(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("ACC")
	a.Claims.Tags.Add("site:berlin")
	key := testkit.NewSigner(t, nkeys.CreateAccount)
	role := jwt.NewUserScope()
	role.Key, role.Role = key.ID, "device"
	role.Template.Pub.Allow = jwt.StringList{
		"name.{{name()}}", "subject.{{subject()}}", "tag.{{tag(room)}}", "account.{{account-name()}}", "key.{{account-subject()}}", "site.{{account-tag(site)}}", "none.{{tag(none)}}",
	}
	a.Claims.SigningKeys.AddScopedSigner(role)
	s := testkit.StartOperator(t, op, a)
	all := testkit.Receive(t, testkit.Connect(t, s, a.User("all", nil).Option()), ">")
	scoped := func(c *jwt.UserClaims) {
		c.SetScoped(true)
		c.Tags.Add("room:1", "room:2")
	}
	u := a.UserBy(key, "lamp", scoped)
	nc := testkit.Connect(t, s, u.Option())
	for _, subj := range []string{"name.lamp", "subject." + u.ID, "tag.1", "tag.2", "account.ACC", "key." + a.ID, "site.berlin"} {
		testkit.Publish(t, nc, subj, "")
		if got := all(testkit.Patience); got != subj+" " {
			t.Errorf("%s: %q", subj, got)
		}
	}
	for _, subj := range []string{"name.other", "tag.3", "none.x", "site.rome", "x"} {
		testkit.Publish(t, nc, subj, "")
		testkit.Eventually(t, "the refusal of "+subj, func() bool { return s.Log.Count("Publish Violation", `"`+subj+`"`) == 1 })
	}
	testkit.WantRefused(t, s, "permissions beside those of the role", a.UserBy(key, "x", func(c *jwt.UserClaims) { c.Pub.Allow = jwt.StringList{">"} }).Option())
}

// TestActivation: an export that requires a token is available to accounts that have one.
func TestActivation(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	from := op.Account("FROM")
	from.Claims.Exports = jwt.Exports{
		{Name: "p", Subject: "private.>", Type: jwt.Stream, TokenReq: true},
		{Name: "own", Subject: "own.*.x", Type: jwt.Stream, AccountTokenPosition: 2},
	}
	token := func(to *testkit.Tenant, subj jwt.Subject, change func(*jwt.ActivationClaims)) string {
		c := jwt.NewActivationClaims(to.ID)
		c.ImportSubject, c.ImportType = subj, jwt.Stream
		if change != nil {
			change(c)
		}
		return from.Sign(c)
	}
	accounts := []*testkit.Tenant{from}
	importer := func(subj jwt.Subject, make func(a *testkit.Tenant) string) *testkit.Tenant {
		a := op.Account("TO")
		a.Claims.Imports = jwt.Imports{{Name: "i", Account: from.ID, Subject: subj, Type: jwt.Stream}}
		if make != nil {
			a.Claims.Imports[0].Token = make(a)
		}
		accounts = append(accounts, a)
		return a
	}
	good := importer("private.a", func(a *testkit.Tenant) string { return token(a, "private.>", nil) })
	bare := importer("private.a", nil)
	expired := importer("private.a", func(a *testkit.Tenant) string {
		return token(a, "private.>", func(c *jwt.ActivationClaims) { c.Expires = time.Now().Add(-time.Hour).Unix() })
	})
	revoked := importer("private.a", func(a *testkit.Tenant) string { return token(a, "private.>", nil) })
	from.Claims.Exports[0].Revocations = jwt.RevocationList{revoked.ID: time.Now().Unix()}
	own := op.Account("OWN")
	other := op.Account("OTHER")
	for _, a := range []*testkit.Tenant{own, other} {
		a.Claims.Imports = jwt.Imports{{Name: "i", Account: from.ID, Subject: jwt.Subject("own." + own.ID + ".x"), Type: jwt.Stream}}
	}
	s := testkit.StartOperator(t, op, append(accounts, own, other)...)
	publisher := testkit.Connect(t, s, from.User("x", nil).Option())
	for _, c := range []struct {
		name string
		to   *testkit.Tenant
		gets bool
	}{{"a token", good, true}, {"no token", bare, false}, {"an expired token", expired, false}, {"a revoked token", revoked, false}, {"its own subject", own, true}, {"that of another", other, false}} {
		subj := string(c.to.Claims.Imports[0].Subject)
		nc := testkit.Connect(t, s, c.to.User("x", nil).Option())
		next := testkit.Receive(t, nc, ">")
		testkit.Publish(t, publisher, subj, "1")
		testkit.Publish(t, nc, "end", "")
		want := "end "
		if c.gets {
			want = subj + " 1"
		}
		if got := next(testkit.Patience); got != want {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}

// TestSentinel: clients without credentials become the user of default_sentinel.
func TestSentinel(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.Operator.Sentinel = a.User("guest", func(c *jwt.UserClaims) {
		c.BearerToken = true
		c.Pub.Allow = jwt.StringList{"guests"}
	}).JWT
	s := testkit.Start(t, o)
	all := testkit.Receive(t, testkit.Connect(t, s, a.User("x", nil).Option()), ">")
	guest := testkit.Connect(t, s)
	testkit.Publish(t, guest, "private", "")
	testkit.Publish(t, guest, "guests", "")
	if got := all(testkit.Patience); got != "guests " {
		t.Errorf("from a client without credentials: %q", got)
	}
}

// TestJWTOverMQTT: MQTT clients send a bearer token as the password.
func TestJWTOverMQTT(t *testing.T) {
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.MQTT = server.MQTT{Host: "127.0.0.1", Port: -1}
	s := testkit.Start(t, o)
	login := func(u *testkit.Credentials) *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 4, 0xc2, 0, 0, "c", "any", u.JWT)
		return m
	}
	bearer := func(c *jwt.UserClaims) {
		c.BearerToken = true
		c.Pub.Allow.Add("ok")
	}
	in := login(a.User("device", bearer))
	in.Want(0x20, 0, 0)
	nc := testkit.Connect(t, s, a.User("x", nil).Option())
	next := testkit.Receive(t, nc, ">")
	in.Send(0x30, "no", []byte("1"))
	in.Send(0x30, "ok", []byte("2"))
	if got := next(testkit.Patience); got != "ok 2" {
		t.Errorf("got %q; expected the message that is allowed", got)
	}
	for _, c := range []*testkit.Credentials{a.User("no bearer", nil), a.User("nats only", func(c *jwt.UserClaims) {
		bearer(c)
		c.AllowedConnectionTypes = jwt.StringList{"STANDARD"}
	})} {
		out := login(c)
		out.Want(0x20, 0, 5)
		out.Closed()
	}
}
