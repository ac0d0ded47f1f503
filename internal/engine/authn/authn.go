package authn

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/core/perm"
)

// Request contains what a connection presents, the fields of CONNECT, and what the server knows about the connection.
type Request struct {
	Addr                  string // the client's host:port; "pipe" within the process
	User, Password, Token string
	Nkey, Sig             string
	JWT                   string // of a user; ignored outside operator mode, except by Config.Custom
	ProxySig              string
	// What the client says about itself. It never lets a client in, but a service may want to know it.
	ID                  uint64 // on this server
	Name, Lang, Version string
	Protocol            int
	// NamesAccount: CONNECT contains "account" or "new_account". A client must not choose its account; only its user's
	// configuration does.
	NamesAccount bool
	Nonce        []byte               // as sent in INFO; nil if there was none
	TLS          *tls.ConnectionState // nil without TLS
	ConnType     string               // STANDARD, IN_PROCESS, ... as in allowed_connection_types
	// Default: the connection has become the no_auth_user because it presented no credentials, and needs no password to
	// remain that user.
	Default bool
}

// Identity is the result of a login. It is immutable, and shared by the connections of one user.
type Identity struct {
	// User is the user as monitoring shows it (authorized_user): a user name, a public nkey, the name to which a
	// certificate was mapped, "[REDACTED]" for a token, or "" for a client that gave no name because none was needed.
	User        string
	Account     string // never "": the default account is "$G"
	Permissions *perm.Set
	// RawPermissions are the source of Permissions; they must not be changed.
	RawPermissions *perm.Permissions
	Nkey           string // the proven key, or ""
	IsNkey         bool   // User is the key of an nkey user; no_auth_user can be one, and nothing is proven then
	ProxyKey       string // the trusted proxy through which the connection came, or ""
	// Limits of the user itself: 0 = none, account.Nothing = not even one is allowed.
	MaxSubscriptions, MaxPayload int64
	Until                        time.Time // when the authorization has to be checked again; zero = never
	Signed                       *Signed   // nil without a JWT

	by     method
	proof  proof
	issuer string         // of Config.Callout, for byService
	shown  *Identity      // the JWT that the client has presented to the service of its account
	claims map[string]any // of the token, for byIssuer
	madeUp bool           // see builder.noAuth; its name differs in each Authenticator

	unnamed string // the Principal, if the service has returned no name
}

// IsDefault reports whether the connection has presented no credentials, and is the no_auth_user.
func (id *Identity) IsDefault() bool { return id.by == byDefault }

// Member identifies all connections of one user; "" for a client without a name.
func (id *Identity) Member() string {
	if id.Signed != nil {
		return id.Signed.User.Subject
	}
	return id.User
}

// DefaultAccount is the account of users without a configured one.
const DefaultAccount = "$G"

// method is how a connection has proved its identity.
type method uint8

const (
	byNothing method = iota // no authentication is configured
	byPassword
	byToken
	byNkey
	byCertificate
	byDefault // no_auth_user
	byProgram // Config.Custom
	byJWT
	byService // auth callout
	byIssuer  // OpenID Connect
)

// proof identifies the configured secret that the client knew.
type proof [32]byte

// user is one configured user, with what is required to log in as that user.
type user struct {
	id            *Identity
	secret        *secret
	key           nkeys.KeyPair // of an nkey user
	types         []string
	proxyRequired bool
	asked         bool // Config.Callout decides
}

type trustedProxy struct {
	public string
	key    nkeys.KeyPair
}

// Authenticator decides about connections according to one configuration.
type Authenticator struct {
	users   map[string]*user // by name
	keys    map[string]*user // by public nkey
	certs   *certIndex       // nil unless verify_and_map
	mapped  []string         // see UseCertificates
	single  *user            // user and password in the authorization block
	token   *user
	noAuth  *user // no_auth_user, or the implicit one
	proxies []trustedProxy
	custom  func(ctx context.Context, req *Request) (*User, error)

	accounts Accounts // nil outside operator mode
	seen     seen
	sentinel string

	noAuthName    string
	proxyRequired bool
	plaintext     bool
	bareNames     bool // some user has neither a password nor an nkey
	secretsOnly   bool // see RequireSecrets
	callout       *Callout
	service       Service
	issuers       bool // of OpenID Connect
	tokens        Tokens
	system        string // account
}

// Required reports whether anything is configured that restricts who may connect.
func (a *Authenticator) Required() bool {
	return len(a.users) > 0 || len(a.keys) > 0 || a.single != nil || a.token != nil || a.noAuth != nil || a.callout != nil || a.custom != nil || a.accounts != nil || a.issuers
}

