package config

import (
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/conflang"
)

// authBlock is one authorization block. The one of the top level becomes
// authn.Config; those of other listeners are only checked for now.
type authBlock struct {
	at                         conflang.Pos
	user, pass, token          string
	hasUser, hasPass, hasToken bool
	timeout                    time.Duration
	users                      []*userEntry
	permissions                *perm.Permissions
	proxyRequired              bool
	callout                    *calloutBlock
	issuers                    []*authn.OIDC
}

type userEntry struct {
	authn.User
	at conflang.Pos
}

type calloutBlock struct {
	authn.Callout
	at conflang.Pos
	// allowed are the entries of allowed_accounts.
	allowed []*conflang.Value
}

func in[T any](f func(b *T) any) func(any) any {
	return func(ctx any) any { return f(ctx.(*T)) }
}

func setIn[T any](f func(r *reader, b *T, v *conflang.Value)) func(*reader, any, *conflang.Entry) {
	return func(r *reader, ctx any, e *conflang.Entry) { f(r, ctx.(*T), e.Value) }
}

var frontDoorKeys = []*key{
	{name: "authorization", takes: tMap, reload: true, doc: "Who may connect, and what they may do.", inner: &authorizationKeys,
		open: func(_ *reader, _ any, at conflang.Pos, _ string) any { return &authBlock{at: at} },
		close: func(r *reader, _, child any, _ conflang.Pos) {
			r.auth = child.(*authBlock)
			r.checkAuthBlock(r.auth)
		}},
	{name: "no_auth_user", sometimes: "only to remove it, together with its user", takes: tStr, doc: "User of connections without credentials.", bind: opt(func(o *Options) any { return &o.Auth.NoAuthUser })},
	{name: "tls", takes: tMap, reload: true, doc: "TLS for clients and for the monitoring pages over HTTPS, which request no client certificate.", inner: &tlsKeys, open: openTLS,
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			r.tls = child.(*tlsBlock)
			r.checkTLS(r.tls)
			ctx.(*Options).TLS = &r.tls.Options
		}},
	{name: "allow_non_tls", takes: tBool, def: "false", doc: "Clients may also connect without TLS.", bind: opt(func(o *Options) any { return &o.AllowNonTLS })},
	{name: "proxies", takes: tMap, reload: true, doc: "Proxies that clients may connect through; they sign these connections.", inner: &schema{title: "proxies", keys: []*key{
		{name: "trusted", takes: tArray, doc: "The trusted proxies.",
			set: setIn(func(r *reader, o *Options, v *conflang.Value) { o.Auth.TrustedProxies = []string{} }),
			// An entry without a key stays empty, which Validate refuses.
			open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any {
				o := ctx.(*Options)
				o.Auth.TrustedProxies = append(o.Auth.TrustedProxies, "")
				return &o.Auth.TrustedProxies[len(o.Auth.TrustedProxies)-1]
			},
			inner: &schema{title: "proxies.trusted", keys: []*key{
				{name: "key", alias: []string{"public_key"}, takes: tStr, doc: "Public nkey of a proxy.", check: validKey("a public nkey", nkeys.IsValidPublicKey),
					bind: in(func(key *string) any { return key })},
			}}},
	}}, open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }},
}

