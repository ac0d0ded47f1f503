package claims

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/core/perm"
)

// User is a user's JWT with a valid signature. Account.Admit decides whether the signer may speak for an account.
type User struct {
	*jwt.UserClaims
	Account  string // public key of the user's account
	answered bool   // the JWT comes from an auth callout service
	text     string // the JWT
}

// userMax bounds the JWT of a user; a CONNECT line is shorter.
const userMax = 1 << 20

// ReadUser reads the JWT of a user.
func ReadUser(text string) (*User, error) {
	if len(text) > userMax {
		return nil, errors.New("the user's JWT is too long")
	}
	c, err := jwt.DecodeUserClaims(text)
	if err != nil {
		return nil, fmt.Errorf("the user's JWT is not valid: %w", err)
	}
	if err := invalid(c); err != nil {
		return nil, fmt.Errorf("the user's JWT is invalid: %w", err)
	}
	u := &User{UserClaims: c, Account: c.Issuer, text: text}
	if c.IssuerAccount != "" {
		u.Account = c.IssuerAccount
	}
	return u, nil
}

// ReadAnswer reads the JWT of a user in the answer of an auth callout service.
func ReadAnswer(text string) (*User, error) {
	u, err := ReadUser(text)
	if err != nil {
		return nil, err
	}
	u.answered = true
	return u, nil
}

// rules returns the user's own permissions and limits. A JWT omits a limit of 0, but a service that writes its answers
// by hand omits the limits that it does not need. So in an answer, a missing limit only means 0 if the other two are
// present, as they are when a JWT library has written it.
func (u *User) rules() jwt.UserPermissionLimits {
	r := u.UserPermissionLimits
	if u.answered && (r.Data == 0 || r.Subs == 0 && r.Payload == 0) {
		r.Subs, r.Payload = cmp.Or(r.Subs, jwt.NoLimit), cmp.Or(r.Payload, jwt.NoLimit)
	}
	return r
}

// Login describes a connection, apart from its JWT.
type Login struct {
	Now  time.Time
	Host string // its address without the port; "" if it has none
	Type string // STANDARD, WEBSOCKET, ...
}

// Grant is what a user may do.
type Grant struct {
	// Permissions are nil if nothing is restricted. Set is compiled from them.
	Permissions *perm.Permissions
	Set         *perm.Set
	// Bearer: the JWT alone is enough, without a signature over the nonce.
	Bearer, ProxyRequired bool
	// Limits; jwt.NoLimit means none.
	MaxSubscriptions, MaxPayload int64
	Until                        time.Time // when the connection ends; zero = it does not
}

// The reasons of Admit that are also sent to connected clients.
var (
	ErrRevoked        = errors.New("the user's JWT has been revoked")
	ErrExpired        = errors.New("the user's JWT has expired")
	ErrAccountExpired = errors.New("the account's JWT has expired")
	ErrHours          = errors.New("the user may not be connected at this time of the day")
)

// Admit decides whether u may log in to the account, and what it may do there.
func (a *Account) Admit(u *User, at *Login) (*Grant, error) {
	scope, ok := a.signs(u.Issuer)
	switch {
	case u.Account != a.Subject:
		return nil, errors.New("the user's JWT is for another account")
	case !ok:
		return nil, errors.New("the user's JWT is signed by a key that the account does not have")
	case a.refuseV1 && IsV1(u.text):
		return nil, ErrV1
	case a.Expired(at.Now):
		return nil, ErrAccountExpired
	case !a.InForce(at.Now):
		return nil, errors.New("the account's JWT is not valid yet")
	case expired(&u.ClaimsData, at.Now):
		return nil, ErrExpired
	case !inForce(&u.ClaimsData, at.Now):
		return nil, errors.New("the user's JWT is not valid yet")
	case revoked(a.Revocations, u.Subject, u.IssuedAt):
		return nil, ErrRevoked
	}
	rules := u.rules()
	if scope != nil {
		if err := scope.ValidateScopedSigner(u.UserClaims); err != nil {
			return nil, fmt.Errorf("the user's JWT is signed by a scoped key: %w", err)
		}
		var err error
		if rules, err = a.fill(scope.Template, u); err != nil {
			return nil, fmt.Errorf("the role of the user's signing key does not fit the user: %w", err)
		}
	}
	return a.grant(u, &rules, at)
}

// Alone is what u may do in an account that has no JWT.
func (u *User) Alone(at *Login) (*Grant, error) {
	switch {
	case expired(&u.ClaimsData, at.Now):
		return nil, ErrExpired
	case !inForce(&u.ClaimsData, at.Now):
		return nil, errors.New("the user's JWT is not valid yet")
	}
	rules := u.rules()
	return (&Account{AccountClaims: new(jwt.AccountClaims)}).grant(u, &rules, at)
}

