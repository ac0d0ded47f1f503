package operator_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestCredentials: users log in with files written by nsc, and accounts are isolated.
func TestCredentials(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b := op.Account("A"), op.Account("B")
	s := testkit.StartOperator(t, op, a, b)
	ann, ben := testkit.Connect(t, s, nats.UserCredentials(a.User("ann", nil).File())), testkit.Connect(t, s, nats.UserCredentials(b.User("ben", nil).File()))
	atAnn, atBen := testkit.Receive(t, ann, "x"), testkit.Receive(t, ben, "x")
	testkit.Publish(t, ann, "x", "1")
	if got := atAnn(testkit.Patience); got != "x 1" {
		t.Error("in the account:", got)
	}
	testkit.Publish(t, ben, "x", "2")
	if got := atBen(testkit.Patience); got != "x 2" {
		t.Error("in the other account, where the first message must not be:", got)
	}

	stranger := testkit.NewOperator(t, nil)
	foreign := stranger.Account("A")
	testkit.WantRefused(t, s, "an account that is unknown", foreign.User("eve", nil).Option())
	testkit.WantRefused(t, s, "no credentials")
	testkit.WantRefused(t, s, "a password", nats.UserInfo("ann", "x"))
	other := a.User("other", nil)
	testkit.WantRefused(t, s, "another user's JWT", (&testkit.Credentials{Signer: other.Signer, JWT: a.User("ann", nil).JWT}).Option())
	testkit.WantRefused(t, s, "a forged JWT", forged(a.User("ann", nil)))
}

// forged uses the signature of another JWT.
func forged(u *testkit.Credentials) nats.Option {
	text := u.JWT[:strings.LastIndexByte(u.JWT, '.')]
	u.JWT = text + "." + strings.Repeat("A", len(u.JWT)-len(text)-1)
	return u.Option()
}

// TestAccountRules: limits, permissions, exports and imports in an account's JWT are applied.
func TestAccountRules(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b := op.Account("A"), op.Account("B")
	a.Claims.Limits.Conn, a.Claims.Limits.Payload = 2, 64
	a.Claims.DefaultPermissions.Pub.Deny = jwt.StringList{"secret.>"}
	a.Claims.Exports = jwt.Exports{
		{Name: "news", Subject: "news.*", Type: jwt.Stream}, {Name: "help", Subject: "help", Type: jwt.Service},
	}
	b.Claims.Imports = jwt.Imports{
		{Name: "news", Account: a.ID, Subject: "news.*", LocalSubject: "from.a.*", Type: jwt.Stream},
		{Name: "help", Account: a.ID, Subject: "help", LocalSubject: "ask.a", Type: jwt.Service},
	}
	s := testkit.StartOperator(t, op, a, b)
	ann := testkit.Connect(t, s, a.User("ann", nil).Option())
	ben := testkit.Connect(t, s, b.User("ben", nil).Option())
	news := testkit.Receive(t, ben, "from.a.*")
	if _, err := ann.Subscribe("help", func(m *nats.Msg) { _ = m.Respond([]byte("here")) }); err != nil {
		t.Fatal(err)
	}
	testkit.Publish(t, ann, "news.x", "1")
	if got := news(testkit.Patience); got != "from.a.x 1" {
		t.Error("an imported stream:", got)
	}
	if m, err := ben.Request("ask.a", nil, testkit.Patience); err != nil || string(m.Data) != "here" {
		t.Error("an imported service:", err)
	}
	testkit.Eventually(t, "the account's payload", func() bool { return ann.MaxPayload() == 64 })
	testkit.Connect(t, s, a.User("two", nil).Option())
	if _, err := nats.Connect(s.ClientURL(), a.User("three", nil).Option()); err == nil || !strings.Contains(err.Error(), "maximum account active connections exceeded") {
		t.Error("a third connection:", err)
	}
	testkit.Publish(t, ann, "secret.x", "")
	testkit.Publish(t, ann, "y", "") // the violation arrives before the response to PING
	testkit.Eventually(t, "the violation", func() bool { return s.Log.Count("Publish Violation", "secret.x") == 1 })
}

