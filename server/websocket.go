package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"dunlin/internal/base/task"
	"dunlin/internal/base/websocket"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// webSocket is the listener for WebSocket connections.
type webSocket struct {
	listener
	host     listenerHost
	clients  *clientTable
	leaves   *leafnode.Nodes // nil without leaf nodes
	paths    []webPath
	upgrades atomic.Pointer[conn.Upgrades]
}

// webPath is a path of the WebSocket port that does not serve NATS clients.
type webPath struct {
	path     string
	protocol string                // the subprotocol in the response, "" for none
	serve    func(*conn.WebSocket) // takes over the connection; nil if the protocol is not configured
}

// webPaths lists the other protocols over WebSocket. They are matched by the end of the path, because a proxy in front of
// the server may have added a prefix. serve creates its connection from the WebSocket's Conn, and passes the WebSocket
// to Use before it reads.
func (s *Server) webPaths() []webPath {
	var serveMQTT func(*conn.WebSocket)
	if s.mqtt.on {
		serveMQTT = s.mqtt.admitWebSocket
	}
	return []webPath{
		{path: "/mqtt", protocol: "mqtt", serve: serveMQTT},
		{path: "/leafnode", serve: s.webSocket.admitLeaf},
	}
}

// admitLeaf serves w as a leaf node. Like nats-server, it closes w if there is no listener for leaf nodes.
func (p *webSocket) admitLeaf(w *conn.WebSocket) {
	if p.leaves != nil && p.leaves.Addr() != nil {
		p.leaves.AdmitWeb(w)
		return
	}
	p.log.Error("Not configured to accept leaf node connections", "from", w.RemoteAddr())
	p.logClose("leaf node over WebSocket", w.Close())
}

// compile prepares the websocket block.
func (p *webSocket) compile(r *rules) error {
	o := &r.opts.WebSocket
	if !o.Enabled() {
		return nil
	}
	u := &conn.Upgrades{Timeout: o.HandshakeTimeout, Rules: &websocket.Rules{
		Secure: o.TLS != nil, SameOrigin: o.SameOrigin, Deflate: o.Compression, Headers: make(http.Header),
	}}
	for name, value := range o.Headers {
		u.Rules.Headers[name] = []string{value}
	}
	for _, text := range o.Origins {
		from, err := websocket.ParseOrigin(text)
		if err != nil {
			return fmt.Errorf("websocket: allowed_origins: %q: %w", text, err)
		}
		u.Rules.Origins = append(u.Rules.Origins, from)
	}
	auth := r.opts.Auth
	auth.VerifyAndMap = o.TLS != nil && o.TLS.VerifyAndMap
	if own := &o.Auth; own.Replaces() {
		auth.Username, auth.Password, auth.Token, auth.NoAuthUser = own.Username, own.Password, own.Token, own.NoAuthUser
		if own.Token != "" {
			auth.Username, auth.Password = "", ""
		}
	}
	policy, err := p.compilePolicy(r, "websocket.tls", o.TLS, &auth)
	if err != nil {
		return fmt.Errorf("websocket: %w", err)
	}
	u.TLS, u.Pins = policy.tls, policy.pins
	r.then(func() { p.upgrades.Store(u) })
	return nil
}

// configure derives the configuration for WebSocket clients from cfg, which is that of the client port.
func (p *webSocket) configure(cfg *client.Config, o *WebSocket) {
	web := p.policy.Load().derive(*cfg)
	if o.Auth.Timeout > 0 {
		web.AuthTimeout = o.Auth.Timeout
	}
	web.PingInterval = o.PingInterval
	web.TLS, web.TLSFirst, web.AllowNonTLS = nil, false, false // the TLS handshake is done before the client exists
	i := &web.Info
	i.Host, i.Port = o.Host, p.port(o.Port)
	i.AuthRequired = web.Auth.Required()
	i.TLSRequired, i.TLSAvailable = o.TLS != nil, o.TLS != nil
	i.TLSVerify = o.TLS != nil && (o.TLS.Verify || o.TLS.VerifyAndMap)
	i.ConnectURLs, i.WSConnectURLs = i.WSConnectURLs, nil
	p.host.config.Store(web)
}

// open opens the port. This happens early, because its address is announced to other servers.
func (p *webSocket) open(opts *Options) error {
	o := &opts.WebSocket
	if !o.Enabled() {
		return nil
	}
	if err := p.bind(o.Host, o.Port); err != nil {
		return err
	}
	p.infoChanged()
	return nil
}

// listen accepts connections if the port is open.
func (p *webSocket) listen(opts *Options) error {
	at := p.addr()
	if at == nil {
		return nil
	}
	p.log.Info("Listening for websocket clients on " + webScheme(&opts.WebSocket) + where(opts.WebSocket.Host, at))
	p.accept(func(nc net.Conn) {
		if !p.clients.expect(maxConns(p.opts.Load().MaxConn)) {
			p.log.Error(fmt.Sprintf("%s - websocket handshake error: %s", nc.RemoteAddr(), wire.TextMaxConnections))
			p.logClose("refused WebSocket client", nc.Close())
			return
		}
		upgrade := func(ctx context.Context) {
			var serve func()
			if p.group.Contain(task.Connection, nc.RemoteAddr().String, func() { serve = p.handshake(ctx, nc) }) != nil {
				p.logClose("refused WebSocket client", nc.Close())
			} else if serve != nil {
				serve()
			}
		}
		if !p.group.Go("upgrade", upgrade) {
			p.logClose("refused WebSocket client", nc.Close())
		}
	})
	return nil
}

