package config

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"github.com/nats-io/nkeys"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/conflang"
	"dunlin/internal/proto/subject"
)

// leafKey is the leafnodes block. While the server runs, remotes may come and go; the port may not.
var leafKey = &key{name: "leafnodes", alias: []string{"leaf"}, takes: tMap, doc: "Servers at the edge. Those that connect here, and hubs that this server connects to: see [leaf nodes](leafnodes.md).", inner: &leafKeys,
	open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return &ctx.(*Options).LeafNodes }}

var leafKeys = schema{title: "leafnodes", keys: []*key{
	{name: "listen", takes: tHostPort | tInt, doc: "Address and port for leaf nodes; a port alone listens on every address.", set: setIn(func(_ *reader, l *LeafNodes, v *conflang.Value) { setHostPort(v, &l.Host, &l.Port) })},
	{name: "host", alias: []string{"net"}, takes: tStr, def: "0.0.0.0", doc: "Address to listen on for leaf nodes.", bind: in(func(l *LeafNodes) any { return &l.Host })},
	{name: "port", takes: tInt, def: "none", doc: "Port for leaf nodes; -1 takes any free port.", bind: in(func(l *LeafNodes) any { return &l.Port })},
	leafAuthorization,
	{name: "remotes", reload: true, takes: tArray, doc: "Hubs that this server connects to as a leaf node.", inner: &leafRemoteKeys,
		open: func(*reader, any, conflang.Pos, string) any { return new(RemoteLeaf) },
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			l := ctx.(*LeafNodes)
			l.Remotes = append(l.Remotes, child.(*RemoteLeaf))
		}},
	{name: "reconnect", alias: []string{"reconnect_delay", "reconnect_interval"}, takes: tDuration, def: "1s", doc: "Wait before a hub is connected to again; up to a quarter is added at random.", bind: in(func(l *LeafNodes) any { return &l.Reconnect })},
	{name: "tls", takes: tMap, reload: true, lasting: true, doc: "TLS for leaf nodes that connect here.", inner: &linkTLSKeys, open: openTLS,
		close: closeLeafTLS(func(ctx any) **tlsconf.Options { return &ctx.(*LeafNodes).TLS })},
	{name: "advertise", alias: []string{"leafnode_advertise"}, takes: tStr, doc: "Address that the server announces to leaf nodes.", bind: in(func(l *LeafNodes) any { return &l.Advertise })},
	{name: "no_advertise", takes: tBool, def: "false", doc: "Announce no address to leaf nodes.", bind: in(func(l *LeafNodes) any { return &l.NoAdvertise })},
	{name: "min_version", alias: []string{"minimum_version"}, takes: tStr, check: checkLeafVersion, bind: in(func(l *LeafNodes) any { return &l.MinVersion }), doc: "Oldest accepted version of a leaf node, at least 2.8.0."},
	{name: "compression", reload: true, takes: tBool | tStr | tMap, def: "s2_auto", doc: "Compression for leaf nodes that connect here: off, accept, s2_fast, s2_better, s2_best or s2_auto (on); or a map.",
		set:   setIn(func(_ *reader, l *LeafNodes, v *conflang.Value) { setCompression(&l.Compression, v, CompressionAuto) }),
		inner: compressionKey.inner},
	{name: "isolate_leafnode_interest", alias: []string{"isolate"}, takes: tBool, def: "false", doc: "Do not announce the interest of one leaf node to others: see [leaf nodes](leafnodes.md#isolation).", bind: in(func(l *LeafNodes) any { return &l.Isolate })},
	{name: "dial_timeout", takes: tDuration, def: "1s", doc: "Time to connect to a hub, for remotes that do not set it.", bind: in(func(l *LeafNodes) any { return &l.DialTimeout })},
	{name: "ping_interval", takes: tDuration, def: "ping_interval of the server, at most 10s", doc: "Time between two PINGs to a leaf node or hub.", bind: in(func(l *LeafNodes) any { return &l.PingInterval })},
	{name: "ping_max", takes: tInt, def: "ping_max of the server", doc: "Number of unanswered PINGs after which the connection is closed as stale.", bind: in(func(l *LeafNodes) any { return &l.MaxPingsOut })},
	{name: "write_deadline", takes: tDuration, def: "write_deadline of the server", doc: "Maximum time for a write.", bind: in(func(l *LeafNodes) any { return &l.WriteDeadline })},
	{name: "write_timeout", takes: tStr, words: writeTimeouts, def: "default", check: exactWord(writeTimeouts), doc: "What happens at the write deadline; the default retries.", bind: in(func(l *LeafNodes) any { return &l.WriteTimeout })},
}}

