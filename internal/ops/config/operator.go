package config

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/claims"
)

// Operator is operator mode: accounts and users come as JWTs, which operators sign, instead of from
// the configuration. Its zero value is no such mode.
type Operator struct {
	JWTs     []string // of the operators
	Keys     []string // public operator nkeys that are trusted without a JWT
	Resolver Resolver
	Preload  map[string]string // account JWTs by public account nkey
	// Pinned are the only accounts whose users may connect here, beside the system account; none = all.
	Pinned   []string
	Sentinel string // user JWT of clients that show none; a bearer token
}

// On reports whether the server is in operator mode.
func (o *Operator) On() bool { return len(o.JWTs) > 0 || len(o.Keys) > 0 }

// identities returns the sorted public keys of the operators that have a JWT.
func (o *Operator) identities() (keys []string) {
	for _, text := range o.JWTs {
		if op, err := claims.ReadOperator(text); err == nil { // Validate refuses the others
			keys = append(keys, op.Subject)
		}
	}
	slices.Sort(keys)
	return keys
}

// AllowsV1JWTs reports whether JWTs of version 1, whose signature does not cover the header, are accepted.
func (o *Options) AllowsV1JWTs() bool {
	return len(o.AllowedAlgorithms) == 0 || slices.ContainsFunc(o.AllowedAlgorithms, func(a string) bool { return strings.EqualFold(a, jwt.AlgorithmNkeyOld) })
}

// Trust returns whose signatures are valid for accounts.
func (o *Options) Trust() (*claims.Trust, error) {
	t, err := claims.NewTrust(o.Operator.JWTs, o.Operator.Keys)
	if err != nil || o.AllowsV1JWTs() {
		return t, err
	}
	if slices.ContainsFunc(o.Operator.JWTs, claims.IsV1) {
		return nil, claims.ErrV1
	}
	t.RefuseV1 = true
	return t, nil
}

func isPostQuantum(algorithm string) bool {
	return slices.Contains([]string{"ML-DSA-44", "ML-DSA-65", "ML-DSA-87"}, algorithm)
}

// algorithms refuses a list without Ed25519, because ignoring it would let in the keys that it is meant to keep out.
func (v *validation) algorithms() {
	classical := slices.DeleteFunc(slices.Clone(v.o.AllowedAlgorithms), isPostQuantum)
	if len(classical) == 0 && len(v.o.AllowedAlgorithms) > 0 {
		v.fail("allowed_algorithms", "allowed_algorithms has only ML-DSA, which is not supported; expected ed25519 or ed25519-nkey, too")
	}
	for _, a := range classical {
		if !strings.EqualFold(a, jwt.AlgorithmNkeyOld) && !strings.EqualFold(a, jwt.AlgorithmNkey) {
			v.fail("allowed_algorithms", "unsupported algorithm %q in allowed_algorithms; expected ed25519 or ed25519-nkey", a)
		}
	}
}

// Resolver is where account JWTs come from.
type Resolver struct {
	Type ResolverType
	URL  string           // of ResolverURL, to which the account's nkey is appended
	TLS  *tlsconf.Options // of ResolverURL
	Dir  string           // of ResolverFull and ResolverCache

	Limit       int64         // most accounts in Dir
	TTL         time.Duration // of ResolverCache: how long a JWT is kept that nobody uses
	Interval    time.Duration // of ResolverFull: how often servers compare what they have
	Timeout     time.Duration // for the answer of another server, or of URL
	AllowDelete bool          // operators may delete accounts
	HardDelete  bool          // of deleted accounts no file is left
}

// ResolverType is a kind of resolver.
type ResolverType string

// The types of resolvers.
const (
	ResolverNone   ResolverType = ""
	ResolverMemory ResolverType = "memory"
	ResolverURL    ResolverType = "url"
	ResolverFull   ResolverType = "full"
	ResolverCache  ResolverType = "cache"
)

// DefaultResolverTimeout is how long an account's JWT is waited for. A client may take two seconds to log in.
const DefaultResolverTimeout = 1900 * time.Millisecond