var authorizationKeys = schema{title: "authorization", keys: []*key{
	{name: "user", alias: []string{"username"}, takes: tStr, doc: "Name of the single user.", set: setIn(func(_ *reader, b *authBlock, v *conflang.Value) { b.user, b.hasUser = v.Str, true })},
	{name: "password", alias: []string{"pass"}, takes: tStr, secret: true, doc: "Password of the single user, in plain text or as a bcrypt hash.", set: setIn(func(_ *reader, b *authBlock, v *conflang.Value) { b.pass, b.hasPass = v.Str, true })},
	{name: "token", takes: tStr, secret: true, doc: "Token that clients must present, in plain text or as a bcrypt hash.", set: setIn(func(_ *reader, b *authBlock, v *conflang.Value) { b.token, b.hasToken = v.Str, v.Str != "" })},
	{name: "timeout", takes: tInt | tFloat | tDur, def: "2s (with TLS: its timeout + 1s)", doc: "Time limit for a client to authenticate; numbers are seconds.", set: setIn(func(r *reader, b *authBlock, v *conflang.Value) { b.timeout = r.seconds(v, "authorization.timeout") })},
	{name: "users", takes: tArray, doc: "The users.", inner: &userKeys, open: func(_ *reader, ctx any, at conflang.Pos, _ string) any { return &userEntry{at: at} },
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			if u := child.(*userEntry); r.checkUser(u) && ctx != nil {
				b := ctx.(*authBlock)
				b.users = append(b.users, u)
			}
		}},
	{name: "default_permissions", alias: []string{"default_permission", "permissions"}, takes: tMap, doc: "Permissions of users without their own. They do not restrict a single user or a token.", inner: &permissionKeys,
		open: openPermissions, close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			if b, ok := ctx.(*authBlock); ok {
				b.permissions = child.(*perm.Permissions)
			}
		}},
	{name: "proxy_required", takes: tBool, def: "false", doc: "The single user or token must connect through a trusted proxy.", bind: in(func(b *authBlock) any { return &b.proxyRequired })},
	{name: "auth_callout", alias: []string{"auth_hook"}, takes: tMap, doc: "A service that authenticates users.", inner: &calloutKeys,
		open: func(_ *reader, _ any, at conflang.Pos, _ string) any { return &calloutBlock{at: at} },
		close: func(r *reader, ctx, child any, at conflang.Pos) {
			c := child.(*calloutBlock)
			switch {
			case c.Issuer == "":
				r.fail(at, "authorization.auth_callout has no issuer; expected the public account nkey that signs its answers")
			case len(c.Users) == 0:
				r.fail(at, "authorization.auth_callout has no auth_users; expected the users of the service itself")
			}
			if b, ok := ctx.(*authBlock); ok {
				b.callout = c
			}
		}},
	{name: "oidc", takes: tMap | tArray, doc: "Issuers of OpenID Connect tokens that let clients in: one, or a list.", inner: &oidcKeys,
		open: func(_ *reader, _ any, _ conflang.Pos, _ string) any { return new(authn.OIDC) },
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			if b, ok := ctx.(*authBlock); ok {
				b.issuers = append(b.issuers, child.(*authn.OIDC))
			}
		}},
}}

var oidcKeys = schema{title: "oidc", keys: []*key{
	{name: "issuer", takes: tStr, doc: "URL of the issuer, as in the tokens.", check: checkIssuer, bind: in(func(i *authn.OIDC) any { return &i.Issuer })},
	{name: "audience", takes: tStr, doc: "Whom the tokens must be for.", bind: in(func(i *authn.OIDC) any { return &i.Audience })},
	{name: "account", takes: tStr, def: "$G", doc: "Account of the users. This and the next two can have claims of the token, as in `{{claim(team)}}`.", bind: in(func(i *authn.OIDC) any { return &i.Account })},
	{name: "user", takes: tStr, def: "{{claim(sub)}}", doc: "Name of the user, for logs and monitoring.", bind: in(func(i *authn.OIDC) any { return &i.User })},
	{name: "permissions", takes: tMap, doc: "What the users may publish and subscribe to.", inner: &permissionKeys, open: openPermissions,
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			if i, ok := ctx.(*authn.OIDC); ok {
				i.Permissions = child.(*perm.Permissions)
			}
		}},
	{name: "ca_file", takes: tStr, def: "those of the system", doc: "Authorities that sign the certificate of the issuer's web server.", bind: in(func(i *authn.OIDC) any { return &i.CAFile })},
}}

func checkIssuer(v *conflang.Value) string {
	if u, err := url.Parse(v.Str); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return "not a valid issuer; expected a URL such as https://login.example.com"
	}
	return ""
}

var connectionTypes = []string{"STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS", "IN_PROCESS"}