func checkLeafVersion(v *conflang.Value) string {
	var major, minor, patch int
	if n, err := fmt.Sscanf(v.Str+".", "%d.%d.%d.", &major, &minor, &patch); err != nil || n != 3 {
		return fmt.Sprintf("%q is not a version; expected the form 2.8.0", v.Str)
	}
	if major < 2 || major == 2 && minor < 8 {
		return v.Str + " is too old; expected at least 2.8.0"
	}
	return ""
}

var leafRemoteKeys = schema{title: "leafnodes.remotes", keys: []*key{
	{name: "urls", alias: []string{"url"}, takes: tStrOrs, check: checkURLs, doc: "URLs of the hub's servers, with credentials if it asks for them. The default port is 7422.", set: func(r *reader, ctx any, e *conflang.Entry) {
		remote := ctx.(*RemoteLeaf)
		for _, s := range strs(e.Value) {
			u, err := serverURL(s)
			if err != nil {
				continue // checkURLs has refused it
			}
			r.warnOfVariable(e.Value.Pos, u)
			remote.URLs = append(remote.URLs, u)
		}
	}},
	{name: "account", alias: []string{"local"}, takes: tStr, def: "$G", doc: "Local account that is connected.", bind: in(func(r *RemoteLeaf) any { return &r.Account })},
	{name: "credentials", alias: []string{"creds"}, takes: tStr, doc: "File with user JWT and seed.", bind: in(func(r *RemoteLeaf) any { return &r.Credentials })},
	{name: "nkey", alias: []string{"seed"}, takes: tStr, secret: true, check: validSeed, doc: "Seed to authenticate with.", bind: in(func(r *RemoteLeaf) any { return &r.Nkey })},
	{name: "tls", takes: tMap, doc: "TLS to this hub. Without it TLS is used, too, if the hub or a URL tls:// asks for it.", inner: &linkTLSKeys, open: openTLS,
		close: closeLeafTLS(func(ctx any) **tlsconf.Options { return &ctx.(*RemoteLeaf).TLS })},
	{name: "hub", restart: true, takes: tBool, def: "false", doc: "This side is the hub, although it connects.", bind: in(func(r *RemoteLeaf) any { return &r.Hub })},
	{name: "deny_imports", restart: true, alias: []string{"deny_import"}, takes: tStrOrs, check: checkSubjects, doc: "Subjects whose messages do not come from the hub.", bind: in(func(r *RemoteLeaf) any { return &r.DenyImports })},
	{name: "deny_exports", restart: true, alias: []string{"deny_export"}, takes: tStrOrs, check: checkSubjects, doc: "Subjects whose messages do not go to the hub.", bind: in(func(r *RemoteLeaf) any { return &r.DenyExports })},
	{name: "ws_compression", restart: true, alias: []string{"websocket_compression", "ws_compress", "websocket_compress"}, takes: tBool, def: "false", doc: "Compress over WebSocket, if the hub does.", bind: in(func(r *RemoteLeaf) any { return &r.WebSocketCompression })},
	{name: "ws_no_masking", restart: true, alias: []string{"websocket_no_masking"}, takes: tBool, def: "false", doc: "Do not mask over WebSocket, if the hub agrees.", bind: in(func(r *RemoteLeaf) any { return &r.WebSocketNoMasking })},
	{name: "jetstream_cluster_migrate", restart: true, alias: []string{"js_cluster_migrate"}, takes: tBool | tMap, doc: "Have other servers of the cluster lead the streams while the hub cannot be reached from here.",
		inner: &schema{title: "jetstream_cluster_migrate", keys: []*key{
			{name: "leader_migrate_delay", alias: []string{"delay"}, takes: tDuration, doc: "How long the hub must be out of reach."},
		}}, set: setIn(func(_ *reader, r *RemoteLeaf, v *conflang.Value) {
			if r.Migrate = v.Kind == conflang.Object || v.Bool; v.Kind != conflang.Object {
				return
			}
			if e := v.Map.GetFold("leader_migrate_delay", "delay"); e != nil {
				r.MigrateDelay = duration(e.Value)
			}
		})},
	{name: "first_info_timeout", restart: true, takes: tDuration, def: "5s", doc: "Time for the first INFO of the hub.", bind: in(func(r *RemoteLeaf) any { return &r.FirstInfoTimeout })},
	{name: "dial_timeout", restart: true, takes: tDuration, def: "dial_timeout of leafnodes", doc: "Time to connect.", bind: in(func(r *RemoteLeaf) any { return &r.DialTimeout })},
	{name: "compression", takes: tBool | tStr | tMap, def: "s2_auto", doc: "Compression to this hub, with the same modes.",
		set:   setIn(func(_ *reader, r *RemoteLeaf, v *conflang.Value) { setCompression(&r.Compression, v, CompressionAuto) }),
		inner: compressionKey.inner},
	{name: "proxy", restart: true, takes: tMap, doc: "HTTP proxy through which the hub is reached.", inner: &leafProxyKeys,
		open:  func(*reader, any, conflang.Pos, string) any { return new(LeafProxy) },
		close: func(_ *reader, ctx, child any, _ conflang.Pos) { ctx.(*RemoteLeaf).Proxy = child.(*LeafProxy) }},
	{name: "disabled", takes: tBool, def: "false", doc: "Do not connect.", bind: in(func(r *RemoteLeaf) any { return &r.Disabled })},
	{name: "no_randomize", restart: true, alias: []string{"dont_randomize"}, takes: tBool, def: "false", doc: "Try the URLs in order.", bind: in(func(r *RemoteLeaf) any { return &r.NoRandomize })},
	{name: "ignore_discovered_servers", restart: true, takes: tBool, def: "false", doc: "Connect to the configured URLs only, and not to other servers that the hub announces.", bind: in(func(r *RemoteLeaf) any { return &r.IgnoreDiscoveredServers })},
	{name: "isolate_leafnode_interest", restart: true, alias: []string{"isolate"}, takes: tBool, def: "false", doc: "Do not announce the interest of other leaf nodes to this hub.", bind: in(func(r *RemoteLeaf) any { return &r.Isolate })},
	{name: "request_isolation", restart: true, takes: tBool, def: "false", doc: "Ask the hub not to announce the interest of other leaf nodes here.", bind: in(func(r *RemoteLeaf) any { return &r.RequestIsolation })},
}}