// TestOperatorOptions: contradictory options keep the server from starting, instead of accepting everybody.
func TestOperatorOptions(t *testing.T) {
	op, stranger := testkit.NewOperator(t, nil), testkit.NewOperator(t, nil)
	a := op.Account("A")
	for _, c := range []struct {
		change func(o *server.Options)
		want   string
	}{
		{func(o *server.Options) { o.Operator.Sentinel = a.User("x", nil).JWT }, "not a bearer token"},
		{func(o *server.Options) { o.Operator.Sentinel = "x" }, "default_sentinel"},
		{func(o *server.Options) { o.Operator.Resolver.Type = "" }, "resolver"},
		{func(o *server.Options) { o.Operator.Keys = []string{stranger.ID} }, "trusted_keys"},
		{func(o *server.Options) { o.Auth.Users = []*server.User{{Name: "x", Password: "x"}} }, "users"},
		{func(o *server.Options) { o.Accounts = []*server.Account{{Name: "X"}} }, "accounts"},
	} {
		o := testkit.OperatorOptions(op, a)
		c.change(o)
		if _, err := server.New(o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want an error about %s, got %v", c.want, err)
		}
	}
}

// TestOperatorsInMonitoring: /varz lists the trusted operators, and counts logins to accounts that are not pinned.
func TestOperatorsInMonitoring(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b := op.Account("A"), op.Account("B")
	o := testkit.OperatorOptions(op, a, b)
	o.HTTPPort, o.Operator.Pinned = -1, []string{a.ID}
	s := testkit.Start(t, o)
	testkit.Connect(t, s, a.User("x", nil).Option())
	testkit.WantRefused(t, s, "an account that is not pinned", b.User("x", nil).Option())
	var v struct {
		JWTs      []string `json:"trusted_operators_jwt"`
		Operators []struct {
			Subject string `json:"sub"`
		} `json:"trusted_operators_claim"`
		Fails int `json:"pinned_account_fails"`
	}
	s.Page(t, "/varz", &v)
	if len(v.JWTs) != 1 || v.JWTs[0] != op.JWT || len(v.Operators) != 1 || v.Operators[0].Subject != op.ID || v.Fails != 1 {
		t.Errorf("/varz: %+v", v)
	}
}

// TestStrangeJWTs: a user's JWT is only valid with a signature of its account, in the algorithm of nkeys.
func TestStrangeJWTs(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.MaxControlLine = 4 << 20
	o.Auth.Timeout = testkit.Patience // parsing two megabytes is slow with the race detector
	s := testkit.Start(t, o)
	u := a.User("ann", func(c *jwt.UserClaims) { c.BearerToken = true })
	parts := strings.Split(u.JWT, ".")
	encode := base64.RawURLEncoding.EncodeToString
	header := func(alg string) string { return encode([]byte(`{"typ":"JWT","alg":"` + alg + `"}`)) }
	mac := hmac.New(sha256.New, []byte(a.ID)) // with a public key
	mac.Write([]byte(header("HS256") + "." + parts[1]))
	for name, text := range map[string]string{
		"no algorithm":          header("none") + "." + parts[1] + ".",
		"another algorithm":     header("HS256") + "." + parts[1] + "." + encode(mac.Sum(nil)),
		"an unknown algorithm":  header("ed25519-nkey2") + "." + parts[1] + "." + parts[2],
		"no signature":          parts[0] + "." + parts[1] + ".",
		"the JWT of an account": a.JWT(),
		"that of a stranger":    testkit.NewSigner(t, nkeys.CreateAccount).Sign(jwt.NewUserClaims(u.ID)),
		"two megabytes":         parts[0] + "." + encode([]byte(`{"name":"`+strings.Repeat("x", 2<<20)+`"}`)) + "." + parts[2],
	} {
		testkit.WantRefused(t, s, name, (&testkit.Credentials{Signer: u.Signer, JWT: text}).Option())
	}
	testkit.Connect(t, s, u.Option())
}