// NeedsNonce reports whether INFO has to contain a nonce. If all users log in by JWT, clients do not even try to log in
// without one.
func (a *Authenticator) NeedsNonce() bool {
	return len(a.keys) > 0 || len(a.proxies) > 0 || a.callout != nil || a.custom != nil || a.accounts != nil
}

// NoAuthUser is the configured no_auth_user, or "". If there is one, the first INFO omits auth_required.
func (a *Authenticator) NoAuthUser() string { return a.noAuthName }

// HasDefault reports whether a client without credentials is accepted as some user: the configured no_auth_user, or the
// implicit one.
func (a *Authenticator) HasDefault() bool { return a.noAuth != nil }

// PlaintextPasswords reports whether the configuration contains a password or token in clear text, which is worth a
// warning at startup.
func (a *Authenticator) PlaintextPasswords() bool { return a.plaintext }

// AcceptsNames reports whether some user has no password, and can log in by its name alone.
func (a *Authenticator) AcceptsNames() bool { return a.bareNames }

// RequireSecrets makes a refuse the users that have no password. It is called before a is used.
func (a *Authenticator) RequireSecrets() { a.secretsOnly = true }

// Authenticate decides who req is. The error is a *Refusal. It may wait for a bcrypt check, and gives up with
// ErrTimeout when ctx ends: ctx should end with the authentication timeout, and with the connection.
func (a *Authenticator) Authenticate(ctx context.Context, req *Request) (*Identity, error) {
	return a.decide(ctx, req, a.byService)
}

// decide is Authenticate with ask instead of the service.
func (a *Authenticator) decide(ctx context.Context, req *Request, ask func(context.Context, *Request, string) (*Identity, error)) (*Identity, error) {
	if req.NamesAccount {
		return nil, refuse(ErrAuthorization, claimed(req), "a client may not name its account in CONNECT")
	}
	proxy, err := a.proxyOf(req)
	if err != nil {
		return nil, err
	}
	id, err := a.identify(ctx, req, proxy)
	if errors.Is(err, errAsk) {
		id, err = ask(ctx, req, proxy)
	}
	if err != nil {
		return nil, err
	}
	return id.through(proxy), nil
}

// through returns the identity of a connection that came through the proxy.
func (id *Identity) through(proxy string) *Identity {
	if proxy == id.ProxyKey {
		return id
	}
	c := *id
	c.ProxyKey = proxy
	return &c
}

// proxyOf returns the trusted proxy that signed for the connection. If there are no trusted proxies, a signature has no
// meaning and is ignored.
func (a *Authenticator) proxyOf(req *Request) (string, error) {
	if len(a.proxies) == 0 || req.ProxySig == "" {
		return "", nil
	}
	for _, p := range a.proxies {
		if signed(p.key, req.Nonce, req.ProxySig) {
			return p.public, nil
		}
	}
	return "", refuse(ErrProxyNotTrusted, claimed(req), "")
}

func (a *Authenticator) identify(ctx context.Context, req *Request, proxy string) (*Identity, error) {
	if text, from := a.tokenOf(req); from != nil {
		return a.byOIDC(ctx, req, proxy, text, from)
	}
	switch {
	case !a.Required():
		return a.open(req, proxy)
	case a.custom != nil:
		return a.ask(ctx, req, proxy)
	case a.accounts != nil:
		return a.byJWT(ctx, req, proxy)
	case len(a.keys) > 0 && req.Nkey != "":
		return a.byNkey(req, proxy)
	case a.mapsCertificates():
		u, subject := a.certs.find(req.TLS)
		if u == nil {
			reason := "no client certificate, which verify_and_map needs"
			if subject != "" {
				reason = quoted("no user for the certificate of", subject)
			}
			return nil, a.unknown(req, proxy, reason)
		}
		return a.admit(ctx, req, u, proxy, byCertificate)
	case len(a.users) > 0 || len(a.keys) > 0 || a.noAuth != nil:
		if u := a.users[req.User]; u != nil && req.User != "" {
			if req.Default && req.Password == "" && req.User == a.noAuthName {
				return a.admit(ctx, req, a.noAuth, proxy, byDefault)
			}
			if !u.asked && a.needsCertificate(u) {
				return nil, refuse(ErrAuthorization, u.who(), "the user has no password, and logs in with a certificate at another port")
			}
			return a.admit(ctx, req, u, proxy, byPassword)
		}
		if a.noAuth != nil && req.User == "" && req.Password == "" && req.Token == "" && (a.callout == nil || req.JWT == "") {
			return a.admit(ctx, req, a.noAuth, proxy, byDefault)
		}
		return nil, a.unknown(req, proxy, "no such user")
	case a.token != nil:
		return a.admit(ctx, req, a.token, proxy, byToken)
	case a.single != nil:
		return a.admit(ctx, req, a.single, proxy, byPassword)
	}
	return nil, a.unknown(req, proxy, "no token of a known issuer")
}

