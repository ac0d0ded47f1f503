package authn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dunlin/internal/core/claims"
)

// Callout makes a service decide who clients are.
type Callout struct {
	Issuer  string // public account nkey that signs the answers
	Account string // of the service; "" = $G
	XKey    string // public curve nkey to which requests are encrypted; "" = they are not
	// Users log in without the service: those of the service itself.
	Users []string
	// Accounts are the accounts that the service decides about, and to which it may assign users; none = all.
	Accounts []string
	// Fallback: the service only decides about users that the configuration does not contain.
	Fallback bool
}

// CalloutSubject is the subject of requests to the service. Only servers may publish to it.
const CalloutSubject = "$SYS.REQ.USER.AUTH"

// CalloutInbox begins the reply subjects of requests to the service.
const CalloutInbox = "$SYS._INBOX."

// Question is a request to a service.
type Question struct {
	*Request
	Account string // of the service
	Subject string // of the request: the nkey of the account for which the service answers
	XKey    string
	// Trusts reports whether key may sign an answer that is not encrypted. account is the account that it claims to
	// sign for, or "".
	Trusts func(key, account string) bool
}

// Service sends requests to services.
type Service interface {
	// Ask returns the user that the service has signed for this request. The error is for the log, and wraps ErrLater if the
	// service does not answer.
	Ask(ctx context.Context, q *Question) (user *claims.User, text string, err error)
	// Exists reports whether there is an account of that name.
	Exists(account string) bool
}

// UseService sets how services are asked about clients. It is called before a is used.
func (a *Authenticator) UseService(s Service) { a.service = s }

// byCallout begins the reason of each refusal that comes from a service, or is caused by its answer.
const byCallout = "auth callout: "

// ServiceReason is the reason with which a service has refused a login, "" if none has.
func ServiceReason(err error) string {
	var r *Refusal
	if errors.As(err, &r) && strings.HasPrefix(r.Reason, byCallout) {
		return r.Reason
	}
	return ""
}

// errAsk ends a login that the service has to decide about.
var errAsk = errors.New("the service decides")

// asks reports whether the service decides about a user in the configuration.
func (c *Callout) asks(u *User) bool {
	account := cmp.Or(u.Account, DefaultAccount)
	return c != nil && !c.Fallback && !slices.Contains(c.Users, u.Name+u.Nkey) && // one of them is empty
		(len(c.Accounts) == 0 || account == DefaultAccount || slices.Contains(c.Accounts, account))
}

func (c *Callout) account() string {
	if c.Account == "" {
		return DefaultAccount
	}
	return c.Account
}

// byService lets the configured service decide.
func (a *Authenticator) byService(ctx context.Context, req *Request, proxy string) (*Identity, error) {
	if err := a.checkProxy(req, proxy); err != nil {
		return nil, err
	}
	c := a.callout
	u, text, err := a.question(ctx, &Question{
		Request: req, Account: c.account(), Subject: c.Issuer, XKey: c.XKey,
		Trusts: func(key, _ string) bool { return key == c.Issuer },
	})
	if err != nil {
		return nil, err
	}
	switch {
	case u.IssuerAccount != "" || u.Issuer != c.Issuer:
		err = errors.New("the user in the answer is not signed by the issuer")
	case u.Audience == "":
		err = errors.New("the user in the answer has no account: its audience is empty")
	case !a.service.Exists(u.Audience):
		err = fmt.Errorf("account %q of the user in the answer does not exist", u.Audience)
	case len(c.Accounts) > 0 && !slices.Contains(c.Accounts, u.Audience):
		err = errors.New("the service may not assign users to account " + u.Audience)
	}
	if err != nil {
		return nil, refuse(ErrAuthorization, claimed(req), byCallout+err.Error())
	}
	id, err := admitAnswer(u, text, nil, req, proxy)
	if err != nil {
		return nil, err
	}
	id.issuer = c.Issuer
	return c.confine(id)
}

// checkProxy applies proxy_required to a client that the service decides about: that of the authorization block, and
// that of the configured user whom the client names.
func (a *Authenticator) checkProxy(req *Request, proxy string) error {
	if proxy != "" {
		return nil
	}
	named := []*user{a.users[req.User], a.keys[req.Nkey]}
	if a.certs != nil {
		u, _ := a.certs.find(req.TLS)
		named = append(named, u)
	}
	if req.User+req.Password+req.Token+req.Nkey+req.JWT == "" {
		named = append(named, a.noAuth)
	}
	if a.proxyRequired || slices.ContainsFunc(named, func(u *user) bool { return u != nil && u.proxyRequired }) {
		return refuse(ErrProxyRequired, claimed(req), "")
	}
	return nil
}