var userKeys = schema{title: "a user", keys: []*key{
	{name: "user", alias: []string{"username"}, takes: tStr, doc: "Name; with tls.verify_and_map the name in the certificate.", bind: in(func(u *userEntry) any { return &u.Name })},
	{name: "password", alias: []string{"pass"}, takes: tStr, secret: true, doc: "Password, in plain text or as a bcrypt hash.", set: setIn(func(_ *reader, u *userEntry, v *conflang.Value) { u.Password = v.Str })},
	{name: "nkey", takes: tStr, doc: "Public nkey, instead of name and password.", set: setIn(func(r *reader, u *userEntry, v *conflang.Value) {
		// Not a check: the user has an nkey, only a wrong one, and must not
		// be reported as having no name as well.
		if u.Nkey = v.Str; v.Str != "" && !nkeys.IsValidPublicUserKey(v.Str) {
			r.fail(v.Pos, "the nkey of a user is not valid; expected a public user nkey (U...)")
			u.Nkey = "?"
		}
	})},
	{name: "permissions", alias: []string{"permission", "authorization"}, takes: tMap, doc: "What the user may publish and subscribe to.", inner: &permissionKeys,
		open: openPermissions, close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			if u, ok := ctx.(*userEntry); ok {
				u.Permissions = child.(*perm.Permissions)
			}
		}},
	{name: "allowed_connection_types", alias: []string{"connection_types", "clients"}, takes: tStrOrs, doc: "Types of connections that may log in as this user: " + strings.Join(connectionTypes, ", ") + ".", check: checkConnectionTypes,
		set: setIn(func(_ *reader, u *userEntry, v *conflang.Value) {
			u.ConnectionTypes = nil
			for _, s := range strs(v) {
				u.ConnectionTypes = append(u.ConnectionTypes, strings.ToUpper(s))
			}
		})},
	{name: "proxy_required", takes: tBool, def: "false", doc: "The user must connect through a trusted proxy.", bind: in(func(u *userEntry) any { return &u.ProxyRequired })},
}}

func openPermissions(_ *reader, _ any, _ conflang.Pos, _ string) any { return new(perm.Permissions) }

var permissionKeys = schema{title: "permissions", keys: []*key{
	{name: "publish", alias: []string{"pub", "import"}, takes: tStr | tStrs | tMap, doc: "Subjects that may be published to, or a map with allow and deny.",
		set: setIn(func(r *reader, p *perm.Permissions, v *conflang.Value) {
			p.Publish = r.subjects(v, "publish", false)
		}), inner: nil},
	{name: "subscribe", alias: []string{"sub", "export"}, takes: tStr | tStrs | tMap, doc: "Subjects that may be subscribed to, \"subject queue\" for queue subscriptions, or a map with allow and deny.",
		set: setIn(func(r *reader, p *perm.Permissions, v *conflang.Value) {
			p.Subscribe = r.subjects(v, "subscribe", true)
		})},
	{name: "allow_responses", alias: []string{"publish_allow_responses"}, takes: tBool | tMap, def: "false", doc: "Whether the user may answer requests; true allows one answer within two minutes.",
		set: setIn(func(_ *reader, p *perm.Permissions, v *conflang.Value) {
			p.Responses = nil
			if v.Kind == conflang.Object || v.Bool {
				p.Responses = &perm.Responses{MaxMsgs: DefaultResponses, Expires: DefaultResponsesExpire}
			}
		}),
		open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any {
			if p, ok := ctx.(*perm.Permissions); ok {
				return p.Responses
			}
			return nil
		},
		inner: &schema{title: "allow_responses", keys: []*key{
			{name: "max", alias: []string{"max_msgs", "max_messages", "max_responses"}, takes: tInt, def: "1", doc: "Maximum number of answers to one request; -1 is no limit.", set: setIn(func(r *reader, p *perm.Responses, v *conflang.Value) {
				if r.store(&p.MaxMsgs, v, "allow_responses.max"); p.MaxMsgs == 0 {
					p.MaxMsgs = DefaultResponses
				}
			})},
			{name: "expires", alias: []string{"expiration", "ttl"}, takes: tDur, def: "2m", doc: "Time limit for the answers; -1s is no limit.", set: setIn(func(r *reader, p *perm.Responses, v *conflang.Value) {
				if p.Expires = duration(v); p.Expires == 0 {
					p.Expires = DefaultResponsesExpire
				}
			})},
		}}},
}}

