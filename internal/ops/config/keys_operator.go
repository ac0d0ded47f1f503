package config

import (
	"slices"
	"strings"

	"github.com/nats-io/nkeys"

	"dunlin/internal/proto/conflang"
)

func resolver(field func(r *Resolver) any) func(any) any {
	return opt(func(o *Options) any { return field(&o.Operator.Resolver) })
}

var operatorKeys = []*key{
	{name: "operator", alias: []string{"operators", "roots", "root", "root_operators", "root_operator"}, takes: tStr | tStrs, sometimes: "new JWTs of the same operators", doc: "Operator JWTs, or files that contain them. Accounts and users then come as JWTs.", check: checkOperators,
		set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.Operator.JWTs, _ = operatorJWTs(v) })},
	{name: "trusted_keys", alias: []string{"trusted"}, takes: tStrOrs, doc: "Public nkeys of operators, instead of their JWTs.", check: checkTrustedKeys, bind: opt(func(o *Options) any { return &o.Operator.Keys })},
	{name: "resolver", alias: []string{"account_resolver", "accounts_resolver"}, takes: tStr | tMap, reload: true, lasting: true, doc: "Where account JWTs come from: MEMORY, URL(\"...\"), or a map.", check: checkResolver,
		set: setOpt(func(_ *reader, o *Options, v *conflang.Value) {
			tls := o.Operator.Resolver.TLS
			if o.Operator.Resolver = (Resolver{}); v.Kind == conflang.String {
				o.Operator.Resolver, _ = resolverOf(v.Str)
			}
			o.Operator.Resolver.TLS = tls
		}),
		open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx },
		inner: &schema{title: "resolver", keys: []*key{
			{name: "type", restart: true, takes: tStr, words: []string{"full", "cache", "mem", "memory"}, doc: "full keeps the JWTs of all accounts in dir, cache those that are used; memory has those of resolver_preload.",
				set: setOpt(func(_ *reader, o *Options, v *conflang.Value) {
					if o.Operator.Resolver.Type = ResolverType(strings.ToLower(v.Str)); o.Operator.Resolver.Type == "mem" {
						o.Operator.Resolver.Type = ResolverMemory
					}
				})},
			{name: "dir", restart: true, takes: tStr, doc: "Directory of the JWTs.", bind: resolver(func(r *Resolver) any { return &r.Dir })},
			{name: "limit", takes: tInt, def: "full: no limit; cache: 1000", doc: "Maximum number of JWTs.", bind: resolver(func(r *Resolver) any { return &r.Limit })},
			{name: "ttl", takes: tDur, doc: "How long a cached JWT is kept without being used.", bind: resolver(func(r *Resolver) any { return &r.TTL })},
			{name: "allow_delete", takes: tBool, def: "false", doc: "Operators may delete accounts.", bind: resolver(func(r *Resolver) any { return &r.AllowDelete })},
			{name: "hard_delete", takes: tBool, def: "false", doc: "Remove the JWT of a deleted account, instead of renaming its file.", bind: resolver(func(r *Resolver) any { return &r.HardDelete })},
			{name: "interval", takes: tDuration, def: "1m", doc: "How often servers compare their JWTs.", bind: resolver(func(r *Resolver) any { return &r.Interval })},
			{name: "timeout", takes: tDuration, def: "1.9s", doc: "Time to fetch a JWT.", bind: resolver(func(r *Resolver) any { return &r.Timeout })},
			{name: "url", takes: tAny, doc: "URL of a web server.", ignored: "write resolver: URL(\"...\") instead"},
			{name: "delete", takes: tAny, doc: "Allow deleting accounts.", ignored: "use allow_delete instead"},
		}}},
	{name: "resolver_tls", takes: tMap, reload: true, doc: "TLS to a URL resolver.", inner: &linkTLSKeys, open: openTLS,
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			b := child.(*tlsBlock)
			r.checkTLS(b)
			ctx.(*Options).Operator.Resolver.TLS = &b.Options
		}},
	{name: "resolver_preload", takes: tMap, reload: true, doc: "Account JWTs by account.", set: setOpt(setPreload),
		inner: &schema{title: "resolver_preload", free: &key{name: "<account>", takes: tStr, doc: "JWT of the account.", secret: true, check: checkAccountJWT}}},
	{name: "resolver_pinned_accounts", takes: tStrOrs, nullable: true, reload: true, doc: "The only accounts whose users may connect to this server, beside the system account.", check: validKeys("public account nkeys (A...)", nkeys.IsValidPublicAccountKey),
		bind: opt(func(o *Options) any { return &o.Operator.Pinned })},
	{name: "default_sentinel", takes: tStr, secret: true, reload: true, doc: "User JWT for connections that present none. It must be a bearer token.", bind: opt(func(o *Options) any { return &o.Operator.Sentinel })},
	{name: "allowed_algorithms", takes: tStrOrs, def: "ed25519", reload: true, doc: "Accepted signatures. ed25519 accepts JWTs of versions 1 and 2; ed25519-nkey only version 2. One of them must be in the list: ML-DSA-44, ML-DSA-65 and ML-DSA-87 are not supported, and cause a warning.",
		bind: opt(func(o *Options) any { return &o.AllowedAlgorithms }), set: setOpt(func(r *reader, o *Options, v *conflang.Value) {
			if len(o.AllowedAlgorithms) == 0 {
				r.fail(v.Pos, "allowed_algorithms is empty; expected ed25519 or ed25519-nkey, or no such key")
			}
			if slices.ContainsFunc(o.AllowedAlgorithms, isPostQuantum) {
				r.note(v.Pos, "ML-DSA in allowed_algorithms has no effect: only Ed25519 keys and JWTs are accepted")
			}
		})},
}

func setPreload(_ *reader, o *Options, v *conflang.Value) {
	o.Operator.Preload = make(map[string]string, v.Map.Len())
	for _, e := range v.Map.Entries() {
		o.Operator.Preload[e.Key] = e.Value.Str
	}
}

func checkTrustedKeys(v *conflang.Value) string {
	return validKeys("public operator nkeys (O...)", nkeys.IsValidPublicOperatorKey)(v)
}

func validKeys(expected string, valid func(string) bool) func(*conflang.Value) string {
	return func(v *conflang.Value) string {
		for _, s := range strs(v) {
			if !valid(s) {
				return "an entry is not a valid nkey; expected " + expected
			}
		}
		return ""
	}
}

func checkResolver(v *conflang.Value) string {
	if v.Kind != conflang.String {
		return checkResolverMap(v.Map)
	}
	if _, ok := resolverOf(v.Str); ok {
		return ""
	}
	return "not a resolver; expected MEMORY, URL(\"...\") or a map with type and dir"
}

func checkResolverMap(m *conflang.Map) string {
	kind := m.GetFold("type")
	if kind == nil {
		return "the map has no type; expected full, cache or mem"
	}
	on := func(name string) bool {
		e := m.GetFold(name)
		return e != nil && e.Value.Kind == conflang.Bool && e.Value.Bool
	}
	switch {
	case strings.EqualFold(kind.Value.Str, "full") && m.GetFold("ttl") != nil:
		return "ttl is for type cache only; expected none with type full"
	case on("hard_delete") && !on("allow_delete") && !on("delete"):
		return "hard_delete has no effect without allow_delete; expected both"
	}
	return ""
}
