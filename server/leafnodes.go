package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"strconv"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

// Account implements leafnode.Server.
func (m *member) Account(name string) *account.Account {
	if a := m.tenants.get(name); a != nil || m.operator == nil {
		return a
	}
	if err := m.operator.Directory.Load(m.group.Context(), name); err != nil {
		m.log.Warn("The account of a remote is not loaded: " + err.Error())
	}
	return m.tenants.get(name)
}

// Cluster implements leafnode.Server. A leaf node always has a cluster, even if it is the only member.
func (m *member) Cluster() string {
	s := (*Server)(m)
	opts := s.opts.Load()
	switch {
	case s.cluster != nil:
		return s.cluster.Name()
	case opts.Cluster.Name == "" && len(opts.LeafNodes.Remotes) > 0:
		return opts.ServerName
	}
	return opts.Cluster.Name
}

// LeafURLs implements cluster.Server.
func (m *member) LeafURLs(urls []string) {
	if m.leaves != nil {
		m.leaves.SetURLs(urls)
	}
}

// leafAddresses returns the addresses at which leaf nodes reach this server, for the other servers to announce.
func leafAddresses(leaves *leafnode.Nodes, opts *Options) []string {
	o := &opts.LeafNodes
	if leaves == nil || o.NoAdvertise {
		return nil
	}
	at, ok := leaves.Addr().(*net.TCPAddr)
	if !ok {
		return nil
	}
	return clientAddresses(o.Host, o.Advertise, at.Port)
}

// edgesOf returns the interest ledgers that accounts need for the leaf nodes and hubs of the configuration.
func edgesOf(opts *Options) account.Edges {
	o := &opts.LeafNodes
	e := account.Edges{Accepts: o.Port != 0, Isolated: o.Isolate}
	for _, r := range o.Remotes {
		e.Accepts = e.Accepts || r.Hub
		e.Reserved = e.Reserved || r.Isolate && !r.Hub
	}
	return e
}

// leafSubsystem configures and starts the connections to leaf nodes and hubs.
type leafSubsystem struct {
	*env
	*neighbours
}

// start listens for leaf nodes and connects to hubs.
func (s leafSubsystem) start(opts *Options) error {
	if o := &opts.LeafNodes; o.Port != 0 {
		addr := net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0)))
		at, err := s.leaves.Listen(addr)
		if err != nil {
			return fmt.Errorf("listen for leaf nodes on %s: %w", addr, err)
		}
		s.log.Info("Listening for leafnode connections on " + where(o.Host, at))
		if s.cluster != nil {
			s.cluster.Refresh() // the other servers announce the address, too
		}
	}
	s.leaves.Dial()
	return nil
}

func (s leafSubsystem) reload(_, _ *Options) { s.leaves.Reload() }

// LeafNodeAddr is the address at which leaf nodes are accepted, nil if there is none.
func (s *Server) LeafNodeAddr() net.Addr {
	if s.leaves == nil {
		return nil
	}
	return s.leaves.Addr()
}

// NumLeafNodes is how many connections to leaf nodes and hubs are up.
func (s *Server) NumLeafNodes() int {
	if s.leaves == nil {
		return 0
	}
	return len(s.leaves.Conns())
}

// compile prepares the leafnodes block.
func (s leafSubsystem) compile(r *rules) error {
	opts, o := r.opts, &r.opts.LeafNodes
	cfg := &leafnode.Config{
		Info: routewire.LeafInfo{
			ServerID: s.id, ServerName: opts.ServerName, Version: version.NATS, Proto: routeProto, GitCommit: version.Commit(), Go: runtime.Version(),
			Host: o.Host, Port: o.Port, Headers: !opts.NoHeaderSupport, AuthRequired: true, TLSRequired: o.TLS != nil, MaxPayload: opts.MaxPayload,
			JetStream: opts.JetStream, Domain: opts.Streams.Domain,
			APILevel: apiLevel, InfoOnConnect: true, Dunlin: version.Dunlin,
		},
		Config: link.Config{
			AuthTimeout: o.AuthTimeout, PingInterval: cmp.Or(o.PingInterval, min(opts.PingInterval, config.LeafPingIntervalMax)), MaxPingsOut: cmp.Or(o.MaxPingsOut, opts.MaxPingsOut),
			MaxPayload: routePayload, MaxLine: routeLine(opts.MaxControlLine), Tracing: tracing(opts),
		},
		Reconnect: o.Reconnect, NoAdvertise: o.NoAdvertise, Compression: o.Compression.Mode, Thresholds: o.Compression.RTTThresholds, MinVersion: o.MinVersion, MaxSubs: max(opts.MaxSubs, 0),
		Streams: opts.JetStream || s.cluster != nil || s.gateways != nil, DefaultDomains: opts.DefaultDomains, PatientPings: o.PingInterval > 0,
	}
	if host, port, err := config.AdvertiseAddress(o.Advertise, o.Port); err == nil && host != "" {
		cfg.Advertise = net.JoinHostPort(host, strconv.Itoa(port))
	}
	cfg.Web = cfg.Config
	var err error
	if t := opts.WebSocket.TLS; t != nil {
		if cfg.Web.PinnedCerts, err = tlsconf.ParsePins(t.PinnedCerts); err != nil {
			return fmt.Errorf("websocket: %w", err)
		}
	}
	if cfg.Auth, err = r.leafAuth(""); err != nil {
		return fmt.Errorf("leafnodes: %w", err)
	}
	if cfg.WebAuth = cfg.Auth; opts.WebSocket.Auth.NoAuthUser != "" {
		if cfg.WebAuth, err = r.leafAuth(opts.WebSocket.Auth.NoAuthUser); err != nil {
			return fmt.Errorf("leafnodes over WebSocket: %w", err)
		}
	}
	if t := o.TLS; t != nil {
		if cfg.TLS, cfg.PinnedCerts, err = r.listenerTLS("leafnodes.tls", ocsp.Leaf, t, nil); err != nil {
			return fmt.Errorf("leafnodes: %w", err)
		}
		if before := s.leaves.Config(); before != nil {
			r.renews("the tls of leafnodes", t, before.TLS, cfg.TLS)
		}
		cfg.Info.TLSVerify, cfg.TLSTimeout = t.Verify, t.Timeout
		cfg.TLSFirst, cfg.TLSFallback = t.HandshakeFirst, t.HandshakeFirstFallback
	}
	for _, to := range o.Remotes {
		one, err := r.compileRemote(to)
		if err != nil {
			return err
		}
		if !to.Disabled {
			cfg.Remotes = append(cfg.Remotes, one)
		}
	}
	limits := conn.NewLimits(opts.MaxPending, o.WriteDeadline, linkPolicy(o.WriteTimeout))
	r.then(func() { s.leaves.Configure(cfg, limits, opts.ConnectErrorReports) })
	return nil
}