var calloutKeys = schema{title: "auth_callout", keys: []*key{
	{name: "issuer", takes: tStr, doc: "Public account nkey that signs the service's responses.", check: validKey("a public account nkey (A...)", nkeys.IsValidPublicAccountKey), bind: in(func(c *calloutBlock) any { return &c.Issuer })},
	{name: "account", alias: []string{"acc"}, takes: tStr, def: "$G", doc: "Account of the service.", bind: in(func(c *calloutBlock) any { return &c.Account })},
	{name: "auth_users", alias: []string{"users"}, takes: tStrs, doc: "Users that log in without the service: those of the service itself.", bind: in(func(c *calloutBlock) any { return &c.Users })},
	{name: "xkey", alias: []string{"key"}, takes: tStr, doc: "Public curve nkey that requests are encrypted for.", check: validKey("a public curve nkey (X...)", nkeys.IsValidPublicCurveKey), bind: in(func(c *calloutBlock) any { return &c.XKey })},
	{name: "fallback", takes: tBool, def: "false", doc: "Ask the service only about users that the configuration does not have.", bind: in(func(c *calloutBlock) any { return &c.Fallback })},
	{name: "allowed_accounts", takes: tStrs, doc: "Accounts that the service decides about and may assign users to.", set: setIn(func(_ *reader, c *calloutBlock, v *conflang.Value) { c.allowed = v.Items })},
}}

// accountEntry is one account while the file is read.
type accountEntry struct {
	*Account
	at                 conflang.Pos
	users              []*userEntry
	defaultPermissions *perm.Permissions
}

var tenantKeys = []*key{
	{name: "accounts", takes: tMap | tStrs, nullable: true, reload: true, doc: "Tenants: each has its own subjects and users. An array declares names only.", inner: &schema{title: "accounts", free: accountKey, variables: true},
		open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx },
		set:  setOpt(setAccountNames)},
	{name: "system_account", alias: []string{"system"}, takes: tStr, def: "$SYS", doc: "Account whose users see and manage the server.", bind: opt(func(o *Options) any { return &o.SystemAccount })},
	{name: "no_system_account", alias: []string{"no_system", "no_sys_acc"}, takes: tBool, def: "false", doc: "Run without a system account.", bind: opt(func(o *Options) any { return &o.NoSystemAccount })},
	rateLimitsKey("What each account may publish in a second, and how often its clients may log in, unless the account has rate_limits of its own. The system account has no such limits.", func(ctx any) *account.RateLimits { return &ctx.(*Options).RateLimits }),
	{name: "mappings", alias: []string{"maps"}, takes: tMap, reload: true, doc: "Subject mappings of the default account: from subject to subject, or to a list with weights.",
		set: setOpt(func(r *reader, o *Options, v *conflang.Value) { o.Mappings = r.mappings(v, GlobalAccount) })},
}

// accountKey describes one account, whatever its name.
var accountKey = &key{name: "<name>", takes: tMap, doc: "One account.", inner: &accountKeys,
	open: func(r *reader, _ any, at conflang.Pos, name string) any {
		r.checkAccountName(at, name)
		return &accountEntry{Account: &Account{Name: name}, at: at}
	},
	close: func(r *reader, _, child any, _ conflang.Pos) {
		r.accounts = append(r.accounts, child.(*accountEntry))
	}}

