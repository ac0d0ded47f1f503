package operator_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/jwt/v2"
	v1 "github.com/nats-io/jwt/v2/v1compat"
	"github.com/nats-io/nkeys"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// reissued returns a new JWT of op with these signing keys.
func reissued(op *testkit.Operator, strict bool, keys ...*testkit.Signer) []string {
	c := jwt.NewOperatorClaims(op.ID)
	c.StrictSigningKeyUsage = strict
	for _, key := range keys {
		c.SigningKeys.Add(key.ID)
	}
	return []string{op.Sign(c)}
}

func mustReload(t *testing.T, s *testkit.Server, o *server.Options) {
	t.Helper()
	if err := s.ReloadOptions(testkit.Local(o.Clone())); err != nil {
		t.Fatal(err)
	}
}

// TestReloadRotatesSigningKeys: accounts of a new signing key can be used, and those of a removed one are disconnected,
// even while the resolver is down.
func TestReloadRotatesSigningKeys(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	oldKey, newKey := testkit.NewSigner(t, nkeys.CreateOperator), testkit.NewSigner(t, nkeys.CreateOperator)
	byOld, byNew := op.Account("OLD"), op.Account("NEW")
	jwts := map[string]string{byOld.ID: oldKey.Sign(byOld.Claims), byNew.ID: newKey.Sign(byNew.Claims)}
	var down atomic.Bool
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = w.Write([]byte(jwts[path.Base(r.URL.Path)])) // the server may have given up
	}))
	defer web.Close()
	o := &server.Options{Operator: server.Operator{JWTs: reissued(op, false, oldKey), Resolver: server.Resolver{Type: "url", URL: web.URL + "/"}}}
	s := testkit.Start(t, o)
	leaves := testkit.Connect(t, s, byOld.User("x", nil).Option())
	testkit.WantRefused(t, s, "an account of a key that the operator does not have yet", byNew.User("x", nil).Option())

	o.Operator.JWTs = reissued(op, false, oldKey, newKey)
	mustReload(t, s, o)
	stays := testkit.Connect(t, s, byNew.User("x", nil).Option())
	if err := leaves.Flush(); err != nil {
		t.Error("adding a key disconnects a client:", err)
	}

	down.Store(true)
	o.Operator.JWTs = reissued(op, false, newKey)
	mustReload(t, s, o)
	testkit.Eventually(t, "the end of the client of the removed key", leaves.IsClosed)
	if err := stays.Flush(); err != nil {
		t.Error("the client of the remaining key:", err)
	}

	o.Operator.JWTs = []string{testkit.NewOperator(t, nil).JWT}
	if err := s.ReloadOptions(testkit.Local(o)); !errors.Is(err, config.ErrRestart) {
		t.Error("a reload to another operator:", err)
	}
}

// TestReloadRequiresSigningKeys: the requirement also applies to accounts that are loaded, and whose JWTs are unchanged.
func TestReloadRequiresSigningKeys(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	key, accountKey, a := testkit.NewSigner(t, nkeys.CreateOperator), testkit.NewSigner(t, nkeys.CreateAccount), op.Account("A")
	a.Claims.SigningKeys.Add(accountKey.ID)
	o := testkit.OperatorOptions(op)
	o.Operator.JWTs, o.Operator.Preload[a.ID] = reissued(op, false, key), key.Sign(a.Claims)
	s := testkit.Start(t, o)
	leaves, stays := testkit.Connect(t, s, a.User("x", nil).Option()), testkit.Connect(t, s, a.UserBy(accountKey, "y", nil).Option())
	o.Operator.JWTs = reissued(op, true, key)
	mustReload(t, s, o)
	testkit.Eventually(t, "the end of the user that the account's own key has signed", leaves.IsClosed)
	if err := stays.Flush(); err != nil {
		t.Error("the user of a signing key:", err)
	}
}

// TestAllowedAlgorithms: without ed25519, users and accounts with a JWT of version 1 are refused.
func TestAllowedAlgorithms(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, oldAccount := op.Account("A"), op.Account("OLD")
	asV1 := func(c v1.Claims, by *testkit.Signer) string {
		text, err := c.Encode(by.KeyPair)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	oldUser := a.User("old", nil)
	oldUser.JWT = asV1(v1.NewUserClaims(oldUser.ID), a.Signer)
	o := testkit.OperatorOptions(op, a)
	o.Operator.Preload[oldAccount.ID] = asV1(v1.NewAccountClaims(oldAccount.ID), op.Signer)
	o.AllowedAlgorithms = []string{"ED25519"}
	s := testkit.Start(t, o)
	stays := testkit.Connect(t, s, a.User("x", nil).Option())
	user, member := testkit.Connect(t, s, oldUser.Option()), testkit.Connect(t, s, oldAccount.User("x", nil).Option())

	o.AllowedAlgorithms = []string{"ed25519-nkey"}
	mustReload(t, s, o)
	testkit.Eventually(t, "the end of the old user", user.IsClosed)
	testkit.Eventually(t, "the end of the old account's user", member.IsClosed)
	testkit.WantRefused(t, s, "a user of version 1", oldUser.Option())
	if err := stays.Flush(); err != nil {
		t.Error("a user of version 2:", err)
	}
	o.Operator.JWTs = []string{asV1(v1.NewOperatorClaims(op.ID), op.Signer)}
	if err := s.ReloadOptions(testkit.Local(o)); err == nil || !strings.Contains(err.Error(), "version 1") {
		t.Error("an operator of version 1:", err)
	}
}

// TestLargeJWTs: clients and leaf nodes may send a CONNECT that is longer than max_control_line.
func TestLargeJWTs(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	large := a.User(strings.Repeat("x", 20<<10), nil)
	o := testkit.OperatorOptions(op, a)
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	testkit.Connect(t, hub, large.Option())
	testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String()}}, Credentials: large.File(),
	}}}})
	testkit.Eventually(t, "the leaf node", func() bool { return hub.NumLeafNodes() == 1 })
}

// TestAccountHashesInJWTs: the functions work in exports, imports and mappings.
func TestAccountHashesInJWTs(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a, b := op.Account("A"), op.Account("B")
	a.Claims.Mappings = jwt.Mapping{"in": {{Subject: "out.{{account-hash()}}"}}}
	a.Claims.Exports = jwt.Exports{{Subject: "out.{{account-hash()}}", Type: jwt.Stream}}
	b.Claims.Imports = jwt.Imports{{Account: a.ID, Subject: "out.{{account-hash-import()}}", LocalSubject: "for.{{account-hash()}}", Type: jwt.Stream}}
	s := testkit.StartOperator(t, op, a, b)
	next := testkit.Receive(t, testkit.Connect(t, s, b.User("x", nil).Option()), "for.*")
	testkit.Publish(t, testkit.Connect(t, s, a.User("x", nil).Option()), "in", "1")
	if got := next(testkit.Patience); got != "for."+jsapi.Hash(b.ID)+" 1" {
		t.Error(got)
	}
}
