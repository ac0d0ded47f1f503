package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/websocket"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/mqtt"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// webSocket is the listener for WebSocket.
type webSocket struct {
	upgrades atomic.Pointer[conn.Upgrades]
	auth     atomic.Pointer[authn.Authenticator]
	cfg      atomic.Pointer[client.Config]

	mu       sync.Mutex
	stopped  bool // no port may be opened any more
	listener net.Listener
	port     int           // of listener; kept after that is closed
	accepts  chan struct{} // closed when the accept loop has ended; nil before
}

// webPath is a path of the WebSocket port that does not serve NATS clients.
type webPath struct {
	path     string
	protocol string                // in the response, "" for none
	serve    func(*conn.WebSocket) // takes over the connection; nil: the server does not support this
}

// webPaths are matched by the end of the path, because a proxy in front of the server may have added a prefix. Each
// line is another protocol over WebSocket: serve creates its connection from the WebSocket's Conn, and passes the
// WebSocket to Use before it reads.
func (s *Server) webPaths() []webPath {
	var devices func(*conn.WebSocket)
	if s.mqtt.on {
		devices = s.serveWebMQTT
	}
	return []webPath{
		{path: "/mqtt", protocol: "mqtt", serve: devices},
		{path: "/leafnode", serve: s.serveWebLeaf},
	}
}

// serveWebLeaf serves w as a leaf node. Without a listener for leaf nodes, it is closed, as by nats-server.
func (s *Server) serveWebLeaf(w *conn.WebSocket) {
	if s.LeafNodeAddr() != nil {
		s.leaves.AdmitWeb(w)
		return
	}
	s.log.Error("Not configured to accept leaf node connections", "from", w.RemoteAddr())
	s.logClose("leaf node over WebSocket", w.Close())
}

// compileWebSocket prepares the websocket block.
func (s *Server) compileWebSocket(r *rules) error {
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
	auth.VerifyAndMap = false
	if o.TLS != nil {
		var err error
		if u.TLS, err = r.buildTLS("websocket.tls", ocsp.Client, o.TLS); err != nil {
			return fmt.Errorf("websocket: %w", err)
		}
		if old := s.webSocket.upgrades.Load(); old != nil {
			r.renews("websocket.tls", o.TLS, old.TLS, u.TLS)
		}
		if u.Pins, err = tlsconf.ParsePins(o.TLS.PinnedCerts); err != nil {
			return fmt.Errorf("websocket: %w", err)
		}
		auth.VerifyAndMap = o.TLS.VerifyAndMap
	}
	if own := &o.Auth; own.Replaces() {
		auth.Username, auth.Password, auth.Token, auth.NoAuthUser = own.Username, own.Password, own.Token, own.NoAuthUser
		if own.Token != "" {
			auth.Username, auth.Password = "", ""
		}
	}
	a := r.auth
	if !reflect.DeepEqual(auth, r.opts.Auth) {
		var err error
		if a, err = authn.New(&auth); err != nil {
			return fmt.Errorf("websocket: %w", err)
		}
		s.identifyBy(a, r)
	}
	r.then(func() {
		s.webSocket.upgrades.Store(u)
		s.webSocket.auth.Store(a)
	})
	return nil
}

// webConfig derives the configuration for WebSocket clients from that for other clients.
func (s *Server) webConfig(cfg *client.Config, opts *Options) *client.Config {
	web, o := *cfg, &opts.WebSocket
	web.Auth = s.webSocket.auth.Load()
	if o.Auth.Timeout > 0 {
		web.AuthTimeout = o.Auth.Timeout
	}
	web.PingInterval = o.PingInterval
	web.ProxyProtocol = false
	// The TLS handshake is done before the client exists.
	web.TLS, web.TLSFirst, web.TLSRate, web.AllowNonTLS = nil, false, nil, false
	web.PinnedCerts = s.webSocket.upgrades.Load().Pins
	i := &web.Info
	i.Host, i.Port = o.Host, s.webPort(opts)
	i.AuthRequired = web.Auth.Required()
	i.TLSRequired, i.TLSAvailable = o.TLS != nil, o.TLS != nil
	i.TLSVerify = o.TLS != nil && (o.TLS.Verify || o.TLS.VerifyAndMap)
	i.ConnectURLs, i.WSConnectURLs = i.WSConnectURLs, nil
	return &web
}

