package server

import (
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"sync/atomic"

	"dunlin/internal/base/websocket"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
)

// dashboardLogin are the clients behind the pages of the dashboard. They speak WebSocket on the monitoring port, and log in
// like any other client. Anybody who can reach that port may only be trusted with figures. So if clients need no login,
// only browsers on this machine get in without one, if anonymous_dashboard allows it. A proxy on this machine looks
// like such a browser, unless it names the client.
type dashboardLogin struct {
	auth   atomic.Pointer[authn.Authenticator] // refuses clients without credentials
	local  atomic.Pointer[client.Config]       // for browsers on this machine
	remote atomic.Pointer[client.Config]
}

// compilePages prepares the login of pages.
func (s *Server) compilePages(r *rules) error {
	a := r.auth
	if auth := r.opts.Auth; auth.NoAuthUser != "" || auth.OpenToRest || r.opts.Operator.Sentinel != "" {
		auth.NoAuthUser, auth.OpenToRest = "", false
		var err error
		if a, err = authn.New(&auth); err != nil {
			return err
		}
		s.identifyBy(a, r)
		if r.opts.Operator.On() {
			a.UseJWTs(s.operator.Directory, "") // no default_sentinel
		}
	}
	r.then(func() { s.dashboard.auth.Store(a) })
	return nil
}

// configurePages derives the configuration for pages from cfg.
func (s *Server) configurePages(cfg *client.Config) {
	near := *cfg
	near.ProxyProtocol = false
	near.TLS, near.TLSFirst, near.TLSRate, near.AllowNonTLS, near.PinnedCerts = nil, false, nil, false, nil // the HTTP server has handled this
	i := &near.Info
	i.TLSRequired, i.TLSAvailable, i.TLSVerify, i.ConnectURLs, i.WSConnectURLs = false, false, false, nil, nil
	far := near
	far.Auth = s.dashboard.auth.Load()
	far.Info.AuthRequired = far.Auth.Required()
	s.dashboard.local.Store(&near)
	s.dashboard.remote.Store(&far)
}

// pageHost is the server as a page uses it.
type pageHost struct {
	*host
	config *atomic.Pointer[client.Config]
}

func (h pageHost) Config() *client.Config { return h.config.Load() }

// pageLogin says how the page that sends a request may log in, or returns the reason why it may not.
func (s *Server) pageLogin(r *http.Request) (dashboard.LoginPolicy, error) {
	opts, login := s.opts.Load(), dashboard.LoginPolicy{SystemAccount: s.status.SystemAccount()}
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	near := err == nil && at.Addr().Unmap().IsLoopback()
	switch {
	case !s.serving():
		return login, errors.New("the server is about to shut down")
	case opts.Auth.VerifyAndMap || opts.TLS != nil && (opts.TLS.Verify || opts.TLS.VerifyAndMap):
		return login, errors.New("clients of this server log in with a certificate, which the monitoring port does not ask for")
	case opts.TLS != nil && !opts.AllowNonTLS && r.TLS == nil && !near:
		return login, errors.New("clients of this server need TLS; open the dashboard by https_port, or on the machine of the server")
	}
	auth := s.dashboard.local.Load().Auth
	login.Anonymous = opts.AnonymousDashboard && near && !opts.DontListen && addressedDirectly(r) && (!auth.Required() || auth.NoAuthUser() != "" || opts.Auth.OpenToRest)
	if !login.Anonymous && !s.dashboard.auth.Load().Required() {
		return login, errors.New("this server has no users; configure some, or set anonymous_dashboard and open the dashboard at 127.0.0.1 on the machine of the server")
	}
	return login, nil
}

// addressedDirectly reports whether a browser has addressed this machine by its address, and not through a proxy. A page of
// another site could make its own host name resolve to this machine, and would otherwise be let in.
func addressedDirectly(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	at, err := netip.ParseAddr(host)
	return (host == "localhost" || err == nil && at.IsLoopback()) && r.Header.Get("X-Forwarded-For") == "" && r.Header.Get("Forwarded") == ""
}

// connectPage turns a page that requests WebSocket into a client.
func (s *Server) connectPage(w http.ResponseWriter, r *http.Request, login dashboard.LoginPolicy) {
	u := &conn.Upgrades{Rules: &websocket.Rules{Secure: r.TLS != nil, SameOrigin: true}}
	head, err := httputil.DumpRequest(r, false)
	var request *websocket.Request
	if err == nil {
		request, err = u.Rules.Check(head)
	}
	var no *websocket.Refusal
	switch {
	case errors.As(err, &no):
		http.Error(w, no.Reason, no.Status)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	nc, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	rest, _ := buffered.Reader.Peek(buffered.Reader.Buffered()) // everything that is buffered, so this cannot fail
	ws := u.Taken(nc, request, rest)
	if err := ws.Grant(""); err != nil {
		s.log.Debug("A page of the dashboard has gone", "from", r.RemoteAddr, "error", err)
		return
	}
	config := &s.dashboard.remote
	if login.Anonymous {
		config = &s.dashboard.local
	}
	c := client.New(ws.Conn, s.clients.nextID(), client.WebSocket, pageHost{(*host)(s), config}, s.group, &s.limits)
	c.Use(ws, client.Cookies{})
	s.welcome(c)
}
