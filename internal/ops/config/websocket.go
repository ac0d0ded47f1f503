package config

import (
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/websocket"
)

// WebSocket is the websocket block: the listener for clients over WebSocket. Its zero value is none.
type WebSocket struct {
	Host      string // address to listen on; default "0.0.0.0"
	Port      int    // 0 = none; -1 = any free port
	Advertise string // "host" or "host:port" that WebSocket clients are told instead

	// One of them is needed. With both there is TLS.
	TLS   *tlsconf.Options
	NoTLS bool

	SameOrigin       bool     // a page must come from the host and port that it connects to
	Origins          []string // that a page may have, such as "https://example.com"; none = any
	Compression      bool
	HandshakeTimeout time.Duration     // until a connection is one of WebSocket; default 2 seconds
	PingInterval     time.Duration     // default: that of the server
	Headers          map[string]string // of the response to a client that asks for WebSocket

	Auth ListenerAuth
	// Cookies with what a client's CONNECT does not say; "" = none.
	UserCookie, PasswordCookie, TokenCookie, JWTCookie string
}

// ListenerAuth is what a listener has instead of the server's single user, token and NoAuthUser.
// Its zero value changes nothing; one of Username, Token and NoAuthUser replaces all of them.
type ListenerAuth struct {
	Username, Password string
	Token              string // counts if both are given
	NoAuthUser         string
	Timeout            time.Duration // default: that of the server
}

// Replaces reports whether the server's own are replaced.
func (a *ListenerAuth) Replaces() bool {
	return a.Username != "" || a.Token != "" || a.NoAuthUser != ""
}

// DefaultHandshakeTimeout is that of a request for WebSocket.
const DefaultHandshakeTimeout = 2 * time.Second

// Enabled says whether there is a listener for WebSocket.
func (w *WebSocket) Enabled() bool { return w.Port != 0 }

func (w *WebSocket) setDefaults(o *Options) {
	if !w.Enabled() {
		return
	}
	fill(&w.Host, DefaultHost)
	fill(&w.HandshakeTimeout, DefaultHandshakeTimeout)
	fill(&w.PingInterval, o.PingInterval)
	if w.TLS != nil {
		fill(&w.TLS.Timeout, DefaultTLSTimeout)
	}
}

func (w WebSocket) clone() WebSocket {
	w.TLS = cloneTLSOf(w.TLS)
	w.Origins = slices.Clone(w.Origins)
	w.Headers = maps.Clone(w.Headers)
	return w
}

// UselessCookie warns of a jwt_cookie where nobody logs in with a JWT; "" if there is none.
func (o *Options) UselessCookie() string {
	if o.WebSocket.JWTCookie == "" || o.Operator.On() || len(o.Auth.OIDC) > 0 || o.Auth.Callout != nil || o.Auth.Custom != nil {
		return ""
	}
	return Problem{Pos: o.places["websocket.jwt_cookie"], Msg: "websocket.jwt_cookie has no effect: users show JWTs only in operator mode, to issuers of OpenID Connect and to auth callout; use user_cookie and pass_cookie, or token_cookie"}.String()
}

// websocket looks at the websocket block as a whole.
func (v *validation) websocket() {
	w := &v.o.WebSocket
	if !w.Enabled() {
		return
	}
	v.port("websocket.port", w.Port)
	v.advertise("websocket.advertise", w.Advertise)
	switch {
	case w.TLS == nil && !w.NoTLS:
		v.fail("websocket", "websocket has no TLS; expected a tls block, or no_tls: true")
	case w.TLS != nil && !w.TLS.Shows():
		v.fail("websocket.tls", "websocket.tls has no certificate, and no client could connect; expected cert_file and key_file")
	}
	for _, o := range w.Origins {
		if _, err := websocket.ParseOrigin(o); err != nil {
			v.fail("websocket.allowed_origins", "websocket.allowed_origins has %q; expected the form https://host:port", o)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.Headers)) {
		if !websocket.MayAdd(name) {
			v.fail("websocket.headers", "websocket.headers has %q, which is part of HTTP or of WebSocket itself; expected another name", name)
		}
	}
	v.atLeastZero("websocket.handshake_timeout", w.HandshakeTimeout < 0, w.HandshakeTimeout)
	v.atLeastZero("websocket.ping_interval", w.PingInterval < 0, w.PingInterval)
	v.listenerAuth("websocket", &w.Auth)
}

// listenerAuth looks at what a listener has instead of the server's credentials.
func (v *validation) listenerAuth(block string, a *ListenerAuth) {
	users := len(v.o.Auth.Users) > 0
	if name := a.NoAuthUser; name != "" && findUser(&v.o.Auth, name) == nil {
		v.fail(block+".no_auth_user", "%s.no_auth_user is %q, which is not in the configuration; expected a user of authorization or of an account", block, name)
	}
	if a.Username != "" && users || a.Token != "" && users {
		v.fail(block+".authorization", "%s.authorization has credentials, but the server has users; expected those to be enough, or no users", block)
	}
	v.secret(block+".authorization", block+".authorization.password", a.Password)
	v.secret(block+".authorization", block+".authorization.token", a.Token)
}
