package server_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
)

// TestSystemAccountWithoutJWT: on a new server, a user of the system account logs in to push the first accounts. From
// then on the pushed JWT decides.
func TestSystemAccountWithoutJWT(t *testing.T) {
	t.Parallel()
	op := testkit.NewOperator(t, nil)
	system, other := op.Account("SYS"), op.Account("A")
	o := testkit.OperatorOptions(op)
	o.SystemAccount, o.Operator.Resolver = system.ID, config.Resolver{Type: config.ResolverFull, Dir: t.TempDir()}
	s := testkit.Start(t, o)
	refused := func(who string, u *testkit.Credentials) {
		t.Helper()
		if nc, err := nats.Connect(s.ClientURL(), u.Option()); err == nil {
			nc.Close()
			t.Errorf("%s can log in", who)
		}
	}
	key := testkit.NewSigner(t, nkeys.CreateAccount)
	delegate, former := system.UserBy(key, "delegate", nil), system.User("former", nil)
	refused("a user of a signing key that is not known yet", delegate)
	refused("a user of another unknown account", other.User("ann", nil))

	admin := testkit.Connect(t, s, system.User("admin", nil).Option())
	if err := s.ReloadOptions(testkit.Local(o.Clone())); err != nil {
		t.Fatal(err)
	}
	system.Claims.SigningKeys.Add(key.ID)
	system.Claims.RevokeAt(testkit.Must[*jwt.UserClaims](t)(jwt.DecodeUserClaims(former.JWT)).Subject, time.Now().Add(time.Hour))
	answer := testkit.Must[*nats.Msg](t)(admin.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(system.JWT()), testkit.Patience))
	if !strings.Contains(string(answer.Data), "jwt updated") {
		t.Fatalf("the push is answered with %s", answer.Data)
	}
	testkit.Connect(t, s, delegate.Option())
	refused("a revoked user", former)
}

// TestSystemAccountWithDamagedJWT: the JWT in the file may have revoked the user, so the server is not a new one.
func TestSystemAccountWithDamagedJWT(t *testing.T) {
	t.Parallel()
	op, dir := testkit.NewOperator(t, nil), t.TempDir()
	system := op.Account("SYS")
	if err := os.WriteFile(filepath.Join(dir, system.ID+".jwt"), []byte(system.JWT()[:100]), 0o600); err != nil {
		t.Fatal(err)
	}
	o := testkit.OperatorOptions(op)
	o.SystemAccount, o.Operator.Resolver = system.ID, config.Resolver{Type: config.ResolverFull, Dir: dir}
	s := testkit.Start(t, o)
	if nc, err := nats.Connect(s.ClientURL(), system.User("former", nil).Option()); err == nil {
		nc.Close()
		t.Error("a user can log in")
	}
}