// grant applies rules, which come from the user or from its role.
func (a *Account) grant(u *User, rules *jwt.UserPermissionLimits, at *Login) (*Grant, error) {
	until, open := hours(rules.Times, rules.Locale, at.Now)
	switch {
	case rules.BearerToken && a.Limits.DisallowBearer:
		return nil, errors.New("the account does not allow bearer tokens")
	case len(rules.AllowedConnectionTypes) > 0 && !slices.ContainsFunc(rules.AllowedConnectionTypes, func(t string) bool { return strings.EqualFold(t, at.Type) }):
		return nil, fmt.Errorf("the user may not connect as %s", at.Type)
	case !within(rules.Src, at.Host):
		return nil, fmt.Errorf("the user may not connect from %q", at.Host)
	case !open:
		return nil, ErrHours
	}
	for _, expires := range []int64{u.Expires, a.Expires} {
		if end := time.Unix(expires, 0); expires > 0 && (until.IsZero() || end.Before(until)) {
			until = end
		}
	}
	g := &Grant{
		Permissions: permissions(&rules.Permissions), Bearer: rules.BearerToken, ProxyRequired: rules.ProxyRequired,
		MaxSubscriptions: rules.Subs, MaxPayload: rules.Payload, Until: until,
	}
	if g.Permissions == nil {
		g.Permissions, g.Set = a.Permissions, a.set
		return g, nil
	}
	var err error
	if g.Set, err = perm.Compile(g.Permissions); err != nil {
		return nil, fmt.Errorf("the user's permissions cannot be used: %w", err)
	}
	return g, nil
}

// within reports whether host is in one of the networks, if there are any.
func within(networks []string, host string) bool {
	if len(networks) == 0 {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && slices.ContainsFunc(networks, func(n string) bool {
		p, err := netip.ParsePrefix(n)
		return err == nil && p.Contains(ip.Unmap().WithZone(""))
	})
}

// hours reports whether now is in one of the daily ranges, and when the latest of them ends. Without ranges there is no
// end.
func hours(ranges []jwt.TimeRange, zone string, now time.Time) (until time.Time, open bool) {
	if len(ranges) == 0 {
		return time.Time{}, true
	}
	if zone != "" {
		loc, err := time.LoadLocation(zone)
		if err != nil {
			return time.Time{}, false
		}
		now = now.In(loc)
	}
	for _, r := range ranges {
		for day := -1; day <= 0; day++ { // a range that began yesterday may last past midnight
			start, ok1 := onDay(now, day, r.Start)
			end, ok2 := onDay(now, day, r.End)
			if !ok1 || !ok2 {
				return time.Time{}, false
			}
			if end.Before(start) {
				end, _ = onDay(now, day+1, r.End)
			}
			if !now.Before(start) && now.Before(end) && end.After(until) {
				until, open = end, true
			}
		}
	}
	return until, open
}

// onDay is a time of day, the given number of days after now.
func onDay(now time.Time, after int, clock string) (time.Time, bool) {
	t, err := time.Parse("15:04:05", clock)
	y, m, d := now.Date()
	return time.Date(y, m, d+after, t.Hour(), t.Minute(), t.Second(), 0, now.Location()), err == nil
}

// permissions are those of a JWT, nil if it has none.
func permissions(p *jwt.Permissions) *perm.Permissions {
	out := new(perm.Permissions)
	if !p.Pub.Empty() {
		out.Publish = subjects(&p.Pub)
	}
	if !p.Sub.Empty() {
		out.Subscribe = subjects(&p.Sub)
	}
	if r := p.Resp; r != nil {
		out.Responses = &perm.Responses{MaxMsgs: r.MaxMsgs, Expires: r.Expires}
		if r.MaxMsgs == 0 {
			out.Responses.MaxMsgs = responsesMax
		}
		if r.Expires == 0 {
			out.Responses.Expires = responsesExpire
		}
	}
	if *out == (perm.Permissions{}) {
		return nil
	}
	return out
}

// subjects of p. In a JWT, an empty list means no list.
func subjects(p *jwt.Permission) *perm.Subjects {
	s := new(perm.Subjects)
	if len(p.Allow) > 0 {
		s.Allow = p.Allow
	}
	if len(p.Deny) > 0 {
		s.Deny = p.Deny
	}
	return s
}

// Defaults of a permission to reply, as in a configuration file.
const (
	responsesMax    = 1
	responsesExpire = 2 * time.Minute
)
