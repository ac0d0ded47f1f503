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

// TestChangesOfAccounts: a new JWT of an account applies to connected clients. Those that may not stay are told the
// reason. Others are not affected.
func TestChangesOfAccounts(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a, from := op.Account("SYS"), op.Account("A"), op.Account("FROM")
	key, scoped := testkit.NewSigner(t, nkeys.CreateAccount), testkit.NewSigner(t, nkeys.CreateAccount)
	a.Claims.SigningKeys.Add(key.ID)
	role := jwt.NewUserScope()
	role.Key = scoped.ID
	role.Template.Sub.Allow = jwt.StringList{"a", "b", "_INBOX.>"}
	a.Claims.SigningKeys.AddScopedSigner(role)
	from.Claims.Exports = jwt.Exports{{Name: "n", Subject: "news", Type: jwt.Stream}}
	a.Claims.Imports = jwt.Imports{{Name: "n", Account: from.ID, Subject: "news", Type: jwt.Stream}}
	o := testkit.OperatorOptions(op, sys, a, from)
	o.SystemAccount = sys.ID
	s := testkit.Start(t, o)
	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	push := func(a *testkit.Tenant) {
		t.Helper()
		testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+a.ID+".CLAIMS.UPDATE", a.JWT(), "jwt updated")
	}
	connect := func(u *testkit.Credentials) (*nats.Conn, func(*testing.T, error)) {
		told, more := testkit.WatchErrors()
		return testkit.Connect(t, s, u.Option(), more), told
	}

	bystander, _ := connect(a.User("bystander", nil))
	news := testkit.Receive(t, bystander, "news")
	publisher := testkit.Connect(t, s, from.User("x", nil).Option())
	testkit.Publish(t, publisher, "news", "1")
	if got := news(testkit.Patience); got != "news 1" {
		t.Error("an import:", got)
	}

	device, violation := connect(a.UserBy(scoped, "device", func(c *jwt.UserClaims) { c.SetScoped(true) }))
	atB := testkit.Receive(t, device, "b")
	role.Template.Sub.Allow = jwt.StringList{"a", "_INBOX.>"}
	push(a)
	violation(t, nats.ErrPermissionViolation)
	testkit.Publish(t, bystander, "b", "")
	if got := atB(50 * time.Millisecond); got != nats.ErrTimeout.Error() {
		t.Error("on a subject that the role no longer has:", got)
	}

	_, removed := connect(a.UserBy(key, "by the key", nil))
	a.Claims.SigningKeys.Remove(key.ID)
	push(a)
	removed(t, nats.ErrAuthorization)

	one := a.User("one", nil)
	_, revoked := connect(one)
	a.Claims.Revocations = jwt.RevocationList{one.ID: time.Now().Unix()}
	push(a)
	revoked(t, nats.ErrAuthRevoked)
	testkit.WantRefused(t, s, "a revoked user", one.Option())

	bearer, gone := connect(a.User("bearer", func(c *jwt.UserClaims) { c.BearerToken = true }))
	a.Claims.Limits.DisallowBearer = true
	push(a)
	gone(t, nats.ErrAuthorization)
	bearer.Close()

	from.Claims.Exports = nil
	push(from)
	testkit.Publish(t, publisher, "news", "2")
	if got := news(50 * time.Millisecond); got != nats.ErrTimeout.Error() {
		t.Error("of an export that has ended:", got)
	}
	if !bystander.IsConnected() || bystander.LastError() != nil {
		t.Error("the bystander has noticed:", bystander.LastError())
	}
}

// TestLowerLimits: if limits are lowered below the current number of clients, the excess ones are disconnected.
func TestLowerLimits(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	o := testkit.OperatorOptions(op, sys, a)
	o.SystemAccount = sys.ID
	s := testkit.Start(t, o)
	admin := testkit.Connect(t, s, sys.User("admin", nil).Option())
	push := func() {
		t.Helper()
		testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+a.ID+".CLAIMS.UPDATE", a.JWT(), "jwt updated")
	}
	bystander, many := testkit.Connect(t, s, a.User("bystander", nil).Option()), testkit.Connect(t, s, a.User("many", nil).Option())
	for _, subj := range []string{"1", "2", "3"} {
		testkit.Receive(t, many, subj)
	}
	a.Claims.Limits.Subs, a.Claims.Limits.Payload = 2, 100
	push()
	testkit.Eventually(t, "the end of a client with too many subscriptions", many.IsClosed)
	testkit.Eventually(t, "the new payload", func() bool { return bystander.MaxPayload() == 100 })

	newest := testkit.Connect(t, s, a.User("newest", nil).Option())
	a.Claims.Limits.Conn = 1
	push()
	testkit.Eventually(t, "the end of the newest client", newest.IsClosed)
	if !bystander.IsConnected() {
		t.Error("the oldest client is closed, too")
	}
}

