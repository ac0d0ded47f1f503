package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/conflang"
	"dunlin/internal/proto/subject"
)

// Validate says what keeps a server from starting with these options although
// each of them is well formed. It expects SetDefaults to have been called, and
// returns a *Problems with every mistake, or nil.
func (o *Options) Validate() error {
	v := &validation{o: o}
	if v.missing(); len(v.list) > 0 {
		return &Problems{List: v.list}
	}
	v.ports()
	v.dashboard()
	v.limits()
	v.streams()
	v.users()
	v.tenants()
	v.lameDuck()
	v.units()
	v.operator()
	v.cluster()
	v.gateway()
	v.leafNodes()
	v.mqtt()
	v.websocket()
	if len(v.list) == 0 {
		return nil
	}
	sortProblems(v.list)
	return &Problems{List: v.list}
}

// units finds what a program has taken over from nats-server's options, where these are
// numbers of seconds.
func (v *validation) units() {
	check := func(name string, d time.Duration) {
		if d > 0 && d < time.Microsecond {
			v.fail("", "%s is %v; expected a time.Duration such as 2*time.Second", name, d)
		}
	}
	check("Auth.Timeout", v.o.Auth.Timeout)
	check("Cluster.AuthTimeout", v.o.Cluster.AuthTimeout)
}

// missing finds what only a program can give: entries that are nil.
func (v *validation) missing() {
	for i, u := range v.o.Auth.Users {
		if u == nil {
			v.fail("", "Auth.Users[%d] is nil; expected a user", i)
		}
	}
	if slices.Contains(v.o.Auth.OIDC, nil) {
		v.fail("", "an entry of Auth.OIDC is nil; expected an issuer")
	}
	for i, a := range v.o.Accounts {
		if a == nil {
			v.fail("", "Accounts[%d] is nil; expected an account", i)
			continue
		}
		if slices.Contains(a.Exports, nil) || slices.Contains(a.Imports, nil) {
			v.fail("", "Accounts[%d] has an export or import that is nil", i)
		}
	}
}

type validation struct {
	o    *Options
	list []Problem
	// defined has the accounts and users by what messages call them. It is made for the first problem.
	defined map[string]conflang.Pos
}

// fail reports what was said at a place: the path of a key, or one of the
// other names in Options.places.
func (v *validation) fail(place, format string, args ...any) {
	at, ok := v.o.places[place]
	if !ok {
		at = v.definedAt(place)
	}
	v.list = append(v.list, Problem{at, fmt.Sprintf(format, args...)})
}

// definition is where an account or a user is.
type definition struct {
	kind, name string
	at         conflang.Pos
}

// definedAt returns where an account or user is defined.
func (v *validation) definedAt(title string) conflang.Pos {
	if v.defined == nil {
		v.defined = make(map[string]conflang.Pos, len(v.o.defined))
		for _, d := range v.o.defined {
			v.defined[fmt.Sprintf("%s %q", d.kind, d.name)] = d.at
		}
	}
	return v.defined[title]
}

// later is the one of two places that comes last in the configuration: the
// line to look at when two keys do not go together.
func (v *validation) later(a, b string) string {
	x, y := v.o.places[a], v.o.places[b]
	if x == (conflang.Pos{}) || x.File == y.File && (y.Line > x.Line || y.Line == x.Line && y.Col > x.Col) {
		return b
	}
	return a
}

func (v *validation) port(place string, port int) {
	if port > 65535 || port < -1 {
		v.fail(place, "%s is %d; expected 1 to 65535, or -1 for any free port", place, port)
	}
}