// webHost is the server as a WebSocket client uses it.
type webHost struct{ *host }

func (h webHost) Config() *client.Config { return h.webSocket.cfg.Load() }

// bindWebSocket opens the port. This happens early, because its address is announced to other servers.
func (s *Server) bindWebSocket(opts *Options) error {
	o := &opts.WebSocket
	if !o.Enabled() {
		return nil
	}
	addr := net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0)))
	l, err := netx.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for WebSocket clients on %s: %w", addr, err)
	}
	w := &s.webSocket
	w.mu.Lock()
	if w.stopped { // during a reload
		w.mu.Unlock()
		return errors.Join(ErrNotRunning, l.Close())
	}
	w.listener = l
	if a, ok := l.Addr().(*net.TCPAddr); ok {
		w.port = a.Port
	}
	w.mu.Unlock()
	s.refreshInfo()
	return nil
}

// serveWebSocket accepts connections.
func (s *Server) serveWebSocket(opts *Options) error {
	w := &s.webSocket
	w.mu.Lock()
	l, done := w.listener, make(chan struct{})
	if l != nil {
		w.accepts = done
	}
	w.mu.Unlock()
	if l == nil {
		return nil
	}
	scheme := "ws"
	if opts.WebSocket.TLS != nil {
		scheme = "wss"
	}
	s.log.Info(fmt.Sprintf("Listening for websocket clients on %s://%s", scheme, where(opts.WebSocket.Host, l.Addr())))
	s.group.Go("accept WebSocket", func(ctx context.Context) {
		defer close(done)
		netx.AcceptAll(ctx, l, func(nc net.Conn) {
			if !s.clients.expect(maxConns(s.opts.Load().MaxConn)) {
				s.log.Error(fmt.Sprintf("%s - websocket handshake error: %s", nc.RemoteAddr(), wire.TextMaxConnections))
				s.logClose("refused WebSocket client", nc.Close())
			} else if !s.group.Go("upgrade", func(ctx context.Context) { s.upgrade(ctx, nc) }) {
				s.logClose("refused WebSocket client", nc.Close())
			}
		}, func(err error, pause time.Duration) {
			s.log.Error("Cannot accept a WebSocket client; trying again", "error", err, "after", pause)
		})
	})
	return nil
}

// reloadWebSocket accepts connections if the websocket block is new. The port has been opened before.
func (s *Server) reloadWebSocket(old, opts *Options) {
	if old.WebSocket.Enabled() {
		return
	}
	if err := s.serveWebSocket(opts); err != nil {
		s.log.Error("Cannot accept WebSocket clients", "error", err)
	}
}

// stopWebSocket closes the port. Once it has returned, no further connection is accepted.
func (s *Server) stopWebSocket() {
	w := &s.webSocket
	w.mu.Lock()
	l, accepts := w.listener, w.accepts
	w.listener, w.stopped = nil, true
	w.mu.Unlock()
	if l != nil {
		s.logClose("WebSocket listener", l.Close())
	}
	if l != nil && accepts != nil {
		<-accepts
	}
}

// upgrade turns nc into a WebSocket connection, and passes it to the part of the server that serves its path.
func (s *Server) upgrade(ctx context.Context, nc net.Conn) {
	if serve := s.handshake(ctx, nc); serve != nil {
		serve()
	}
}

// handshake returns the function that serves nc, nil if it was refused.
func (s *Server) handshake(ctx context.Context, nc net.Conn) (serve func()) {
	defer s.clients.arrived()
	w, err := s.webSocket.upgrades.Load().Asked(ctx, nc)
	if err != nil {
		s.logUpgrade(nc, err)
		return nil
	}
	to := webPath{serve: s.serveWebClient}
	for _, p := range s.webPaths() {
		if strings.HasSuffix(w.Request.URL.Path, p.path) {
			to = p
		}
	}
	if to.serve == nil {
		s.log.Error(fmt.Sprintf("%s - websocket handshake error: %s is not served here", nc.RemoteAddr(), to.path))
		s.logClose("refused WebSocket client", w.Refuse(http.StatusNotFound))
		return nil
	}
	if err := w.Grant(to.protocol); err != nil {
		s.logUpgrade(nc, err)
		return nil
	}
	return func() { to.serve(w) }
}

