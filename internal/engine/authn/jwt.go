package authn

import (
	"context"
	"errors"
	"net"
	"reflect"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"dunlin/internal/core/account"
	"dunlin/internal/core/claims"
	"dunlin/internal/proto/sysapi"
)

// Accounts are the accounts that operators have signed.
type Accounts interface {
	// Find returns the account with that public key. It may have to fetch it, until ctx ends. The error wraps ErrLater
	// if another attempt may succeed.
	Find(ctx context.Context, id string) (*claims.Account, error)
	// Current is the account as it is currently in force, nil if it is not.
	Current(id string) *claims.Account
	// Open returns the reason why users of the account may not use this server, nil if they may.
	Open(id string) error
}

// Signed is what the identity of a connection contains in addition if it logged in with a JWT.
type Signed struct {
	User    *claims.User
	Text    string // the user's JWT
	Account *claims.Account
	Grant   *claims.Grant
}

// DescribeClaims adds what the user's JWT says to the description of a client. The JWT itself is left out if it is
// enough to log in, or if the client has not presented it.
func (id *Identity) DescribeClaims(info *sysapi.ClientInfo) {
	if id.Signed == nil {
		if id.Nkey != "" {
			info.IssuerKey = id.Account // the account stands for the keys in its configuration
		}
		return
	}
	u := id.Signed.User
	info.IssuerKey, info.NameTag, info.Tags = u.Issuer, u.Name, u.Tags
	if id.by == byJWT && !id.Signed.Grant.Bearer {
		info.JWT = id.Signed.Text
	}
}

// UseJWTs makes a accept only clients that present the JWT of a user in accounts. Clients without one are treated as if
// they had presented sentinel, if that is set. It is called before a is used.
func (a *Authenticator) UseJWTs(accounts Accounts, sentinel string) {
	a.accounts, a.sentinel = accounts, sentinel
}

// login converts req for the rules of JWTs.
func (req *Request) login() *claims.Login {
	host, _, err := net.SplitHostPort(req.Addr)
	if err != nil {
		host = ""
	}
	return &claims.Login{Now: time.Now(), Host: host, Type: req.ConnType}
}

func (a *Authenticator) byJWT(ctx context.Context, req *Request, proxy string) (*Identity, error) {
	text := req.JWT
	u, err := a.seen.read(text)
	if err != nil && a.sentinel != "" {
		text = a.sentinel
		u, err = a.seen.read(text)
	}
	switch {
	case err != nil && req.JWT == "":
		return nil, refuse(ErrAuthorization, claimed(req), "a user's JWT is required")
	case err != nil:
		return nil, refuse(ErrAuthorization, claimed(req), err.Error())
	}
	acc, err := a.accounts.Find(ctx, u.Account)
	if err != nil {
		return nil, refuse(kindOf(err), quoted("JWT", u.Subject), err.Error())
	}
	id, err := admit(u, text, acc, req, proxy)
	if err != nil {
		return nil, err
	}
	if !id.Signed.Grant.Bearer {
		key, err := nkeys.FromPublicKey(u.Subject)
		if err != nil || !signed(key, req.Nonce, req.Sig) {
			return nil, refuse(ErrAuthorization, quoted("JWT", u.Subject), "the signature is not that of the nonce by the user's key")
		}
	}
	a.seen.keep(text, u)
	if service := &acc.Authorization; service.IsEnabled() {
		if service.AuthUsers.Contains(u.Subject) {
			return restrict(id, guarded)
		}
		return a.bySignedService(ctx, id, req, proxy)
	}
	return id, nil
}

// admit returns the identity of u. The caller has to check its signature over the nonce.
func admit(u *claims.User, text string, acc *claims.Account, req *Request, proxy string) (*Identity, error) {
	g, err := acc.Admit(u, req.login())
	switch {
	case errors.Is(err, claims.ErrRevoked):
		return nil, refuse(ErrRevoked, quoted("JWT", u.Subject), err.Error())
	case errors.Is(err, claims.ErrExpired) || errors.Is(err, claims.ErrHours):
		return nil, refuse(ErrExpired, quoted("JWT", u.Subject), err.Error())
	case errors.Is(err, claims.ErrAccountExpired):
		return nil, refuse(ErrAccountExpired, quoted("JWT", u.Subject), err.Error())
	case err != nil:
		return nil, refuse(ErrAuthorization, quoted("JWT", u.Subject), err.Error())
	case g.ProxyRequired && proxy == "":
		return nil, refuse(ErrProxyRequired, quoted("JWT", u.Subject), "")
	}
	return &Identity{
		User: u.Subject, Account: acc.Subject, Permissions: g.Set, RawPermissions: g.Permissions, Nkey: u.Subject, ProxyKey: proxy,
		MaxSubscriptions: limit(g.MaxSubscriptions), MaxPayload: limit(g.MaxPayload), Until: g.Until,
		Signed: &Signed{u, text, acc, g}, by: byJWT,
	}, nil
}

// limit converts a limit of a JWT, where 0 allows nothing, into the form that accounts use.
func limit(n int64) int64 {
	switch {
	case n == 0:
		return account.Nothing
	case n <= jwt.NoLimit:
		return 0
	}
	return n
}

// inForce is the account of old in its current form.
func (a *Authenticator) inForce(old *Identity) (*claims.Account, error) {
	who := quoted("JWT", old.Signed.User.Subject)
	if err := a.accounts.Open(old.Account); err != nil {
		return nil, refuse(ErrAuthorization, who, err.Error())
	}
	acc := a.accounts.Current(old.Account)
	if acc == nil {
		return nil, refuse(ErrAccountExpired, who, "the account has been deleted")
	}
	return acc, nil
}

// renewSigned checks a connection again that was accepted because of its JWT alone.
func (a *Authenticator) renewSigned(old *Identity, req *Request) (*Identity, error) {
	acc, err := a.inForce(old)
	if err != nil {
		return nil, err
	}
	if service := &acc.Authorization; service.IsEnabled() && !service.AuthUsers.Contains(old.Signed.User.Subject) {
		return a.askLater(context.Background(), req, old.ProxyKey)
	}
	return a.renewJWT(old, acc, req, guarded)
}

// renewJWT checks the JWT of old again according to acc, the current form of its account. limit applies if that account
// has an auth callout service.
func (a *Authenticator) renewJWT(old *Identity, acc *claims.Account, req *Request, limit restriction) (*Identity, error) {
	now, err := admit(old.Signed.User, old.Signed.Text, acc, req, old.ProxyKey)
	if err == nil && acc.Authorization.IsEnabled() {
		now, err = restrict(now, limit)
	}
	if err == nil && reflect.DeepEqual(now.Signed.Grant, old.Signed.Grant) && reflect.DeepEqual(now.RawPermissions, old.RawPermissions) {
		return old, nil
	}
	return now, err
}

// Outdated reports whether an account that determines id has changed since id was created.
func (a *Authenticator) Outdated(id *Identity) bool {
	if id.Signed == nil || a.accounts == nil {
		return false
	}
	return a.accounts.Current(id.Account) != id.Signed.Account || id.shown != nil && a.Outdated(id.shown)
}

// DependsOn reports whether one of accounts determines id: its own, or that of the service which has accepted it.
func (id *Identity) DependsOn(accounts map[string]bool) bool {
	return accounts[id.Account] || id.shown != nil && accounts[id.shown.Account]
}