var leafProxyKeys = schema{title: "proxy", keys: []*key{
	{name: "url", takes: tStr, check: checkProxyURL, doc: "URL of the proxy, http or https.", set: setIn(func(_ *reader, p *LeafProxy, v *conflang.Value) {
		if u, err := url.Parse(v.Str); err == nil {
			p.URL = u
		}
	})},
	{name: "username", takes: tStr, doc: "User at the proxy.", bind: in(func(p *LeafProxy) any { return &p.Username })},
	{name: "password", takes: tStr, secret: true, doc: "Password at the proxy.", bind: in(func(p *LeafProxy) any { return &p.Password })},
	{name: "timeout", takes: tDuration, def: "10s", doc: "Time to connect through the proxy.", bind: in(func(p *LeafProxy) any { return &p.Timeout })},
	{name: "tls", takes: tMap, doc: "TLS to the proxy, if its URL is https.", inner: &linkTLSKeys, open: openTLS,
		close: closeLeafTLS(func(ctx any) **tlsconf.Options { return &ctx.(*LeafProxy).TLS })},
}}

// closeLeafTLS stores a tls block. Only the hub has to show a certificate.
func closeLeafTLS(at func(ctx any) **tlsconf.Options) func(r *reader, ctx, child any, at conflang.Pos) {
	return func(r *reader, ctx, child any, _ conflang.Pos) {
		t := child.(*tlsBlock)
		r.checkTLS(t)
		*at(ctx) = &t.Options
	}
}

func checkSubjects(v *conflang.Value) string {
	for _, s := range strs(v) {
		if !subject.Valid(s) {
			return fmt.Sprintf("%q is not a valid subject; expected tokens between points, without blanks", s)
		}
	}
	return ""
}

func validSeed(v *conflang.Value) string {
	if _, err := nkeys.FromSeed([]byte(v.Str)); err != nil {
		return "not a valid nkey seed; expected SU..."
	}
	return ""
}