func (v *validation) ports() {
	o := v.o
	v.port("port", o.Port)
	v.port("http_port", o.HTTPPort)
	v.port("https_port", o.HTTPSPort)
	v.port("prof_port", o.ProfPort)
	if o.HTTPPort != 0 && o.HTTPSPort != 0 {
		v.fail(v.later("http_port", "https_port"), "http (port %d) and https (port %d) are both given; expected one of them", o.HTTPPort, o.HTTPSPort)
	}
	switch {
	case o.HTTPSPort != 0 && (o.TLS == nil || !o.TLS.Shows()):
		v.fail("https_port", "https needs a certificate; expected a tls block with cert_file and key_file")
	case o.TLS != nil && !o.TLS.Shows() && o.TLS.KeyFile == "" && !o.AllowNonTLS:
		v.fail("tls", "tls has no certificate, and no client could connect; expected cert_file and key_file, or allow_non_tls behind a proxy that does TLS")
	case o.TLS != nil && !o.TLS.Shows() && o.TLS.KeyFile == "" && o.TLS.HandshakeFirst && o.TLS.HandshakeFirstFallback == 0:
		v.fail("tls", "tls has handshake_first but no certificate, and no client could connect; expected cert_file and key_file")
	}
	if o.TLS != nil && o.TLS.CheckKnownURLs {
		v.fail("tls", "verify_cert_and_check_known_urls is for routes and gateways only; expected verify or verify_and_map for clients")
	}
	v.advertise("client_advertise", o.ClientAdvertise)
	if strings.ContainsAny(o.ServerName, " \t\r\n") {
		v.fail("server_name", "server_name is %q; expected one word", o.ServerName)
	}
	v.writeTimeout("write_timeout", o.WriteTimeout)
}

// atLeastZero is for what has no meaning below; 0 is the default.
func (v *validation) atLeastZero(place string, negative bool, value any) {
	if negative {
		v.fail(place, "%s is %v; expected 0 or more", place, value)
	}
}

func (v *validation) limits() {
	o := v.o
	v.atLeastZero("ping_interval", o.PingInterval < 0, o.PingInterval)
	v.atLeastZero("ping_max", o.MaxPingsOut < 0, o.MaxPingsOut)
	v.atLeastZero("write_deadline", o.WriteDeadline < 0, o.WriteDeadline)
	v.atLeastZero("cluster.ping_interval", o.Cluster.PingInterval < 0, o.Cluster.PingInterval)
	v.atLeastZero("cluster.ping_max", o.Cluster.MaxPingsOut < 0, o.Cluster.MaxPingsOut)
	v.atLeastZero("gateway.ping_interval", o.Gateway.PingInterval < 0, o.Gateway.PingInterval)
	v.atLeastZero("gateway.ping_max", o.Gateway.MaxPingsOut < 0, o.Gateway.MaxPingsOut)
	v.atLeastZero("gateway.write_deadline", o.Gateway.WriteDeadline < 0, o.Gateway.WriteDeadline)
	v.atLeastZero("cluster.write_deadline", o.Cluster.WriteDeadline < 0, o.Cluster.WriteDeadline)
	if int64(o.MaxPayload) > o.MaxPending {
		v.fail(v.later("max_payload", "max_pending"), "max_payload (%d) is larger than max_pending (%d); expected at most that", o.MaxPayload, o.MaxPending)
	}
	if o.MaxClosedClients < 0 {
		v.fail("max_closed_clients", "max_closed_clients is %d; expected 0 or more", o.MaxClosedClients)
	}
}

// streams checks what the name of a JetStream becomes a part of: subjects.
func (v *validation) streams() {
	if d := v.o.Streams.Domain; d != "" && (subject.Tokens(d) > 1 || !subject.ValidLiteral(d)) {
		v.fail("jetstream.domain", "jetstream.domain is %q; expected a word without '.', '*', '>' and blanks", d)
	}
}

