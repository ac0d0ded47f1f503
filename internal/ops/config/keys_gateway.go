package config

import (
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/proto/conflang"
)

// gatewayKey is the gateway block. Of what it says only TLS may change while the server runs.
var gatewayKey = &key{name: "gateway", takes: tMap, doc: "Other clusters that this one is connected to: a message reaches its subscribers there, too.", inner: &gatewayKeys,
	open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return &ctx.(*Options).Gateway }}

var gatewayKeys = schema{title: "gateway", keys: []*key{
	{name: "name", takes: tStr, check: clusterName, doc: "Name of this cluster, the same on all its servers and in the cluster block.", bind: in(func(g *Gateway) any { return &g.Name })},
	{name: "listen", takes: tHostPort | tInt, doc: "Address and port for other clusters; a port alone listens on every address.", set: setIn(func(_ *reader, g *Gateway, v *conflang.Value) { setHostPort(v, &g.Host, &g.Port) })},
	{name: "host", alias: []string{"net"}, takes: tStr, def: "0.0.0.0", doc: "Address to listen on for other clusters.", bind: in(func(g *Gateway) any { return &g.Host })},
	{name: "port", takes: tInt, doc: "Port for other clusters; -1 takes any free port.", bind: in(func(g *Gateway) any { return &g.Port })},
	gatewayAuthorization,
	{name: "tls", takes: tMap, reload: true, lasting: true, doc: "TLS between clusters; both sides present a certificate.", inner: &linkTLSKeys, open: openTLS,
		close: closeLinkTLS(func(ctx any) **tlsconf.Options { return &ctx.(*Gateway).TLS })},
	{name: "advertise", takes: tStr, doc: "Address that the server announces to other clusters instead of the one it listens on.", bind: in(func(g *Gateway) any { return &g.Advertise })},
	{name: "connect_retries", takes: tInt, def: "0", doc: "Retries at intervals of a second for a cluster discovered through another one. Then the intervals grow, and the server gives up after an hour. It never gives up on clusters in gateways.", bind: in(func(g *Gateway) any { return &g.ConnectRetries })},
	{name: "connect_backoff", takes: tBool, def: "false", doc: "Wait longer after each failed attempt, up to 30 seconds.", bind: in(func(g *Gateway) any { return &g.ConnectBackoff })},
	{name: "reject_unknown_cluster", alias: []string{"reject_unknown"}, takes: tBool, def: "false", doc: "Refuse clusters that are not in gateways.", bind: in(func(g *Gateway) any { return &g.RejectUnknown })},
	{name: "compression", takes: tBool | tStr | tMap, def: "accept", doc: "Compression between Dunlin clusters, as in cluster; nats-server has none here.",
		set:   setIn(func(_ *reader, g *Gateway, v *conflang.Value) { setCompression(&g.Compression, v, CompressionFast) }),
		inner: compressionKey.inner},
	{name: "gateways", takes: tArray, doc: "The other clusters. The list may include this one, so that all servers can use the same.", inner: &remoteGatewayKeys,
		open: func(*reader, any, conflang.Pos, string) any { return new(RemoteGateway) },
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			g := ctx.(*Gateway)
			g.Remotes = append(g.Remotes, child.(*RemoteGateway))
		}},
	{name: "ping_interval", takes: tDuration, def: "ping_interval of the server, at most 15s", doc: "Time between two PINGs to another cluster, at most 15 seconds.", advise: func(v *conflang.Value) string {
		if duration(v) > GatewayPingIntervalMax {
			return "longer than the maximum for gateways; 15s is used"
		}
		return ""
	}, bind: in(func(g *Gateway) any { return &g.PingInterval })},
	{name: "ping_max", takes: tInt, def: "ping_max of the server", doc: "Number of unanswered PINGs after which a gateway is closed as stale.", bind: in(func(g *Gateway) any { return &g.MaxPingsOut })},
	{name: "write_deadline", takes: tDuration, def: "write_deadline of the server", doc: "Maximum time for a write to another cluster.", bind: in(func(g *Gateway) any { return &g.WriteDeadline })},
	{name: "write_timeout", takes: tStr, words: writeTimeouts, def: "default", check: exactWord(writeTimeouts), doc: "What happens at the write deadline; the default retries.", bind: in(func(g *Gateway) any { return &g.WriteTimeout })},
}}

var remoteGatewayKeys = schema{title: "gateway.gateways", keys: []*key{
	{name: "name", takes: tStr, doc: "Name of the cluster.", bind: in(func(r *RemoteGateway) any { return &r.Name })},
	{name: "url", takes: tStr, check: checkURLs, doc: "URL of one of its servers. The default port is 7222.", set: setIn(setRemoteURLs)},
	{name: "urls", takes: tStrs, check: checkURLs, doc: "URLs of its servers. One reachable server is enough to find the others.", set: setIn(setRemoteURLs)},
	{name: "tls", takes: tMap, doc: "TLS to this cluster, instead of gateway.tls.", inner: &linkTLSKeys, open: openTLS,
		close: closeLinkTLS(func(ctx any) **tlsconf.Options { return &ctx.(*RemoteGateway).TLS })},
}}

func setRemoteURLs(rd *reader, r *RemoteGateway, v *conflang.Value) {
	for _, s := range strs(v) {
		if u, err := serverURL(s); err == nil { // checkURLs has refused others
			rd.warnOfVariable(v.Pos, u)
			r.URLs = append(r.URLs, u)
		}
	}
}

// closeLinkTLS stores a tls block between servers, which show each other their certificates.
func closeLinkTLS(at func(ctx any) **tlsconf.Options) func(r *reader, ctx, child any, _ conflang.Pos) {
	return func(r *reader, ctx, child any, _ conflang.Pos) {
		t := child.(*tlsBlock)
		r.checkTLS(t)
		t.Verify = true // in both directions, whatever the file says
		*at(ctx) = &t.Options
	}
}

var gatewayAuthorization = func() *key {
	k := *linkAuthorization("gateways")
	checked := k.close
	k.close = func(r *reader, ctx, child any, at conflang.Pos) {
		checked(r, ctx, child, at)
		b, g := child.(*authBlock), ctx.(*Gateway)
		g.Username, g.Password, g.AuthTimeout = b.user, b.pass, b.timeout
		g.ClosedBy = b.closesLink()
	}
	return &k
}()