func checkProxyURL(v *conflang.Value) string {
	u, err := url.Parse(v.Str)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return "not a proxy URL; expected http://host:port or https://host:port"
	}
	return ""
}

// leafUser is the single user of leaf nodes, beside what every authorization block has.
type leafUser struct {
	*authBlock
	account, nkey string
}

var leafAuthorization = &key{name: "authorization", takes: tMap, doc: "Users of leaf nodes, with their accounts. Without any, leaf nodes log in as clients do.",
	open: func(_ *reader, _ any, at conflang.Pos, _ string) any { return &leafUser{authBlock: &authBlock{at: at}} },
	close: func(r *reader, ctx, child any, _ conflang.Pos) {
		b, l := child.(*leafUser), ctx.(*LeafNodes)
		r.checkAuthBlock(b.authBlock)
		l.AuthTimeout = b.timeout
		l.Auth = authn.Config{ProxyRequired: b.proxyRequired}
		seen := make(map[string]bool)
		for _, u := range b.users {
			if u.Name != "" && seen[u.Name] {
				r.fail(u.at, "user %q of leaf nodes is defined twice; expected each user once", u.Name)
			}
			seen[u.Name] = true
			l.Auth.Users = append(l.Auth.Users, &u.User)
		}
		switch {
		case b.nkey != "":
			l.Auth.Users = append(l.Auth.Users, &authn.User{Nkey: b.nkey, Account: b.account})
		case b.user != "":
			l.Auth.Users = append(l.Auth.Users, &authn.User{Name: b.user, Password: b.pass, Account: b.account})
		}
	},
	inner: &schema{title: "leafnodes.authorization", keys: append([]*key{
		{name: "account", takes: tStr, doc: "Account of the single user.", bind: in(func(b *leafUser) any { return &b.account })},
		{name: "nkey", takes: tStr, doc: "Public nkey of the single user.", check: validKey("a public user nkey", nkeys.IsValidPublicUserKey), bind: in(func(b *leafUser) any { return &b.nkey })},
		{name: "users", takes: tArray, doc: "The users.", inner: &schema{title: "leafnodes.authorization.users", keys: append([]*key{
			{name: "account", takes: tStr, doc: "Account of the user.", bind: in(func(u *userEntry) any { return &u.Account })},
		}, only(userKeys.keys, "user", "password", "proxy_required")...)},
			open: func(_ *reader, _ any, at conflang.Pos, _ string) any { return &userEntry{at: at} },
			close: func(_ *reader, ctx, child any, _ conflang.Pos) {
				b := ctx.(*leafUser)
				b.users = append(b.users, child.(*userEntry))
			}},
	}, ofLeafUser(only(authorizationKeys.keys, "user", "password", "timeout", "proxy_required"))...)}}

// ofLeafUser are rows of the authorization block that belong to a leafUser.
func ofLeafUser(keys []*key) []*key {
	for i, k := range keys {
		own := *k
		if k.set != nil {
			own.set = func(r *reader, ctx any, e *conflang.Entry) { k.set(r, ctx.(*leafUser).authBlock, e) }
		}
		if k.bind != nil {
			own.bind = func(ctx any) any { return k.bind(ctx.(*leafUser).authBlock) }
		}
		keys[i] = &own
	}
	return keys
}

// checkExtension warns if nats-server would try to join the JetStream of a hub without being asked to: in a cluster whose
// system account has a remote. The hub's domain is not known here. An extension_hint has a warning of its own.
func (r *reader) checkExtension() {
	o := r.o
	_, hinted := o.places["jetstream.extension_hint"]
	extends := func(to *RemoteLeaf) bool {
		return to.Account == cmp.Or(o.SystemAccount, "$SYS") && !slices.ContainsFunc(to.DenyImports, func(s string) bool { return subject.Covers(s, "$NRG.>") })
	}
	if o.JetStream && !hinted && (o.Cluster.Enabled() || o.Gateway.Enabled()) && slices.ContainsFunc(o.LeafNodes.Remotes, extends) {
		r.note(o.places["leafnodes.remotes"], "this leaf node keeps its own streams and does not extend the JetStream of its hub, as nats-server would if both have the same domain; give each its own domain, and set jetstream.extension_hint to no_extend")
	}
}