// logUpgrade logs why nc did not become a WebSocket connection. It is not an error if the other side, such as a health
// check, connects without sending anything.
func (s *Server) logUpgrade(nc net.Conn, err error) {
	say := s.log.Debug
	var refused *websocket.Refusal
	if errors.As(err, &refused) {
		say = s.log.Error
	}
	say(fmt.Sprintf("%s - websocket handshake error: %v", nc.RemoteAddr(), err))
}

// serveWebClient serves w as a client if there is room.
func (s *Server) serveWebClient(w *conn.WebSocket) {
	c := client.New(w.Conn, s.clients.nextID(), client.WebSocket, webHost{(*host)(s)}, s.group, &s.limits)
	o := &s.opts.Load().WebSocket
	c.Use(w, client.Cookies{User: o.UserCookie, Password: o.PasswordCookie, Token: o.TokenCookie, JWT: o.JWTCookie})
	s.welcome(c)
}

// serveWebMQTT serves w as an MQTT client if there is room. It logs in as on the MQTT port.
func (s *Server) serveWebMQTT(w *conn.WebSocket) {
	c := mqtt.New(w.Conn, s.clients.nextID(), client.MQTTWeb, webMQTTHost{mqttHost{(*host)(s)}}, s.group, &s.limits)
	c.Use(w, client.Cookies{})
	s.welcome(c)
}

func (s *Server) warnWebSocket(opts *Options) {
	o := &opts.WebSocket
	if !o.Enabled() {
		return
	}
	if ip := net.ParseIP(o.Host); o.TLS == nil && !(ip != nil && ip.IsLoopback()) {
		s.log.Warn("Websocket not configured with TLS. DO NOT USE IN PRODUCTION!")
	}
	if why := opts.UselessCookie(); why != "" {
		s.log.Warn(why)
	}
}

func (s *Server) reportWebSocket(opts *Options, v *sysapi.Varz) {
	o := &opts.WebSocket
	if !o.Enabled() {
		return
	}
	w := &v.Websocket
	w.Host, w.Port, w.Advertise, w.NoTLS = o.Host, s.webPort(opts), o.Advertise, o.NoTLS
	w.NoAuthUser, w.JWTCookie, w.AuthTimeoutSeconds = o.Auth.NoAuthUser, o.JWTCookie, o.Auth.Timeout.Seconds()
	w.SameOrigin, w.AllowedOrigins, w.Compression = o.SameOrigin, o.Origins, o.Compression
	if o.HandshakeTimeout != config.DefaultHandshakeTimeout { // nats-server only shows configured values
		w.HandshakeTimeoutNanos = int64(o.HandshakeTimeout)
	}
	s.clients.each(func(c *client.Client) {
		if c.Type() == client.WebSocket {
			w.Connections++
		}
	})
	if o.TLS != nil {
		w.TLSMap, w.TLSPinnedCerts = o.TLS.VerifyAndMap, o.TLS.PinnedCerts
		w.TLSOCSPPeerVerify = status.ChecksRevocation(o.TLS)
		w.TLSCertNotAfter = status.EarliestExpiry(s.webSocket.upgrades.Load().TLS)
	}
}

// WebSocketAddr is the address at which WebSocket clients are accepted, nil if there is none.
func (s *Server) WebSocketAddr() net.Addr {
	s.webSocket.mu.Lock()
	defer s.webSocket.mu.Unlock()
	if s.webSocket.listener == nil {
		return nil
	}
	return s.webSocket.listener.Addr()
}

// WebSocketURL is a URL for WebSocket clients on this machine, such as "ws://127.0.0.1:8080"; with TLS it begins with
// "wss://". It is "" if there is no listener for them.
func (s *Server) WebSocketURL() string {
	opts := s.opts.Load()
	o := &opts.WebSocket
	if !o.Enabled() {
		return ""
	}
	scheme, host := "ws://", o.Host
	if o.TLS != nil {
		scheme = "wss://"
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return scheme + net.JoinHostPort(host, strconv.Itoa(s.webPort(opts)))
}

// webPort is the WebSocket port, even if it is not open: 0 until the system has chosen it.
func (s *Server) webPort(opts *Options) int {
	s.webSocket.mu.Lock()
	defer s.webSocket.mu.Unlock()
	if s.webSocket.port == 0 {
		return max(opts.WebSocket.Port, 0)
	}
	return s.webSocket.port
}
