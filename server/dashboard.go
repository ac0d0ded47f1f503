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
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
)

// dashboardLogin admits the pages of the dashboard as clients. They speak WebSocket on the monitoring port, and log in
// like any other client. Access to that port only entitles a visitor to metrics. So if clients need no login, only
// browsers on this machine get in without one, and only if anonymous_dashboard allows it. A proxy on this machine looks
// like such a browser, unless it names the client.
type dashboardLogin struct {
	*env
	auth   atomic.Pointer[authn.Authenticator] // refuses clients that prove no secret
	local  listenerHost                        // for browsers on this machine
	remote listenerHost                        // for all other browsers
}

// compile prepares the login of pages.
func (d *dashboardLogin) compile(r *rules) error {
	a := r.auth
	if auth := r.opts.Auth; auth.NoAuthUser != "" || auth.OpenToRest || r.opts.Operator.Sentinel != "" || a.AcceptsNames() {
		auth.NoAuthUser, auth.OpenToRest = "", false
		var err error
		if a, err = r.newAuthenticator(&auth); err != nil {
			return err
		}
		a.RequireSecrets() // monitoring shows the names of users
		if r.opts.Operator.On() {
			a.UseJWTs(r.operator.Directory, "") // no default_sentinel
		}
	}
	r.then(func() { d.auth.Store(a) })
	return nil
}

// configure derives the configuration for pages from cfg.
func (d *dashboardLogin) configure(cfg *client.Config) {
	local := (&loginPolicy{auth: cfg.Auth}).derive(*cfg)
	local.TLSFirst, local.AllowNonTLS = false, false // the HTTP server has handled TLS
	i := &local.Info
	i.TLSRequired, i.TLSAvailable, i.TLSVerify, i.ConnectURLs, i.WSConnectURLs = false, false, false, nil, nil
	remote := *local
	remote.Auth = d.auth.Load()
	remote.Info.AuthRequired = remote.Auth.Required()
	d.local.config.Store(local)
	d.remote.config.Store(&remote)
}

// policy says how the page that sends a request may log in, or returns the reason why it may not.
func (d *dashboardLogin) policy(r *http.Request) (dashboard.LoginPolicy, error) {
	opts, login := d.opts.Load(), dashboard.LoginPolicy{SystemAccount: d.local.status.SystemAccount()}
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	local := err == nil && at.Addr().Unmap().IsLoopback()
	switch {
	case opts.Dashboard == config.DashboardNoLogin:
		return login, errors.New("logins are turned off on this server, whose configuration has dashboard: no_login")
	case !d.serving():
		return login, errors.New("the server is about to shut down")
	case opts.Auth.VerifyAndMap || opts.TLS != nil && (opts.TLS.Verify || opts.TLS.VerifyAndMap):
		return login, errors.New("clients of this server log in with a certificate, which the monitoring port does not ask for")
	case opts.TLS != nil && !opts.AllowNonTLS && r.TLS == nil && !local:
		return login, errors.New("clients of this server need TLS; open the dashboard by https_port, or on the machine of the server")
	}
	auth := d.local.Config().Auth
	login.Anonymous = opts.AnonymousDashboard && local && !opts.DontListen && addressedDirectly(r) && (!auth.Required() || auth.NoAuthUser() != "" || opts.Auth.OpenToRest)
	if !login.Anonymous && !d.auth.Load().Required() {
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

// connect turns a page that requests WebSocket into a client.
func (d *dashboardLogin) connect(w http.ResponseWriter, r *http.Request, login dashboard.LoginPolicy) {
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
		d.log.Debug("A page of the dashboard has gone", "from", r.RemoteAddr, "error", err)
		return
	}
	h := &d.remote
	if login.Anonymous {
		h = &d.local
	}
	h.admitWebSocket(ws, client.Cookies{})
}
