package config

import (
	"dunlin/internal/proto/conflang"
)

// websocketKey is the websocket block. Of what it says only TLS may change while the server runs.
var websocketKey = &key{name: "websocket", alias: []string{"ws"}, takes: tMap, doc: "Clients over WebSocket, such as pages in a browser.", inner: &websocketKeys,
	open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return &ctx.(*Options).WebSocket }}

var websocketKeys = schema{title: "websocket", keys: []*key{
	{name: "listen", takes: tHostPort | tInt, doc: "Address and port for WebSocket clients; a port alone listens on every address.", set: setIn(func(_ *reader, w *WebSocket, v *conflang.Value) { setHostPort(v, &w.Host, &w.Port) })},
	{name: "host", alias: []string{"net"}, takes: tStr, def: "0.0.0.0", doc: "Address to listen on for WebSocket clients.", bind: in(func(w *WebSocket) any { return &w.Host })},
	{name: "port", takes: tInt, doc: "Port for WebSocket clients; -1 takes any free port.", bind: in(func(w *WebSocket) any { return &w.Port })},
	{name: "advertise", takes: tStr, doc: "Address that the server announces to WebSocket clients instead of the one it listens on.", bind: in(func(w *WebSocket) any { return &w.Advertise })},
	{name: "no_tls", takes: tBool, def: "false", doc: "Serve without TLS. One of tls and no_tls is needed.", bind: in(func(w *WebSocket) any { return &w.NoTLS })},
	{name: "tls", takes: tMap, reload: true, lasting: true, doc: "TLS for WebSocket clients.", inner: &tlsKeys, open: openTLS,
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			t := child.(*tlsBlock)
			r.checkTLS(t)
			ctx.(*WebSocket).TLS = &t.Options
		}},
	{name: "same_origin", takes: tBool, def: "false", doc: "A page may connect only if it comes from the host and port that it connects to.", bind: in(func(w *WebSocket) any { return &w.SameOrigin })},
	{name: "allowed_origins", alias: []string{"allowed_origin", "allow_origins", "allow_origin", "origins", "origin"}, takes: tStrOrs, def: "any", doc: "Where a page that connects may come from, such as https://example.com. Clients that are not in a browser have no origin, and may connect.", bind: in(func(w *WebSocket) any { return &w.Origins })},
	{name: "compression", alias: []string{"compress"}, takes: tBool, def: "false", doc: "Compress messages for clients that can do that.", bind: in(func(w *WebSocket) any { return &w.Compression })},
	{name: "handshake_timeout", takes: tInt | tDur, def: "2s", doc: "Time for a connection until it is one of WebSocket, TLS included; numbers are seconds.", set: setIn(func(_ *reader, w *WebSocket, v *conflang.Value) { w.HandshakeTimeout = duration(v) })},
	{name: "jwt_cookie", takes: tStr, doc: "Cookie with the user's JWT, for clients whose CONNECT has none.", bind: in(func(w *WebSocket) any { return &w.JWTCookie })},
	{name: "user_cookie", takes: tStr, doc: "Cookie with the user name, for clients whose CONNECT has none.", bind: in(func(w *WebSocket) any { return &w.UserCookie })},
	{name: "pass_cookie", takes: tStr, doc: "Cookie with the password, for clients whose CONNECT has none.", bind: in(func(w *WebSocket) any { return &w.PasswordCookie })},
	{name: "token_cookie", takes: tStr, doc: "Cookie with the token, for clients whose CONNECT has none.", bind: in(func(w *WebSocket) any { return &w.TokenCookie })},
	{name: "headers", takes: tMap, doc: "Headers of the response to a client that asks for WebSocket.", inner: &schema{title: "websocket.headers", free: &key{name: "<header>", takes: tStr, doc: "Any header but those of HTTP and WebSocket themselves."}},
		set: setIn(func(_ *reader, w *WebSocket, v *conflang.Value) {
			w.Headers = make(map[string]string, v.Map.Len())
			for _, e := range v.Map.Entries() {
				w.Headers[e.Key] = e.Value.Str
			}
		})},
	{name: "ping_interval", takes: tDuration, def: "ping_interval of the server", doc: "Time between two PINGs to an idle WebSocket client.", bind: in(func(w *WebSocket) any { return &w.PingInterval })},
	listenerAuthorization("WebSocket clients", func(ctx any) *ListenerAuth { return &ctx.(*WebSocket).Auth }),
	{name: "no_auth_user", takes: tStr, doc: "User of WebSocket clients and leaf nodes that present no credentials.", bind: in(func(w *WebSocket) any { return &w.Auth.NoAuthUser })},
}}

// listenerAuthorization is the block of a listener for clients that does not have to share the
// credentials of the authorization block.
func listenerAuthorization(who string, auth func(ctx any) *ListenerAuth) *key {
	return &key{name: "authorization", alias: []string{"authentication"}, takes: tMap, open: openAuthBlock,
		doc:   "Credentials of " + who + ", instead of the single user or token of the server. Users are always those of the server.",
		inner: &schema{title: "authorization of a listener", keys: only(authorizationKeys.keys, "user", "password", "token", "timeout")},
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			a, b := auth(ctx), child.(*authBlock)
			a.Username, a.Password, a.Token, a.Timeout = b.user, b.pass, b.token, b.timeout
		}}
}
