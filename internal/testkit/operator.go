package testkit

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"dunlin/server"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// Signer is a key that signs JWTs.
type Signer struct {
	nkeys.KeyPair
	ID string
	t  testing.TB
}

// NewSigner creates a key with one of the functions of nkeys.
func NewSigner(t testing.TB, create func() (nkeys.KeyPair, error)) *Signer {
	t.Helper()
	kp, err := create()
	if err != nil {
		t.Fatal(err)
	}
	id, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return &Signer{kp, id, t}
}

// Sign encodes c.
func (s *Signer) Sign(c jwt.Claims) string {
	s.t.Helper()
	text, err := c.Encode(s.KeyPair)
	if err != nil {
		s.t.Fatal(err)
	}
	return text
}

// Operator signs accounts.
type Operator struct {
	*Signer
	JWT string
}

// NewOperator creates an operator. change may modify its claims before they are signed.
func NewOperator(t testing.TB, change func(*jwt.OperatorClaims)) *Operator {
	t.Helper()
	o := &Operator{Signer: NewSigner(t, nkeys.CreateOperator)}
	c := jwt.NewOperatorClaims(o.ID)
	c.Name = "OP"
	if change != nil {
		change(c)
	}
	o.JWT = o.Sign(c)
	return o
}

// Tenant is an account of an operator.
type Tenant struct {
	*Signer
	Claims   *jwt.AccountClaims
	operator *Signer
}

// Account creates an account without limits.
func (o *Operator) Account(name string) *Tenant {
	o.t.Helper()
	a := &Tenant{Signer: NewSigner(o.t, nkeys.CreateAccount), operator: o.Signer}
	a.Claims = jwt.NewAccountClaims(a.ID)
	a.Claims.Name = name
	return a
}

// JWT signs the account with its current claims.
func (a *Tenant) JWT() string {
	a.t.Helper()
	return a.operator.Sign(a.Claims)
}

// Preload returns the value of resolver_preload for accounts.
func Preload(accounts ...*Tenant) map[string]string {
	all := make(map[string]string)
	for _, a := range accounts {
		all[a.ID] = a.JWT()
	}
	return all
}

// Credentials consist of a user's JWT and key.
type Credentials struct {
	*Signer
	JWT string
}

// User creates a user that is signed by the account. change may modify its claims before that.
func (a *Tenant) User(name string, change func(*jwt.UserClaims)) *Credentials {
	a.t.Helper()
	return a.UserBy(a.Signer, name, change)
}

// UserBy creates a user that is signed by a signing key of the account.
func (a *Tenant) UserBy(signer *Signer, name string, change func(*jwt.UserClaims)) *Credentials {
	a.t.Helper()
	u := &Credentials{Signer: NewSigner(a.t, nkeys.CreateUser)}
	c := jwt.NewUserClaims(u.ID)
	if c.Name = name; signer != a.Signer {
		c.IssuerAccount = a.ID
	}
	if change != nil {
		change(c)
	}
	u.JWT = signer.Sign(c)
	return u
}

// Option makes a client log in with u.
func (u *Credentials) Option() nats.Option {
	return nats.UserJWT(func() (string, error) { return u.JWT, nil }, func(nonce []byte) ([]byte, error) { return u.KeyPair.Sign(nonce) })
}

// File returns a credentials file in the format of nsc.
func (u *Credentials) File() string {
	u.t.Helper()
	seed, err := u.Seed()
	if err != nil {
		u.t.Fatal(err)
	}
	text, err := jwt.FormatUserConfig(u.JWT, seed)
	if err != nil {
		u.t.Fatal(err)
	}
	file := filepath.Join(u.t.TempDir(), "user.creds")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		u.t.Fatal(err)
	}
	return file
}

// StartOperator starts a server that has the accounts in memory.
func StartOperator(t *testing.T, op *Operator, accounts ...*Tenant) *Server {
	t.Helper()
	return Start(t, OperatorOptions(op, accounts...))
}

// OperatorOptions returns the options of a server that has the accounts in memory.
func OperatorOptions(op *Operator, accounts ...*Tenant) *server.Options {
	o := &server.Options{}
	o.Operator.JWTs, o.Operator.Resolver.Type, o.Operator.Preload = []string{op.JWT}, "memory", Preload(accounts...)
	return o
}

// ExpiresSoon returns an expiry time for a JWT. It is rounded down to whole seconds, and leaves at least two to log in.
func ExpiresSoon() int64 { return time.Now().Add(3 * time.Second).Unix() }