func (v *validation) users() {
	o := v.o
	if name := o.Auth.NoAuthUser; name != "" {
		switch {
		case len(o.Auth.Users) == 0:
			v.fail("no_auth_user", "no_auth_user is %q, but there are no users; expected authorization.users or users of an account", name)
		case findUser(&o.Auth, name) == nil:
			v.fail("no_auth_user", "no_auth_user is %q, which is not in the configuration; expected one of its users", name)
		}
	}
	for _, key := range o.Auth.TrustedProxies {
		if key == "" {
			v.fail("proxies", "an entry of proxies.trusted has no key; expected a public nkey")
		}
	}
	seen := make(map[*perm.Permissions]bool)
	check := func(whose string, p *perm.Permissions) {
		if p == nil || seen[p] {
			return
		}
		seen[p] = true
		if _, err := perm.Compile(p); err != nil {
			v.fail(whose, "the permissions of %s cannot be used: %v", whose, err)
		}
	}
	check("the single user", o.Auth.SingleUserPermissions)
	for _, i := range o.Auth.OIDC {
		check("the tokens of "+i.Issuer, i.Permissions)
		if i.Issuer == "" || i.Audience == "" {
			v.fail("authorization", "an entry of authorization.oidc has no issuer or no audience; expected both as they are in the tokens")
		}
		if name := i.Account; !strings.Contains(name, "{{") && !v.hasAccount(name) {
			v.fail("authorization", "the tokens of %s are for the account %q, which is not defined", i.Issuer, name)
		}
	}
	for _, u := range o.Auth.Users {
		if u.Permissions == nil && authn.CheckSecret(u.Password) == nil {
			continue
		}
		whose := fmt.Sprintf("user %q", u.Name+u.Nkey)
		check(whose, u.Permissions)
		v.secret(whose, "the password of "+whose, u.Password)
	}
	v.secret("authorization.password", "authorization.password", o.Auth.Password)
	v.secret("authorization.token", "authorization.token", o.Auth.Token)
}

func (v *validation) secret(place, name, text string) {
	if err := authn.CheckSecret(text); err != nil {
		v.fail(place, "%s %v", name, err)
	}
}

func (v *validation) tenants() {
	o := v.o
	known := make(map[string]bool, len(o.Accounts)+1)
	known[GlobalAccount] = true
	for _, a := range o.Accounts {
		switch {
		case a.Name == GlobalAccount || a.Name == "":
			v.fail(fmt.Sprintf("account %q", a.Name), "the account name %q is reserved; expected another one", a.Name)
		case known[a.Name]:
			v.fail(fmt.Sprintf("account %q", a.Name), "the account %q is defined twice; expected each once", a.Name)
		}
		known[a.Name] = true
	}
	if o.SystemAccount != "" && o.SystemAccount != DefaultSystemAccount && !known[o.SystemAccount] && !o.Operator.On() {
		v.fail("system_account", "system_account is %q, which is not defined; expected a key in accounts", o.SystemAccount)
	}
	// Of a file this was checked when it was read, with its places.
	for _, a := range o.Accounts {
		if a.TraceDest != "" && !subject.ValidLiteral(a.TraceDest) || a.TraceSampling < 0 || a.TraceSampling > 100 {
			v.fail("", "account %q traces %d%% to %q; expected 0 to 100%%, and a subject without wildcards", a.Name, a.TraceSampling, a.TraceDest)
		}
	}
	checkSharing(o.Accounts, func(_ any, format string, args ...any) { v.fail("", format, args...) })
	unknown := func(u *authn.User) bool {
		return u.Account != "" && !known[u.Account] && u.Account != o.SystemAccount
	}
	for _, u := range o.Auth.Users {
		if unknown(u) {
			v.fail(fmt.Sprintf("user %q", u.Name+u.Nkey), "user %q belongs to the account %q, which is not defined", u.Name+u.Nkey, u.Account)
		}
	}
}

func (v *validation) lameDuck() {
	o := v.o
	if o.LameDuckGracePeriod >= o.LameDuckDuration {
		v.fail(v.later("lame_duck_grace_period", "lame_duck_duration"), "lame_duck_grace_period (%s) is not shorter than lame_duck_duration (%s); expected less", o.LameDuckGracePeriod, o.LameDuckDuration)
	}
}

func (v *validation) advertise(path, addr string) {
	if _, _, err := AdvertiseAddress(addr, 0); err != nil {
		v.fail(path, "%s is %q; expected \"host\" or \"host:port\"", path, addr)
	}
}

func (v *validation) writeTimeout(path, policy string) {
	if policy != "" && !slices.Contains(writeTimeouts, policy) {
		v.fail(path, "%s is %q; expected one of %s", path, policy, strings.Join(writeTimeouts, ", "))
	}
}
