package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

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

// natsPort is the listener for NATS clients.
type natsPort struct {
	listener
	host *host
}

// clientPort returns the port for clients, whether or not it is open. It is 0 with DontListen, and until the system has
// chosen it.
func (p *natsPort) clientPort(opts *Options) int {
	if opts.DontListen {
		return 0
	}
	return p.port(opts.Port)
}

// pickPort opens the client port early if the system chooses it. The first INFO to another server contains the
// addresses for clients, and a nats-server ignores later changes. Until listen accepts clients, none of them knows the
// port.
func (p *natsPort) pickPort(opts *Options) error {
	if opts.DontListen || opts.Port > 0 {
		return nil
	}
	return p.open(opts)
}

// open opens the client port, unless it is already open.
func (p *natsPort) open(opts *Options) error {
	switch {
	case p.addr() != nil:
		return nil
	case !p.serving():
		return errShutDown
	}
	return p.bind(opts.Host, opts.Port)
}

// listen accepts clients.
func (p *natsPort) listen(opts *Options) error {
	if opts.DontListen {
		return nil
	}
	if err := p.open(opts); err != nil {
		return err
	}
	p.infoChanged()
	p.log.Info("Listening for client connections on " + where(opts.Host, p.lastAddr()))
	p.sayHowClientsConnect(opts)
	p.accept(func(nc net.Conn) { p.host.admit(nc, client.Standard) })
	return nil
}

// sayHowClientsConnect logs the requirements for clients, in nats-server's words.
func (p *natsPort) sayHowClientsConnect(opts *Options) {
	if opts.ProxyProtocol {
		p.log.Info("PROXY protocol enabled for client connections")
	}
	t := opts.TLS
	if t == nil {
		return
	}
	firstOnly := t.HandshakeFirst && t.HandshakeFirstFallback == 0
	if opts.AllowNonTLS && !firstOnly {
		p.log.Info("TLS available for client connections")
	} else {
		p.log.Info("TLS required for client connections")
	}
	if firstOnly {
		p.log.Warn("Clients that do not begin with the TLS handshake (\"TLS Handshake First\") will fail to connect")
	}
}

// InProcessConn connects a client within this process, without a socket. nats.InProcessServer calls it. The
// connection has no TLS, so with Options.TLS pass nats.Connect an empty URL instead of ClientURL.
func (s *Server) InProcessConn() (net.Conn, error) {
	if !s.serving() {
		return nil, ErrNotRunning
	}
	ours, theirs := net.Pipe()
	if !(*host)(s).admit(ours, client.InProcess) {
		return nil, errors.Join(ErrNotRunning, theirs.Close())
	}
	return theirs, nil
}

// host is the server as seen by its clients.
type host Server

// admit serves nc as a client, unless the limit is reached.
func (h *host) admit(nc net.Conn, typ client.Type) bool {
	return h.welcome(client.New(nc, h.clients.nextID(), typ, h, h.group, &h.limits))
}

// welcome serves c, unless the limit is reached.
func (h *host) welcome(c *client.Client) bool {
	h.status.Totals.Connections.Add(1)
	ok, closed := h.clients.admit(c, maxConns(h.opts.Load().MaxConn))
	name, serve := "client", c.Run
	if !ok {
		name, serve = "refuse", func(context.Context) { c.Refuse(sysapi.MaxConnectionsExceeded, wire.TextMaxConnections) }
	}
	if closed || !h.group.Go(name, serve) {
		h.logClose("refused client", c.Discard(sysapi.ServerShutdown))
		h.clients.remove(c.ID())
		return false
	}
	return true
}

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
