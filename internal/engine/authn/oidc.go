package authn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/claims"
	"dunlin/internal/core/perm"
)

// OIDC accepts clients that present a token of an OpenID Connect issuer. In its texts, {{claim(x)}} is the claim x of
// the token, and {{claim(x/y)}} a part of it.
type OIDC struct {
	Issuer   string // URL, as in the tokens
	Audience string // for which tokens have to be issued
	Account  string // default $G
	User     string // default {{claim(sub)}}
	// Permissions of the users; nil restricts nothing.
	Permissions *perm.Permissions
	CAFile      string // authorities for the certificate of the issuer's web server; default: those of the system
}

// Tokens verifies the tokens of issuers.
type Tokens interface {
	// Issuer is the issuer that a text claims to come from, nil if the text is not a token of a known one.
	Issuer(text string) *OIDC
	// Verify returns the claims of a token of that issuer. The error wraps ErrLater if the issuer does not answer.
	Verify(ctx context.Context, from *OIDC, text string) (map[string]any, error)
}

// UseTokens makes t verify tokens, if the configuration has issuers. It is called before a is used. A claim alone never
// puts a client into the system account: that requires an entry that names it.
func (a *Authenticator) UseTokens(t Tokens, system string) {
	if a.issuers {
		a.tokens, a.system = t, system
	}
}

// tokenOf finds a token in any of the places where clients can present it.
func (a *Authenticator) tokenOf(req *Request) (string, *OIDC) {
	if a.tokens == nil {
		return "", nil
	}
	for _, text := range []string{req.Token, req.Password, req.JWT} {
		if from := a.tokens.Issuer(text); from != nil {
			return text, from
		}
	}
	return "", nil
}

func (a *Authenticator) byOIDC(ctx context.Context, req *Request, proxy, text string, from *OIDC) (*Identity, error) {
	if a.proxyRequired && proxy == "" {
		return nil, refuse(ErrProxyRequired, claimed(req), "")
	}
	found, err := a.tokens.Verify(ctx, from, text)
	if err != nil {
		return nil, refuse(kindOf(err), claimed(req), "token of "+from.Issuer+": "+err.Error())
	}
	return a.issued(req, proxy, from, found)
}

// issued is the identity for a token with these claims, according to the entry from.
func (a *Authenticator) issued(req *Request, proxy string, from *OIDC, found map[string]any) (*Identity, error) {
	id, err := from.identity(found)
	if err == nil && id.Account == a.system && from.Account != a.system {
		err = errors.New("a claim names the system account, which only the configuration can do")
	}
	if err != nil {
		return nil, refuse(ErrAuthorization, claimed(req), "token of "+from.Issuer+": "+err.Error())
	}
	if id.ProxyKey = proxy; a.callout != nil {
		return a.callout.confine(id)
	}
	return id, nil
}

// identity is the identity that the claims of a token describe.
func (o *OIDC) identity(found map[string]any) (id *Identity, err error) {
	id = &Identity{by: byIssuer, claims: found}
	if id.Account, err = fillText(o.Account, DefaultAccount, found); err != nil {
		return nil, err
	}
	if id.User, err = fillText(o.User, "{{claim(sub)}}", found); err != nil {
		return nil, err
	}
	end, ok := found["exp"].(float64)
	if !ok {
		return nil, errors.New("it does not expire")
	}
	id.Until = time.Unix(int64(end), 0)
	if id.RawPermissions, err = fillPermissions(o.Permissions, found); err != nil {
		return nil, err
	}
	id.Permissions, err = perm.Compile(id.RawPermissions)
	return id, err
}

var claimHolder = regexp.MustCompile(`{{\s*claim\(([^{}()]+)\)\s*}}`)

