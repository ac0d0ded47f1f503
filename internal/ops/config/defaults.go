package config

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
)

// Defaults of options that say nothing.
const (
	DefaultHost                  = "0.0.0.0"
	DefaultPort                  = 4222
	DefaultMaxConnections        = 64 * 1024
	DefaultMaxControlLine        = 4096
	DefaultMaxConnectLine        = 64 << 10 // where clients log in with JWTs
	DefaultMaxPayload            = 1 << 20
	DefaultMaxPending            = 64 << 20
	DefaultMaxClosedClients      = 10_000
	DefaultMaxBufferedSize       = 32 << 20 // of one stream
	DefaultMaxBufferedMsgs       = 100_000
	DefaultMaxConsumers          = 1000 // of a stream that says no limit
	DefaultPingInterval          = 2 * time.Minute
	DefaultMaxPingsOut           = 2
	DefaultWriteDeadline         = 10 * time.Second
	DefaultLameDuckDuration      = 2 * time.Minute
	DefaultLameDuckGracePeriod   = 10 * time.Second
	DefaultTLSTimeout            = 2 * time.Second
	DefaultAuthTimeout           = 2 * time.Second
	DefaultConnectErrorReports   = 3600
	DefaultReconnectErrorReports = 1
	DefaultResponses             = 1 // answers to a request
	DefaultResponsesExpire       = 2 * time.Minute

	// MaxPayloadAdvised is the size above which a server warns.
	MaxPayloadAdvised = 8 << 20
)

// SetDefaults fills in what nobody said. It changes nothing that is set, so
// that calling it twice is the same as once.
func (o *Options) SetDefaults() {
	fill(&o.Host, DefaultHost)
	fill(&o.HTTPHost, o.Host)
	fill(&o.Port, DefaultPort)
	fill(&o.MaxConn, DefaultMaxConnections)
	fill(&o.MaxControlLine, DefaultMaxControlLine)
	fill(&o.MaxPayload, DefaultMaxPayload)
	fill(&o.MaxPending, DefaultMaxPending)
	fill(&o.MaxClosedClients, DefaultMaxClosedClients)
	fill(&o.PingInterval, DefaultPingInterval)
	fill(&o.MaxPingsOut, DefaultMaxPingsOut)
	fill(&o.WriteDeadline, DefaultWriteDeadline)
	fill(&o.WriteTimeout, "default")
	fill(&o.LameDuckDuration, DefaultLameDuckDuration)
	fill(&o.LameDuckGracePeriod, DefaultLameDuckGracePeriod)
	fill(&o.ConnectErrorReports, DefaultConnectErrorReports)
	fill(&o.ReconnectErrorReports, DefaultReconnectErrorReports)
	fill(&o.LogFormat, "text")
	auth := DefaultAuthTimeout
	if o.TLS != nil {
		fill(&o.TLS.Timeout, DefaultTLSTimeout)
		// A client may spend the whole time of the handshake first.
		auth = o.TLS.Timeout + time.Second
		// One fact in two places. Whoever sets only one of them must not get users
		// without a password that anybody may name.
		byCertificate := o.TLS.VerifyAndMap || o.Auth.VerifyAndMap
		o.TLS.VerifyAndMap, o.Auth.VerifyAndMap = byCertificate, byCertificate
	}
	fill(&o.Auth.Timeout, auth)
	setResponseDefaults(&o.Auth)
	o.Cluster.setDefaults(o)
	o.Gateway.setDefaults(o)
	o.LeafNodes.setDefaults(o)
	o.MQTT.setDefaults()
	o.WebSocket.setDefaults(o)
	o.setOperatorDefaults()
	o.resolveHashes()
	fill(&o.Streams.MaxBufferedSize, DefaultMaxBufferedSize)
	fill(&o.Streams.MaxBufferedMsgs, DefaultMaxBufferedMsgs)
	fill(&o.Streams.MaxConsumers, DefaultMaxConsumers)
	if !o.NoSystemAccount {
		fill(&o.SystemAccount, DefaultSystemAccount)
	}
	o.Auth.OpenToRest = o.onlySystem()
}

