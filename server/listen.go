package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/core/account"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

var errShutDown = errors.New("the server was shut down while it started")

// where returns the address of a listener for the log: the host as configured, and the actual port. Scripts and test
// containers wait for "0.0.0.0:4222", although the real address would be "[::]:4222".
func where(host string, at net.Addr) string {
	if a, ok := at.(*net.TCPAddr); ok {
		return net.JoinHostPort(host, strconv.Itoa(a.Port))
	}
	return at.String()
}

// pickPort opens the client port early if the system chooses it. The first INFO to another server contains the
// addresses for clients, and a nats-server ignores later changes. Until listen accepts clients, none of them knows the
// port.
func (s *Server) pickPort(opts *Options) error {
	if opts.DontListen || opts.Port > 0 {
		return nil
	}
	_, err := s.bind(opts)
	return err
}

// bind opens the client port, unless it is already open.
func (s *Server) bind(opts *Options) (net.Listener, error) {
	s.life.Lock()
	l := s.listener
	s.life.Unlock()
	if l != nil {
		return l, nil
	}
	addr := net.JoinHostPort(opts.Host, strconv.Itoa(max(opts.Port, 0)))
	l, err := netx.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for clients on %s: %w", addr, err)
	}
	s.life.Lock()
	if s.phase != running {
		s.life.Unlock()
		s.logClose("client listener", l.Close())
		return nil, errShutDown
	}
	s.listener = l
	if a, ok := l.Addr().(*net.TCPAddr); ok {
		s.port = a.Port
	}
	s.life.Unlock()
	return l, nil
}

// listen accepts clients.
func (s *Server) listen(opts *Options) error {
	if opts.DontListen {
		return nil
	}
	l, err := s.bind(opts)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	s.life.Lock()
	s.accepts = done
	s.life.Unlock()
	s.refreshInfo()
	s.log.Info("Listening for client connections on " + where(opts.Host, l.Addr()))
	s.sayHowClientsConnect(opts)
	s.group.Go("accept", func(ctx context.Context) {
		defer close(done)
		netx.AcceptAll(ctx, l, func(nc net.Conn) { s.admit(nc, client.Standard) }, func(err error, pause time.Duration) {
			s.log.Error("Cannot accept a client; trying again", "error", err, "after", pause)
		})
	})
	return nil
}

// stopListening closes the port. When it returns, no more client is being accepted.
func (s *Server) stopListening() {
	s.life.Lock()
	l, accepts := s.listener, s.accepts
	s.listener = nil
	s.life.Unlock()
	if l != nil {
		s.logClose("client listener", l.Close())
	}
	if l != nil && accepts != nil {
		<-accepts
	}
}

// sayHowClientsConnect logs the requirements for clients, in nats-server's words.
func (s *Server) sayHowClientsConnect(opts *Options) {
	if opts.ProxyProtocol {
		s.log.Info("PROXY protocol enabled for client connections")
	}
	t := opts.TLS
	if t == nil {
		return
	}
	firstOnly := t.HandshakeFirst && t.HandshakeFirstFallback == 0
	if opts.AllowNonTLS && !firstOnly {
		s.log.Info("TLS available for client connections")
	} else {
		s.log.Info("TLS required for client connections")
	}
	if firstOnly {
		s.log.Warn("Clients that do not begin with the TLS handshake (\"TLS Handshake First\") will fail to connect")
	}
}

// admit serves nc as a client, unless the limit is reached.
func (s *Server) admit(nc net.Conn, typ client.Type) bool {
	return s.welcome(client.New(nc, s.clients.nextID(), typ, (*host)(s), s.group, &s.limits))
}

// welcome serves c, unless the limit is reached.
func (s *Server) welcome(c *client.Client) bool {
	s.status.Totals.Connections.Add(1)
	ok, closed := s.clients.admit(c, maxConns(s.opts.Load().MaxConn))
	name, serve := "client", c.Run
	if !ok {
		name, serve = "refuse", func(context.Context) { c.Refuse(sysapi.MaxConnectionsExceeded, wire.TextMaxConnections) }
	}
	if closed || !s.group.Go(name, serve) {
		s.logClose("refused client", c.Discard(sysapi.ServerShutdown))
		s.clients.remove(c.ID())
		return false
	}
	return true
}

// InProcessConn connects a client within this process, without a socket. nats.InProcessServer calls it. The
// connection has no TLS, so with Options.TLS pass nats.Connect an empty URL instead of ClientURL.
func (s *Server) InProcessConn() (net.Conn, error) {
	if !s.serving() {
		return nil, ErrNotRunning
	}
	ours, theirs := net.Pipe()
	if !s.admit(ours, client.InProcess) {
		return nil, errors.Join(ErrNotRunning, theirs.Close())
	}
	return theirs, nil
}

// host is the server as seen by its clients.
type host Server

func (h *host) Config() *client.Config { return h.cfg.Load() }

func (h *host) Account(name string) *account.Account { return h.tenants.get(name) }

func (h *host) Log() *slog.Logger { return h.log }

func (h *host) Slow(*client.Client)    { h.status.Totals.Slow.Add(1) }
func (h *host) Stale(*client.Client)   { h.status.Totals.Stale.Add(1) }
func (h *host) Stalled(*client.Client) { h.status.Totals.Stalled.Add(1) }

// LoggedIn implements client.Host.
func (h *host) LoggedIn(c *client.Client, left *account.Account) {
	if h.rebalancer != nil {
		h.rebalancer.LoggedIn(c)
	}
	if h.system == nil {
		return
	}
	if left != nil {
		h.system.Changed(left)
	}
	h.system.Connected(status.ClientEvent{Client: c}, c.Account())
}

// throttledEvery limits how often an account that exceeds its rate limits is reported.
const throttledEvery = time.Minute

// Throttled implements client.Host.
func (h *host) Throttled(acc *account.Account) {
	if !acc.TellThrottled(throttledEvery, time.Now().UnixNano()) {
		return
	}
	h.log.Warn(fmt.Sprintf("Account %q does more than its rate_limits allow; its clients are slowed down", acc.Title()))
	if h.system != nil {
		h.system.Throttled(acc)
	}
}

// Ended implements client.Host.
func (h *host) Ended(c *client.Client) {
	h.clients.remove(c.ID())
	listed := h.status.AddClosed(c)
	if listed && h.system != nil {
		h.system.Disconnected(status.ClientEvent{Client: c}, c.Account(), c.ClosedFor())
	}
}