func (o Operator) clone() Operator {
	o.JWTs, o.Keys, o.Pinned = slices.Clone(o.JWTs), slices.Clone(o.Keys), slices.Clone(o.Pinned)
	o.Preload = maps.Clone(o.Preload)
	if o.Resolver.TLS != nil {
		t := cloneTLS(*o.Resolver.TLS)
		o.Resolver.TLS = &t
	}
	return o
}

// setOperatorDefaults takes from the operators' JWTs what the configuration leaves out: the system account, and the web
// server that has the accounts.
func (o *Options) setOperatorDefaults() {
	if !o.Operator.On() {
		return
	}
	if r := &o.Operator.Resolver; r.Type == ResolverNone && len(o.Operator.JWTs) == 1 {
		if op, err := claims.ReadOperator(o.Operator.JWTs[0]); err == nil && strings.HasPrefix(strings.ToLower(op.AccountServerURL), "http") {
			r.Type, r.URL = ResolverURL, strings.TrimSuffix(op.AccountServerURL, "/")+"/accounts/"
		}
	}
	if o.Operator.Resolver.Type != ResolverNone {
		fill(&o.Operator.Resolver.Timeout, DefaultResolverTimeout)
	}
	if o.SystemAccount != "" || o.NoSystemAccount {
		return
	}
	for _, text := range o.Operator.JWTs {
		if op, err := claims.ReadOperator(text); err == nil && op.SystemAccount != "" {
			o.SystemAccount = op.SystemAccount
			return
		}
	}
}

// operator checks what operator mode needs, and what contradicts it.
func (v *validation) operator() {
	o, op := v.o, &v.o.Operator
	if !op.On() {
		if op.Sentinel != "" {
			v.fail("default_sentinel", "default_sentinel is a user JWT, and there is no operator; expected operator, too")
		}
		return
	}
	trust, err := o.Trust()
	if err != nil {
		v.fail("operator", "operator: %v", err)
		return
	}
	if len(o.Auth.OIDC) > 0 {
		v.fail("authorization", "authorization.oidc is given, and there is an operator, whose users are JWTs that accounts sign; expected one of them")
	}
	if len(op.JWTs) > 0 {
		switch {
		case op.Resolver.Type == ResolverNone:
			v.fail("operator", "operator needs to know where account JWTs are; expected resolver, too")
		case len(op.Keys) > 0:
			v.fail("trusted_keys", "both operator and trusted_keys are given; expected one of them")
		case len(o.Accounts) > 0:
			v.fail("accounts", "accounts are given, and there is an operator, whose accounts are JWTs; expected one of them")
		case len(o.Auth.Users) > 0 || o.Auth.Username != "" || o.Auth.Token != "":
			v.fail("authorization", "users or a token are given, and there is an operator, whose users are JWTs; expected one of them")
		}
	}
	for _, c := range trust.Operators {
		if c.SystemAccount != "" && o.SystemAccount != "" && c.SystemAccount != o.SystemAccount {
			v.fail("system_account", "system_account is %s, and the JWT of operator %q names %s; expected the same", o.SystemAccount, c.Name, c.SystemAccount)
		}
	}
	v.sentinel()
}

// sentinel must be a bearer token: a client without a JWT has no key to sign with, either.
func (v *validation) sentinel() {
	text := v.o.Operator.Sentinel
	if text == "" {
		return
	}
	if u, err := claims.ReadUser(text); err != nil {
		v.fail("default_sentinel", "default_sentinel: %v", err)
	} else if !u.BearerToken {
		v.fail("default_sentinel", "default_sentinel is not a bearer token, and no client could log in with it; expected a user JWT with bearer_token")
	}
}

// resolverOf reads the string form of resolver.
func resolverOf(text string) (Resolver, bool) {
	text = strings.TrimSpace(text)
	switch word := strings.ToUpper(text); {
	case word == "MEM" || word == "MEMORY":
		return Resolver{Type: ResolverMemory}, true
	case strings.HasPrefix(word, "URL(") && strings.HasSuffix(word, ")"):
		return Resolver{Type: ResolverURL, URL: strings.Trim(strings.TrimSpace(text[len("URL("):len(text)-1]), `"'`)}, true
	}
	return Resolver{}, false
}