// bySignedService lets the service of an account in operator mode decide about a client that has presented a JWT of
// that account.
func (a *Authenticator) bySignedService(ctx context.Context, shown *Identity, req *Request, proxy string) (*Identity, error) {
	acc := shown.Signed.Account
	u, text, err := a.question(ctx, &Question{
		Request: req, Account: acc.Subject, Subject: acc.Subject, XKey: acc.Authorization.XKey,
		Trusts: func(key, account string) bool {
			return (account == "" || account == acc.Subject) && acc.Signs(key)
		},
	})
	if err != nil {
		return nil, err
	}
	target := acc
	if u.Account != acc.Subject {
		if !assigns(acc, u.Account) {
			return nil, refuse(ErrAuthorization, claimed(req), byCallout+"the service may not assign users to account "+u.Account)
		}
		if target, err = a.accounts.Find(ctx, u.Account); err != nil {
			return nil, refuse(kindOf(err), claimed(req), byCallout+err.Error())
		}
	}
	id, err := admitAnswer(u, text, target, req, proxy)
	if err != nil {
		return nil, err
	}
	id.shown = shown
	if id.unnamed != "" && shown.Signed.Text != a.sentinel { // the JWT may be all that the service has looked at
		id.unnamed = "callout-jwt:" + shown.User + "#" + req.User
	}
	if target.Authorization.IsEnabled() {
		return restrict(id, confined)
	}
	return id, nil
}

func (a *Authenticator) question(ctx context.Context, q *Question) (*claims.User, string, error) {
	if a.service == nil {
		return nil, "", refuse(ErrAuthorization, claimed(q.Request), byCallout+"this server cannot ask")
	}
	u, text, err := a.service.Ask(ctx, q)
	if err != nil {
		return nil, "", refuse(kindOf(err), claimed(q.Request), byCallout+err.Error())
	}
	return u, text, nil
}

// admitAnswer returns the identity of the user in an answer. acc is nil for an account in the configuration.
func admitAnswer(u *claims.User, text string, acc *claims.Account, req *Request, proxy string) (id *Identity, err error) {
	if acc != nil {
		id, err = admit(u, text, acc, req, proxy)
	} else {
		id, err = admitAlone(u, req, proxy)
	}
	if err != nil {
		return nil, err
	}
	id.by, id.Nkey = byService, ""
	if id.User = u.Name; u.Name == "" {
		id.User, id.unnamed = req.User, "callout:"+req.User
	}
	return id, nil
}

func admitAlone(u *claims.User, req *Request, proxy string) (*Identity, error) {
	g, err := u.Alone(req.login())
	switch {
	case err != nil:
		return nil, refuse(ErrAuthorization, claimed(req), byCallout+err.Error())
	case g.ProxyRequired && proxy == "":
		return nil, refuse(ErrProxyRequired, claimed(req), "")
	}
	return &Identity{
		Account: u.Audience, Permissions: g.Set, RawPermissions: g.Permissions, ProxyKey: proxy,
		MaxSubscriptions: limit(g.MaxSubscriptions), MaxPayload: limit(g.MaxPayload), Until: g.Until,
	}, nil
}

// renewAnswered checks a connection that the service has accepted again. As long as the service is the same, it is not
// asked again.
func (a *Authenticator) renewAnswered(old *Identity, req *Request) (*Identity, error) {
	if old.Signed != nil && a.accounts != nil {
		return a.renewSignedAnswer(old, req)
	}
	c := a.callout
	if c == nil || c.Issuer != old.issuer || len(c.Accounts) > 0 && !slices.Contains(c.Accounts, old.Account) {
		return nil, refuse(ErrAuthorization, quoted("User", old.User), "the service that let the user in does not decide any more")
	}
	if !old.Until.IsZero() && !req.login().Now.Before(old.Until) {
		return nil, refuse(ErrExpired, quoted("User", old.User), claims.ErrExpired.Error())
	}
	if err := a.checkProxy(req, old.ProxyKey); err != nil {
		return nil, err
	}
	return old, nil
}

// assigns reports whether the service of acc may place users in an account.
func assigns(acc *claims.Account, account string) bool {
	allowed := acc.Authorization.AllowedAccounts
	return account == acc.Subject || slices.Contains(allowed, account) || slices.Contains(allowed, "*")
}

// renewSignedAnswer is renewAnswered in operator mode, where two accounts decide: that of the service, whose JWT the
// client has presented, and the one that the service has chosen.
func (a *Authenticator) renewSignedAnswer(old *Identity, req *Request) (*Identity, error) {
	from, err := a.inForce(old.shown)
	if err != nil {
		return nil, err
	}
	if !from.Authorization.IsEnabled() || !assigns(from, old.Account) {
		return nil, refuse(ErrAuthorization, quoted("User", old.User), "the service that let the user in does not decide any more")
	}
	if _, err := a.renewJWT(old.shown, from, req, confined); err != nil {
		return nil, err
	}
	acc, err := a.inForce(old)
	if err != nil {
		return nil, err
	}
	now, err := a.renewJWT(old, acc, req, confined)
	if err == nil && now != old {
		now.by, now.Nkey, now.User, now.shown = byService, "", old.User, old.shown
		now.unnamed = old.unnamed
	}
	return now, err
}
