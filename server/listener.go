package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
)

// listener is a port for one kind of client. It binds and accepts, and knows the TLS settings and logins of the port.
type listener struct {
	*env
	texts  listenerTexts
	policy atomic.Pointer[loginPolicy]

	mu       sync.Mutex // never held while logging, because the log's handler may ask for the address
	socket   net.Listener
	bound    net.Addr      // the address of socket, which is remembered after close
	closed   bool          // the port may not be opened again
	accepted chan struct{} // closed when the accept loop has ended; nil before it starts
}

// listenerTexts are the messages of a listener. They are written out so that a search for a log line finds them.
type listenerTexts struct{ name, bindFailed, acceptFailed string }

var (
	natsTexts = listenerTexts{"client", "listen for clients on %s: %w", "Cannot accept a client; trying again"}
	mqttTexts = listenerTexts{"MQTT", "listen for MQTT clients on %s: %w", "Cannot accept an MQTT client; trying again"}
	webTexts  = listenerTexts{"WebSocket", "listen for WebSocket clients on %s: %w", "Cannot accept a WebSocket client; trying again"}
)

// loginPolicy is how the clients of a listener prove who they are.
type loginPolicy struct {
	auth *authn.Authenticator
	tls  *tls.Config // nil without TLS
	pins tlsconf.Pins
}

// derive returns the configuration for the clients of a listener. cfg is the configuration of the client port.
func (p *loginPolicy) derive(cfg client.Config) *client.Config {
	cfg.Auth, cfg.TLS, cfg.PinnedCerts = p.auth, p.tls, p.pins
	cfg.TLSRate, cfg.ProxyProtocol = nil, false
	return &cfg
}

// compilePolicy prepares the listener's logins and TLS. block is the name of t in the configuration.
func (l *listener) compilePolicy(r *rules, block string, t *TLS, auth *authn.Config) (p *loginPolicy, err error) {
	p = &loginPolicy{auth: r.auth}
	old := cmp.Or(l.policy.Load(), &loginPolicy{})
	if t != nil && t == r.opts.TLS && r.opts.AllowNonTLS { // behind a proxy that does TLS, it needs no certificate
		optional := *t
		optional.ClientOnly, t = true, &optional
	}
	if p.tls, p.pins, err = r.listenerTLS(block, ocsp.Client, t, old.tls); err != nil {
		return nil, err
	}
	if r.auth == nil || !reflect.DeepEqual(auth, &r.opts.Auth) { // listeners with the same logins share an authenticator
		p.auth, err = r.newAuthenticator(auth)
	}
	r.then(func() { l.policy.Store(p) })
	return p, err
}

// bind opens the port. A port of -1 lets the system choose. Clients wait until accept is called.
func (l *listener) bind(host string, port int) error {
	addr := net.JoinHostPort(host, strconv.Itoa(max(port, 0)))
	socket, err := netx.Listen(l.group.Context(), addr)
	if err != nil {
		return fmt.Errorf(l.texts.bindFailed, addr, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed { // the server began to shut down during a reload
		return errors.Join(ErrNotRunning, socket.Close())
	}
	l.socket, l.bound = socket, socket.Addr()
	return nil
}

// accept passes each new connection to admit, until the port is closed. It does nothing if the port is not open.
func (l *listener) accept(admit func(net.Conn)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	socket, done := l.socket, make(chan struct{})
	loop := func(ctx context.Context) {
		defer close(done)
		netx.AcceptAll(ctx, socket, admit, func(err error, pause time.Duration) {
			l.log.Error(l.texts.acceptFailed, "error", err, "after", pause)
		})
	}
	if socket != nil && l.group.Go("accept "+l.texts.name, loop) {
		l.accepted = done
	}
}

// close closes the port for good. When it returns, no connection is being accepted any more.
func (l *listener) close() {
	l.mu.Lock()
	socket, accepted := l.socket, l.accepted
	l.socket, l.closed = nil, true
	l.mu.Unlock()
	if socket != nil {
		l.logClose(l.texts.name+" listener", socket.Close())
	}
	if accepted != nil {
		<-accepted
	}
}

// addr returns the address of the port, or nil unless it is open.
func (l *listener) addr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.socket == nil {
		return nil
	}
	return l.bound
}

// lastAddr is like addr, but also returns the address of a port that has been closed.
func (l *listener) lastAddr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bound
}

// port returns the number of the port, whether or not it is open. It is 0 until the system has chosen one.
func (l *listener) port(configured int) int {
	if a, ok := l.lastAddr().(*net.TCPAddr); ok {
		return a.Port
	}
	return max(configured, 0)
}

// localURL returns the URL at which a client on this machine reaches a listener.
func localURL(scheme, host string, port int) string {
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return scheme + net.JoinHostPort(host, strconv.Itoa(port))
}

// listenerHost is the server as seen by clients that do not use the configuration of the client port.
type listenerHost struct {
	*host
	config atomic.Pointer[client.Config]
}

// Config implements client.Host.
func (h *listenerHost) Config() *client.Config { return h.config.Load() }

// admitWebSocket serves w as a NATS client, unless the limit is reached.
func (h *listenerHost) admitWebSocket(w *conn.WebSocket, cookies client.Cookies) {
	c := client.New(w.Conn, h.clients.nextID(), client.WebSocket, h, h.group, &h.limits)
	c.Use(w, cookies)
	h.welcome(c)
}