// leafAuth decides which leaf nodes may connect: the users of the leafnodes block or, if it has none, the users of the
// client port. In that case, noAuthUser replaces the server's no_auth_user, unless it is empty.
func (r *rules) leafAuth(noAuthUser string) (*authn.Authenticator, error) {
	auth, o := r.opts.Auth, &r.opts.LeafNodes
	auth.NoAuthUser = cmp.Or(noAuthUser, auth.NoAuthUser)
	if len(o.Auth.Users) > 0 {
		auth = o.Auth
	}
	auth.VerifyAndMap = o.TLS != nil && o.TLS.VerifyAndMap
	a, err := r.newAuthenticator(&auth)
	if err == nil && len(o.Auth.Users) > 0 { // no other port accepts these users
		a.UseCertificates()
	}
	return a, err
}

// compileRemote prepares the connection to a hub.
func (r *rules) compileRemote(to *config.RemoteLeaf) (one leafnode.Remote, err error) {
	one = leafnode.Remote{
		URLs: to.URLs, Account: to.Account, Credentials: to.Credentials, Seed: to.Nkey,
		Hub: to.Hub, InOrder: to.NoRandomize, DenyImports: to.DenyImports, DenyExports: to.DenyExports,
		IgnoreAnnounced: to.IgnoreDiscoveredServers, Isolate: to.Isolate, RequestIsolation: to.RequestIsolation,
		Migrate: to.Migrate, MigrateDelay: to.MigrateDelay, Compression: to.Compression.Mode, Thresholds: to.Compression.RTTThresholds,
		FirstInfo: to.FirstInfoTimeout, DialTimeout: to.DialTimeout, TLSTimeout: config.DefaultTLSTimeout,
		Web: leafnode.WebConfig{Deflate: to.WebSocketCompression, Unmasked: to.WebSocketNoMasking},
	}
	if p := to.Proxy; p != nil {
		one.Proxy = &leafnode.Proxy{URL: p.URL, Username: p.Username, Password: p.Password, Timeout: p.Timeout}
		if one.Proxy.TLS, err = r.dialerTLS("the tls of a proxy", *cmp.Or(p.TLS, &TLS{})); err != nil {
			return one, fmt.Errorf("the proxy of a remote of leafnodes: %w", err)
		}
		one.Proxy.TLS.ServerName = p.URL.Hostname()
	}
	if t := to.TLS; t != nil {
		if one.TLS, err = r.dialerTLS("the tls of a remote of leafnodes", *t); err != nil {
			return one, fmt.Errorf("a remote of leafnodes: %w", err)
		}
		one.TLSTimeout, one.TLSFirst = t.Timeout, t.HandshakeFirst
	}
	return one, nil
}

// dialerTLS creates the TLS configuration for a connection that a leaf node dials.
func (r *rules) dialerTLS(block string, t TLS) (*tls.Config, error) {
	t.ClientOnly = true
	cfg, err := r.buildTLS(block, ocsp.Leaf, &t)
	if err != nil {
		return nil, err
	}
	return link.ClientTLS(cfg, t.Insecure), nil
}

// HubLost implements leafnode.Server.
func (m *member) HubLost() { m.streams.leaveStreams() }

// Throttled implements leafnode.Server.
func (m *member) Throttled(acc *account.Account) { (*host)(m).Throttled(acc) }

// LeafJoined implements leafnode.Server.
func (m *member) LeafJoined(c *leafnode.Conn) {
	if m.system != nil {
		m.system.Connected(status.LeafEvent{Conn: c}, c.BelongsTo())
		m.system.LeafConnected(c.BelongsTo())
	}
}

// LeafLeft implements leafnode.Server.
func (m *member) LeafLeft(c *leafnode.Conn) {
	if m.system != nil {
		m.system.Disconnected(status.LeafEvent{Conn: c}, c.BelongsTo(), c.ClosedFor())
	}
}