// mapsCertificates reports whether a certificate alone identifies a client. If only the system account is defined, it
// does not, since the made-up user has none.
func (a *Authenticator) mapsCertificates() bool {
	return a.certs != nil && (len(a.users) > 0 || a.noAuth != nil && a.noAuth.id.madeUp)
}

// unknown refuses a client that matches no configured user.
func (a *Authenticator) unknown(req *Request, proxy, reason string) error {
	if a.proxyRequired && proxy == "" {
		return refuse(ErrProxyRequired, claimed(req), "")
	}
	if a.callout != nil {
		return errAsk
	}
	return refuse(ErrAuthorization, claimed(req), reason)
}

// open accepts any client, under the name that it gives.
func (a *Authenticator) open(req *Request, proxy string) (*Identity, error) {
	if a.proxyRequired && proxy == "" {
		return nil, refuse(ErrProxyRequired, claimed(req), "")
	}
	name := req.Nkey
	if name == "" {
		name = req.User
	}
	if name == "" && req.Token != "" {
		name = redacted
	}
	if name == "" {
		return anyone, nil
	}
	return &Identity{User: name, Account: DefaultAccount, by: byNothing}, nil
}

var anyone = &Identity{Account: DefaultAccount, by: byNothing}

func (a *Authenticator) byNkey(req *Request, proxy string) (*Identity, error) {
	u := a.keys[req.Nkey]
	if u == nil {
		return nil, a.unknown(req, proxy, "no such nkey")
	}
	if err := u.mayConnect(req, proxy); err != nil {
		return nil, err
	}
	if !signed(u.key, req.Nonce, req.Sig) {
		return nil, refuse(ErrAuthorization, claimed(req), "the signature is not that of the nonce by this key")
	}
	return u.as(byNkey, proof{}), nil
}

// mayConnect checks everything that does not depend on a secret. Like nats-server, it checks the proxy before the
// password.
func (u *user) mayConnect(req *Request, proxy string) error {
	if u.asked {
		return errAsk
	}
	if len(u.types) > 0 && !slices.Contains(u.types, req.ConnType) {
		return refuse(ErrAuthorization, u.who(), quoted("the user may not connect as", req.ConnType))
	}
	if u.proxyRequired && proxy == "" {
		return refuse(ErrProxyRequired, u.who(), "")
	}
	if end := u.id.Until; !end.IsZero() && !time.Now().Before(end) {
		return refuse(ErrExpired, u.who(), "the user's time is over")
	}
	return nil
}

func (u *user) who() string {
	switch {
	case u.id.Nkey != "":
		return quoted("Nkey", u.id.Nkey)
	case u.id.by == byToken:
		return quoted("Token", redacted)
	}
	return quoted("User", u.id.User)
}

// admit accepts req as u if it knows u's secret.
func (a *Authenticator) admit(ctx context.Context, req *Request, u *user, proxy string, by method) (*Identity, error) {
	if err := u.mayConnect(req, proxy); err != nil {
		return nil, err
	}
	text, known := req.Password, true
	switch by {
	case byDefault:
		return u.as(by, proof{}), nil
	case byToken:
		text = req.Token
	case byPassword:
		known = req.User == u.id.User
	}
	ok, err := u.secret.check(ctx, text)
	switch {
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled):
		return nil, refuse(ErrTimeout, u.who(), "too many passwords to check at once; clients that come back later are let in")
	case err != nil:
		return nil, refuse(ErrAuthorization, u.who(), err.Error())
	case a.callout != nil && (!known || !ok && by == byToken): // the configuration does not contain this user
		return nil, errAsk
	case !ok || !known:
		return nil, refuse(ErrAuthorization, claimed(req), "wrong user, password or token")
	case a.secretsOnly && !u.secret.set:
		return nil, refuse(ErrAuthorization, u.who(), "the user has no password, and a name alone is not enough at this port")
	}
	return u.as(by, u.secret.print), nil
}

// as returns the user's identity, proven by p. All connections of a user share the same value: the builder has set the
// method that leads to it.
func (u *user) as(by method, p proof) *Identity {
	if u.id.by == by && u.id.proof == p {
		return u.id
	}
	c := *u.id
	c.by, c.proof = by, p
	return &c
}