// resolveHashes does for the options of a program what the reader does for a file.
func (o *Options) resolveHashes() {
	for _, a := range append([]*Account{{Name: GlobalAccount, Mappings: o.Mappings}}, o.Accounts...) {
		if a != nil {
			a.ResolveHashes()
		}
	}
}

// ConnectLineMax returns the limit for CONNECT lines. It is not filled in as a default, because it follows other options
// at a reload. An operator who has lowered max_control_line wants short lines, even with JWTs.
func (o *Options) ConnectLineMax() int {
	switch {
	case o.MaxConnectLine > 0:
		return int(o.MaxConnectLine)
	case o.MaxControlLine >= DefaultMaxControlLine && (o.Operator.On() || o.Auth.Callout != nil):
		return int(max(o.MaxControlLine, DefaultMaxConnectLine))
	}
	return int(o.MaxControlLine)
}

// onlySystem says that only the system account is defined, and that
// nothing is said of others: nats-server lets them in. A block authorization, even an empty
// one, or another account keeps them out, and so does what else a program has decide.
func (o *Options) onlySystem() bool {
	system := cmp.Or(o.SystemAccount, DefaultSystemAccount) // also where no_system_account is set
	if o.authorization || o.Auth.Callout != nil || len(o.Auth.OIDC) > 0 || len(o.Accounts) != 1 || o.Accounts[0] == nil || o.Accounts[0].Name != system {
		return false
	}
	return !slices.ContainsFunc(o.Auth.Users, func(u *authn.User) bool { return u == nil || u.Account != system })
}

// setResponseDefaults: who may answer may do so once within two minutes, unless more is said.
func setResponseDefaults(a *authn.Config) {
	fillIn := func(p *perm.Permissions) {
		if p != nil && p.Responses != nil {
			fill(&p.Responses.MaxMsgs, DefaultResponses)
			fill(&p.Responses.Expires, DefaultResponsesExpire)
		}
	}
	fillIn(a.SingleUserPermissions)
	for _, u := range a.Users {
		if u != nil {
			fillIn(u.Permissions)
		}
	}
}

func fill[T comparable](dst *T, value T) {
	var zero T
	if *dst == zero {
		*dst = value
	}
}

// Clone copies options so that nothing is shared.
func (o *Options) Clone() *Options {
	c := *o
	c.Auth = cloneAuth(o.Auth)
	if o.TLS != nil {
		t := cloneTLS(*o.TLS)
		c.TLS = &t
	}
	c.Cluster = o.Cluster.clone()
	c.Gateway = o.Gateway.clone()
	c.LeafNodes = o.LeafNodes.clone()
	c.MQTT = o.MQTT.clone()
	c.WebSocket = o.WebSocket.clone()
	c.Operator = o.Operator.clone()
	c.Accounts = nil
	for _, a := range o.Accounts {
		if a == nil { // Validate says so
			c.Accounts = append(c.Accounts, nil)
			continue
		}
		one := *a
		one.Mappings = cloneMappings(a.Mappings)
		one.Exports, one.Imports = cloneExports(a.Exports), cloneImports(a.Imports)
		if a.JetStream != nil {
			s := *a.JetStream
			s.Tiers = maps.Clone(s.Tiers)
			one.JetStream = &s
		}
		c.Accounts = append(c.Accounts, &one)
	}
	c.Mappings = cloneMappings(o.Mappings)
	c.OCSP.URLs = slices.Clone(o.OCSP.URLs)
	c.Tags, c.AllowedAlgorithms = slices.Clone(o.Tags), slices.Clone(o.AllowedAlgorithms)
	c.Metadata, c.DefaultDomains = maps.Clone(o.Metadata), maps.Clone(o.DefaultDomains)
	c.FeatureFlags = maps.Clone(o.FeatureFlags)
	c.Later = slices.Clone(o.Later)
	c.LaterKeys = slices.Clone(o.LaterKeys)
	c.Warnings = slices.Clone(o.Warnings)
	c.Notes = slices.Clone(o.Notes)
	c.places = maps.Clone(o.places)
	c.defined = slices.Clone(o.defined)
	return &c
}