func webScheme(o *WebSocket) string {
	if o.TLS != nil {
		return "wss://"
	}
	return "ws://"
}

// reload accepts connections if the websocket block is new. ReloadOptions has already opened the port.
func (p *webSocket) reload(old, opts *Options) {
	if !old.WebSocket.Enabled() {
		_ = p.listen(opts) // it never fails; only the table of subsystems needs the result
	}
}

// handshake answers the HTTP request on nc. It returns the function that serves the connection, or nil after a refusal.
func (p *webSocket) handshake(ctx context.Context, nc net.Conn) (serve func()) {
	defer p.clients.arrived()
	w, err := p.upgrades.Load().Asked(ctx, nc)
	if err != nil {
		p.logUpgrade(nc, err)
		return nil
	}
	to := webPath{serve: p.admitClient}
	for _, other := range p.paths {
		if strings.HasSuffix(w.Request.URL.Path, other.path) {
			to = other
		}
	}
	if to.serve == nil {
		p.log.Error(fmt.Sprintf("%s - websocket handshake error: %s is not served here", nc.RemoteAddr(), to.path))
		p.logClose("refused WebSocket client", w.Refuse(http.StatusNotFound))
		return nil
	}
	if err := w.Grant(to.protocol); err != nil {
		p.logUpgrade(nc, err)
		return nil
	}
	return func() { to.serve(w) }
}

// logUpgrade logs why nc did not become a WebSocket connection. It is not an error if the other side, such as a health
// check, connects without sending anything.
func (p *webSocket) logUpgrade(nc net.Conn, err error) {
	say := p.log.Debug
	var refused *websocket.Refusal
	if errors.As(err, &refused) {
		say = p.log.Error
	}
	say(fmt.Sprintf("%s - websocket handshake error: %v", nc.RemoteAddr(), err))
}

// admitClient serves w as a NATS client, which may log in with cookies.
func (p *webSocket) admitClient(w *conn.WebSocket) {
	o := &p.opts.Load().WebSocket
	p.host.admitWebSocket(w, client.Cookies{User: o.UserCookie, Password: o.PasswordCookie, Token: o.TokenCookie, JWT: o.JWTCookie})
}

func (p *webSocket) warn(opts *Options) {
	o := &opts.WebSocket
	if !o.Enabled() {
		return
	}
	if ip := net.ParseIP(o.Host); o.TLS == nil && !(ip != nil && ip.IsLoopback()) {
		p.log.Warn("Websocket not configured with TLS. DO NOT USE IN PRODUCTION!")
	}
	if why := opts.UselessCookie(); why != "" {
		p.log.Warn(why)
	}
}

func (p *webSocket) report(opts *Options, v *sysapi.Varz) {
	o := &opts.WebSocket
	if !o.Enabled() {
		return
	}
	w := &v.Websocket
	w.Host, w.Port, w.Advertise, w.NoTLS = o.Host, p.port(o.Port), o.Advertise, o.NoTLS
	w.NoAuthUser, w.JWTCookie, w.AuthTimeoutSeconds = o.Auth.NoAuthUser, o.JWTCookie, o.Auth.Timeout.Seconds()
	w.SameOrigin, w.AllowedOrigins, w.Compression = o.SameOrigin, o.Origins, o.Compression
	if o.HandshakeTimeout != config.DefaultHandshakeTimeout { // nats-server only shows configured values
		w.HandshakeTimeoutNanos = int64(o.HandshakeTimeout)
	}
	p.clients.each(func(c *client.Client) {
		if c.Type() == client.WebSocket {
			w.Connections++
		}
	})
	if o.TLS != nil {
		w.TLSMap, w.TLSPinnedCerts = o.TLS.VerifyAndMap, o.TLS.PinnedCerts
		w.TLSOCSPPeerVerify = status.ChecksRevocation(o.TLS)
		w.TLSCertNotAfter = status.EarliestExpiry(p.upgrades.Load().TLS)
	}
}

// WebSocketAddr is the address at which WebSocket clients are accepted, nil if there is none.
func (s *Server) WebSocketAddr() net.Addr { return s.webSocket.addr() }

// WebSocketURL is a URL for WebSocket clients on this machine, such as "ws://127.0.0.1:8080"; with TLS it begins with
// "wss://". It is "" if there is no listener for them.
func (s *Server) WebSocketURL() string {
	o := &s.opts.Load().WebSocket
	if !o.Enabled() {
		return ""
	}
	return localURL(webScheme(o), o.Host, s.webSocket.port(o.Port))
}