// TestExpiry: connections end when the JWT of the user or of the account expires.
func TestExpiry(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b := op.Account("A"), op.Account("B")
	soon := testkit.ExpiresSoon()
	b.Claims.Expires = soon
	s := testkit.StartOperator(t, op, a, b)
	user, told1 := testkit.WatchErrors()
	account, told2 := testkit.WatchErrors()
	testkit.Connect(t, s, a.User("x", func(c *jwt.UserClaims) { c.Expires = soon }).Option(), told1)
	stays := testkit.Connect(t, s, a.User("stays", nil).Option())
	testkit.Connect(t, s, b.User("x", nil).Option(), told2)
	user(t, nats.ErrAuthExpired)
	account(t, nats.ErrAccountAuthExpired)
	if !stays.IsConnected() {
		t.Error("another user of the account is closed, too")
	}
	testkit.WantRefused(t, s, "an account that has expired", b.User("y", nil).Option())
}

// TestReloadOfIdentities: a reload applies to connected clients.
func TestReloadOfIdentities(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b, late := op.Account("A"), op.Account("B"), op.Account("LATE")
	o := testkit.OperatorOptions(op, a, b)
	s := testkit.Start(t, o)
	told, more := testkit.WatchErrors()
	stays := testkit.Connect(t, s, a.User("x", nil).Option())
	testkit.Connect(t, s, b.User("x", nil).Option(), more)
	testkit.WantRefused(t, s, "an account that comes later", late.User("x", nil).Option())
	testkit.WantRefused(t, s, "no credentials")
	reload := func(change func(o *server.Options)) {
		t.Helper()
		o = o.Clone()
		change(o)
		if err := s.ReloadOptions(testkit.Local(o)); err != nil {
			t.Fatal(err)
		}
	}

	reload(func(o *server.Options) { o.Operator.Preload = testkit.Preload(a, late) })
	told(t, nats.ErrAccountAuthExpired)
	unpinned := testkit.Connect(t, s, late.User("x", nil).Option())

	reload(func(o *server.Options) {
		o.Operator.Sentinel = a.User("guest", func(c *jwt.UserClaims) { c.BearerToken = true }).JWT
		o.Operator.Resolver.Timeout = time.Second
	})
	testkit.Connect(t, s)

	reload(func(o *server.Options) { o.Operator.Pinned = []string{a.ID} })
	testkit.WantRefused(t, s, "an account that is not pinned", late.User("x", nil).Option())
	testkit.Eventually(t, "the end of a client of an account that is not pinned any more", unpinned.IsClosed)
	if !stays.IsConnected() {
		t.Error("a client that may stay was closed")
	}
	if err := s.ReloadOptions(testkit.Local(&server.Options{})); err == nil {
		t.Error("a reload ends operator mode, and everybody could connect")
	}
}

// TestMappingsOfAccounts: mappings of an account's JWT apply to its clients, also when they change.
func TestMappingsOfAccounts(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	a.Claims.Mappings = jwt.Mapping{"orders.*": {{Subject: "new.{{wildcard(1)}}"}}}
	o := testkit.OperatorOptions(op, sys, a)
	o.SystemAccount = sys.ID
	s := testkit.Start(t, o)
	nc := testkit.Connect(t, s, a.User("x", nil).Option())
	all := testkit.Receive(t, nc, ">")
	testkit.Publish(t, nc, "orders.1", "")
	if got := all(testkit.Patience); got != "new.1 " {
		t.Errorf("with a mapping: %q", got)
	}
	a.Claims.Mappings = nil
	testkit.WantResponse(t, testkit.Connect(t, s, sys.User("admin", nil).Option()), "$SYS.REQ.ACCOUNT."+a.ID+".CLAIMS.UPDATE", a.JWT(), "jwt updated")
	testkit.Publish(t, nc, "orders.2", "")
	if got := all(testkit.Patience); got != "orders.2 " {
		t.Errorf("without it: %q", got)
	}
}