func cloneExports(list []*Export) (clone []*Export) {
	for _, x := range list {
		if x == nil { // Validate says so
			clone = append(clone, nil)
			continue
		}
		one := *x
		one.Accounts = slices.Clone(x.Accounts)
		if x.Latency != nil {
			l := *x.Latency
			one.Latency = &l
		}
		clone = append(clone, &one)
	}
	return clone
}

func cloneImports(list []*Import) (clone []*Import) {
	for _, i := range list {
		if i != nil {
			one := *i
			i = &one
		}
		clone = append(clone, i)
	}
	return clone
}

// cloneAuth keeps permissions that users share one value: they are compiled once each, and
// those of an account may be long and its users many.
func cloneAuth(a authn.Config) authn.Config {
	cloned := make(map[*perm.Permissions]*perm.Permissions)
	permissionsOf := func(p *perm.Permissions) *perm.Permissions {
		c, ok := cloned[p]
		if !ok {
			c = clonePermissions(p)
			cloned[p] = c
		}
		return c
	}
	users := a.Users
	a.Users = nil
	for _, u := range users {
		if u == nil {
			a.Users = append(a.Users, nil)
			continue
		}
		one := *u
		one.Permissions = permissionsOf(u.Permissions)
		one.ConnectionTypes = slices.Clone(u.ConnectionTypes)
		a.Users = append(a.Users, &one)
	}
	a.SingleUserPermissions = permissionsOf(a.SingleUserPermissions)
	a.TrustedProxies = slices.Clone(a.TrustedProxies)
	if a.Callout != nil {
		c := *a.Callout
		c.Users, c.Accounts = slices.Clone(c.Users), slices.Clone(c.Accounts)
		a.Callout = &c
	}
	issuers := a.OIDC
	a.OIDC = nil
	for _, i := range issuers {
		if i == nil { // Validate says so
			a.OIDC = append(a.OIDC, nil)
			continue
		}
		one := *i
		one.Permissions = permissionsOf(i.Permissions)
		a.OIDC = append(a.OIDC, &one)
	}
	return a
}

func clonePermissions(p *perm.Permissions) *perm.Permissions {
	if p == nil {
		return nil
	}
	c := new(perm.Permissions)
	c.Publish, c.Subscribe = cloneSubjects(p.Publish), cloneSubjects(p.Subscribe)
	if p.Responses != nil {
		one := *p.Responses
		c.Responses = &one
	}
	return c
}

func cloneSubjects(s *perm.Subjects) *perm.Subjects {
	if s == nil {
		return nil
	}
	return &perm.Subjects{Allow: slices.Clone(s.Allow), Deny: slices.Clone(s.Deny)}
}

func cloneTLS(t tlsconf.Options) tlsconf.Options {
	t.Certs, t.Certificates = slices.Clone(t.Certs), slices.Clone(t.Certificates)
	t.Ciphers = slices.Clone(t.Ciphers)
	t.CurvePreferences = slices.Clone(t.CurvePreferences)
	t.PinnedCerts = slices.Clone(t.PinnedCerts)
	if t.ClientCAs != nil { // handshakes read it, and its owner may add to it before a reload
		t.ClientCAs = t.ClientCAs.Clone()
	}
	return t
}

func cloneMappings(rules []mapping.Rule) []mapping.Rule {
	rules = slices.Clone(rules)
	for i := range rules {
		rules[i].Destinations = slices.Clone(rules[i].Destinations)
	}
	return rules
}

// fillTimeouts fills in the time limits of a listener for the TLS handshake and for the login, which includes it.
func fillTimeouts(auth *time.Duration, t *tlsconf.Options) {
	if t != nil {
		fill(&t.Timeout, DefaultTLSTimeout)
		fill(auth, t.Timeout+time.Second)
	}
	fill(auth, DefaultAuthTimeout)
}
