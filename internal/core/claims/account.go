package claims

import (
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/core/perm"
)

// Account is an account as its JWT describes it.
type Account struct {
	*jwt.AccountClaims
	Text string // the JWT
	// Permissions apply to users without their own; nil if there are none.
	Permissions *perm.Permissions
	set         *perm.Set
	trust       *Trust // which accepted it
	strict      bool   // only signing keys may sign users
	refuseV1    bool   // see Trust.RefuseV1
}

// Provisional reports whether the account has no JWT yet; see Trust.Provisional.
func (a *Account) Provisional() bool { return a.Text == "" }

// Expired reports whether the account has expired.
func (a *Account) Expired(now time.Time) bool { return expired(&a.ClaimsData, now) }

// InForce reports whether the account's validity period lets users log in at now.
func (a *Account) InForce(now time.Time) bool { return inForce(&a.ClaimsData, now) }

// signs reports whether key may sign users of the account, and within which scope.
func (a *Account) signs(key string) (scope *jwt.UserScope, ok bool) {
	if s, listed := a.SigningKeys[key]; listed {
		scope, _ = s.(*jwt.UserScope)
		return scope, s == nil || scope != nil
	}
	return nil, key == a.Subject && !a.strict
}

// Signs reports whether key is the account's key or one of its signing keys.
func (a *Account) Signs(key string) bool {
	_, ok := a.signs(key)
	return ok
}

// revoked reports whether a JWT issued to key at issued has since been revoked.
func revoked(list jwt.RevocationList, key string, issued int64) bool {
	return list.IsRevoked(key, time.Unix(issued, 0))
}

// Activates reports whether the token of im, an import of the account importer, allows it to use the export x of a.
func (a *Account) Activates(importer string, im *jwt.Import, x *jwt.Export, now time.Time) bool {
	if im.Token == "" || a.refuseV1 && IsV1(im.Token) {
		return false
	}
	act, err := jwt.DecodeActivationClaims(im.Token)
	if err != nil || invalid(act) != nil || !inForce(&act.ClaimsData, now) {
		return false
	}
	signer := act.Issuer == a.Subject && (act.IssuerAccount == "" || act.IssuerAccount == a.Subject)
	if !signer && act.IssuerAccount == a.Subject {
		_, signer = a.SigningKeys[act.Issuer]
	}
	there := im.Subject
	if im.IsService() && im.GetTo() != "" {
		there = jwt.Subject(im.GetTo())
	}
	return signer && act.Subject == importer && act.ImportType == im.Type && there.IsContainedIn(act.ImportSubject) &&
		!revoked(x.Revocations, act.Subject, act.IssuedAt)
}

// ActivationEnds is when the token of im expires; the zero time if it never does.
func ActivationEnds(im *jwt.Import) time.Time {
	if im.Token == "" {
		return time.Time{}
	}
	act, err := jwt.DecodeActivationClaims(im.Token)
	if err != nil || act.Expires == 0 {
		return time.Time{}
	}
	return time.Unix(act.Expires, 0)
}
