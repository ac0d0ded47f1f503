package claims

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"dunlin/internal/core/perm"
)

// Trust says whose signatures are valid for accounts.
type Trust struct {
	// Operators are those with a known JWT, in the order of the configuration.
	Operators []*jwt.OperatorClaims
	// RefuseV1 refuses the JWTs of accounts, users and activations if they have version 1.
	RefuseV1 bool
	// issuers are the keys that may sign accounts. The value tells whether the operator requires accounts to sign with
	// signing keys only.
	issuers map[string]bool
}

// NewTrust reads the JWTs of operators, and adds public keys that are trusted without one.
func NewTrust(operators, keys []string) (*Trust, error) {
	t := &Trust{issuers: make(map[string]bool)}
	for _, text := range operators {
		op, err := ReadOperator(text)
		if err != nil {
			return nil, err
		}
		t.Operators = append(t.Operators, op)
		if !op.StrictSigningKeyUsage {
			t.issuers[op.Subject] = false
		}
		for _, key := range op.SigningKeys {
			t.issuers[key] = op.StrictSigningKeyUsage
		}
	}
	for _, key := range keys {
		if !nkeys.IsValidPublicOperatorKey(key) {
			return nil, fmt.Errorf("%q is not a public operator nkey (O...)", key)
		}
		t.issuers[key] = false
	}
	return t, nil
}

// ReadOperator reads the JWT of an operator, which has to be signed by an operator.
func ReadOperator(text string) (*jwt.OperatorClaims, error) {
	op, err := jwt.DecodeOperatorClaims(text)
	if err != nil {
		return nil, fmt.Errorf("the JWT is not a valid operator's: %w", err)
	}
	if !nkeys.IsValidPublicOperatorKey(op.Subject) {
		return nil, errors.New("the JWT is not an operator's: its subject is not an operator nkey (O...)")
	}
	if err := invalid(op); err != nil {
		return nil, fmt.Errorf("the JWT of operator %q is invalid: %w", op.Name, err)
	}
	return op, nil
}

// Trusts reports whether key may sign accounts.
func (t *Trust) Trusts(key string) bool {
	_, ok := t.issuers[key]
	return ok
}

// Account reads the JWT of an account, even if it has expired; see Account.Expired.
func (t *Trust) Account(text string) (*Account, error) {
	c, err := jwt.DecodeAccountClaims(text)
	if err != nil {
		return nil, fmt.Errorf("the JWT is not a valid account's: %w", err)
	}
	if !nkeys.IsValidPublicAccountKey(c.Subject) {
		return nil, errors.New("the JWT is not an account's: its subject is not an account nkey (A...)")
	}
	strict, ok := t.issuers[c.Issuer]
	if !ok {
		return nil, fmt.Errorf("%w: account %s (%q) is signed by %s", ErrUntrusted, c.Subject, c.Name, c.Issuer)
	}
	if t.RefuseV1 && IsV1(text) {
		return nil, fmt.Errorf("account %s (%q): %w", c.Subject, c.Name, ErrV1)
	}
	if err := invalid(c); err != nil {
		return nil, fmt.Errorf("the JWT of account %s (%q) is invalid: %w", c.Subject, c.Name, err)
	}
	a := &Account{AccountClaims: c, Text: text, trust: t, strict: strict, refuseV1: t.RefuseV1, Permissions: permissions(&c.DefaultPermissions)}
	if a.set, err = perm.Compile(a.Permissions); err != nil {
		return nil, fmt.Errorf("the default permissions of account %s (%q) cannot be used: %w", c.Subject, c.Name, err)
	}
	return a, nil
}

// Provisional returns an account whose JWT is not known yet. It has no limits and no signing keys, so only users that
// its own key has signed can log in, and none if an operator requires signing keys.
func (t *Trust) Provisional(id string) *Account {
	return &Account{AccountClaims: jwt.NewAccountClaims(id), trust: t, refuseV1: t.RefuseV1, strict: slices.Contains(slices.Collect(maps.Values(t.issuers)), true)}
}

// Recheck returns a, which may have been accepted under an earlier configuration, as it is to be used under this one.
func (t *Trust) Recheck(a *Account) (*Account, error) {
	if a.trust == t {
		return a, nil
	}
	if a.Provisional() {
		return t.Provisional(a.Subject), nil
	}
	return t.Account(a.Text)
}

// ErrUntrusted is the reason for refusing an account that no trusted operator has signed.
var ErrUntrusted = errors.New("the account's JWT is not signed by a trusted operator")

// invalid returns the first problem of c that does not depend on time.
func invalid(c jwt.Claims) error {
	r := jwt.CreateValidationResults()
	c.Validate(r)
	at := slices.IndexFunc(r.Issues, func(i *jwt.ValidationIssue) bool { return i.Blocking && !i.TimeCheck })
	if at < 0 {
		return nil
	}
	return errors.New(r.Issues[at].Description)
}

// inForce reports whether c is valid at now.
func inForce(c *jwt.ClaimsData, now time.Time) bool {
	return !expired(c, now) && c.NotBefore <= now.Unix()
}

func expired(c *jwt.ClaimsData, now time.Time) bool { return c.Expires > 0 && c.Expires <= now.Unix() }