var accountKeys = schema{title: "an account", keys: []*key{
	{name: "users", takes: tArray, doc: "The users of the account.", inner: &userKeys, open: func(_ *reader, _ any, at conflang.Pos, _ string) any { return &userEntry{at: at} },
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			if u := child.(*userEntry); r.checkUser(u) {
				a := ctx.(*accountEntry)
				a.users = append(a.users, u)
			}
		}},
	{name: "nkey", takes: tStr, doc: "Public nkey of the account.", ignored: "accounts in a configuration are known by their names", check: validKey("a public account nkey (A...)", nkeys.IsValidPublicAccountKey), bind: in(func(a *accountEntry) any { return &a.Nkey })},
	{name: "mappings", alias: []string{"maps"}, takes: tMap, doc: "Subject mappings of the account.",
		set: setIn(func(r *reader, a *accountEntry, v *conflang.Value) {
			a.Mappings = append(a.Mappings, r.mappings(v, a.Name)...)
		})},
	{name: "default_permissions", takes: tMap, doc: "Permissions of users without their own.", inner: &permissionKeys,
		open: openPermissions, close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			ctx.(*accountEntry).defaultPermissions = child.(*perm.Permissions)
		}},
	{name: "limits", takes: tMap, doc: "Limits of the account.", open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }, inner: &schema{title: "limits", keys: []*key{
		{name: "max_connections", alias: []string{"max_conn"}, takes: tInt, def: "no limit", doc: "Maximum number of connections on all servers together; 0 allows none, -1 any number.", set: accountLimit(func(a *accountEntry) *int64 { return &a.MaxConnections })},
		{name: "max_subscriptions", alias: []string{"max_subs"}, takes: tInt, def: "no limit", doc: "Maximum number of subscriptions on one connection; 0 allows none, -1 any number.", set: accountLimit(func(a *accountEntry) *int64 { return &a.MaxSubscriptions })},
		{name: "max_payload", alias: []string{"max_pay"}, takes: tInt, def: "max_payload of the server", doc: "Largest message; with 0 all must be empty, -1 is no limit.", set: accountLimit(func(a *accountEntry) *int64 { return &a.MaxPayload })},
		{name: "max_leafnodes", alias: []string{"max_leafs"}, takes: tInt, def: "no limit", doc: "Maximum number of leaf nodes on each server; 0 allows none, -1 any number.", set: accountLimit(func(a *accountEntry) *int64 { return &a.MaxLeafNodes })},
	}}},
	rateLimitsKey("What the account may publish in a second, and how often its clients may log in, instead of the server's rate_limits. Publishers who are faster are slowed down.", func(ctx any) *account.RateLimits { return &ctx.(*accountEntry).RateLimits }),
	{name: "exports", takes: tArray, doc: "Streams and services that other accounts may import.", inner: &exportKeys, open: openExport, close: closeExport},
	{name: "imports", takes: tArray, doc: "Streams and services of other accounts.", inner: &importKeys, open: openImport, close: closeImport},
	accountStreamsKey,
	{name: "trace_dest", alias: []string{"msg_trace"}, takes: tStr | tMap, doc: "Subject for traces of messages with a sampled traceparent header.", check: checkTraceDest, set: setTraceDest, inner: &schema{title: "trace_dest", keys: []*key{
		{name: "dest", takes: tStr, doc: "Subject of the traces."},
		{name: "sampling", takes: tInt | tStr, def: "100%", doc: "Percentage of messages that are traced.", check: percentage(1)},
	}}},
}}

// accountLimit stores a limit, of which a file's 0 allows nothing, and so does what is
// below -1.
func accountLimit(field func(a *accountEntry) *int64) func(*reader, any, *conflang.Entry) {
	return setIn(func(_ *reader, a *accountEntry, v *conflang.Value) {
		if *field(a) = v.Int; v.Int == 0 || v.Int < -1 {
			*field(a) = account.Nothing
		}
	})
}

func validKey(what string, valid func(string) bool) func(*conflang.Value) string {
	return func(v *conflang.Value) string {
		if !valid(v.Str) {
			return "not a valid nkey; expected " + what
		}
		return ""
	}
}