// fillText fills in a text whose placeholders must have exactly one value each.
func fillText(text, usual string, found map[string]any) (string, error) {
	text = cmp.Or(text, usual)
	var err error
	out := claimHolder.ReplaceAllStringFunc(text, func(holder string) string {
		values := claimValues(found, claimHolder.FindStringSubmatch(holder)[1])
		if len(values) != 1 || values[0] == "" {
			err = fmt.Errorf("it has %d values for %s; expected one", len(values), holder)
			return ""
		}
		return values[0]
	})
	return out, err
}

// claimValues are the texts in a claim; a list has several.
func claimValues(found map[string]any, path string) (values []string) {
	at := claimAt(found, path)
	list, ok := at.([]any)
	if !ok {
		list = []any{at}
	}
	for _, one := range list {
		switch one := one.(type) {
		case string:
			values = append(values, one)
		case bool, float64, json.Number:
			values = append(values, fmt.Sprint(one))
		}
	}
	return values
}

// claimAt finds a claim. Names may contain slashes, such as https://example.com/roles and kubernetes.io.
func claimAt(found map[string]any, path string) any {
	if v, ok := found[path]; ok {
		return v
	}
	for i := range len(path) {
		if inner, ok := found[path[:i]].(map[string]any); ok && path[i] == '/' {
			return claimAt(inner, path[i+1:])
		}
	}
	return nil
}

func fillPermissions(p *perm.Permissions, found map[string]any) (*perm.Permissions, error) {
	if p == nil {
		return nil, nil
	}
	out := *p
	for _, side := range []struct {
		subjects **perm.Subjects
		queues   bool
	}{{&out.Publish, false}, {&out.Subscribe, true}} {
		if *side.subjects == nil {
			continue
		}
		s := **side.subjects
		var err error
		if s.Allow, err = fillSubjects(s.Allow, false, side.queues, found); err != nil {
			return nil, err
		}
		if s.Deny, err = fillSubjects(s.Deny, true, side.queues, found); err != nil {
			return nil, err
		}
		*side.subjects = &s
	}
	return &out, nil
}

// fillSubjects fills in a list. Each value becomes a single token: users may have chosen it, and must not be able to
// extend their permissions.
func fillSubjects(list []string, strict, queues bool, found map[string]any) ([]string, error) {
	if list == nil {
		return nil, nil
	}
	out, err := claims.Fill(list, strict, queues, func(holder string) (values []string, err error) {
		m := claimHolder.FindStringSubmatch(holder)
		if m == nil {
			return nil, fmt.Errorf("%s is not a known template; expected {{claim(x)}}", holder)
		}
		for _, v := range claimValues(found, m[1]) {
			switch {
			case v != "" && !strings.ContainsAny(v, ".*> \t\r\n\f"):
				values = append(values, v)
			case strict:
				return nil, fmt.Errorf("%s is %q, which is no part of a subject", holder, v)
			}
		}
		return values, nil
	})
	if out == nil && err == nil {
		out = []string{} // nothing is allowed, instead of everything
	}
	return out, err
}

// renewIssued checks the token of a connection again. If the issuer is down, the connection stays.
func (a *Authenticator) renewIssued(ctx context.Context, old *Identity, req *Request) (*Identity, error) {
	text, from := a.tokenOf(req)
	if from == nil {
		return nil, refuse(ErrAuthorization, quoted("User", old.User), "its issuer is not in the configuration any more")
	}
	if !time.Now().Before(old.Until) {
		return nil, refuse(ErrExpired, quoted("User", old.User), "the token has expired")
	}
	now, err := a.byOIDC(ctx, req, old.ProxyKey, text, from)
	if errors.Is(err, ErrTimeout) && slices.Contains(claimValues(old.claims, "aud"), from.Audience) {
		now, err = a.issued(req, old.ProxyKey, from, old.claims) // it was valid before, but may have a different meaning now
	}
	if err == nil && reflect.DeepEqual(now.RawPermissions, old.RawPermissions) && now.Account == old.Account && now.User == old.User {
		return old, nil
	}
	return now, err
}
