package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"

	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/core/supercluster"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

// neighbours announce the interest of accounts to the servers of the cluster, to other clusters, leaf nodes and hubs.
type neighbours struct {
	cluster  *cluster.Cluster
	gateways *gateway.Gateways
	leaves   *leafnode.Nodes
}

// Announce implements account.Announcer.
func (n *neighbours) Announce(a *account.Account, wait bool) (all bool) {
	all = n.cluster == nil || n.cluster.Announce(a, wait)
	all = (n.gateways == nil || n.gateways.Announce(a, wait)) && all
	return (n.leaves == nil || n.leaves.Announce(a, wait)) && all
}

// Fence implements account.Fencer. Another cluster sends a message only once to this one, so gateways need a fence
// only when a stream moves here: see peerrpc.Network.DrainGateways.
func (n *neighbours) Fence(f sublist.Fence, a *account.Account) sublist.Fence {
	if n.cluster != nil {
		f = n.cluster.Fence(f, a)
	}
	if n.leaves != nil {
		f = n.leaves.Fence(f, a)
	}
	return f
}

// clusterName returns the name of the cluster, or "" if the server is in none.
func (n *neighbours) clusterName() string {
	if n.cluster == nil {
		return ""
	}
	return n.cluster.Name()
}

// add makes other servers aware of an account that is created while they are connected.
func (n *neighbours) add(a *account.Account) {
	if n.cluster != nil {
		n.cluster.Add(a)
	}
	if n.gateways != nil {
		n.gateways.Add(a)
	}
}

// Toward implements gateway.Server.
func (m *member) Toward(hash []byte, account string) sublist.Sink {
	if m.cluster == nil {
		return nil
	}
	return m.cluster.Toward(hash, account)
}

// TellCluster implements gateway.Server.
func (m *member) TellCluster(info *routewire.GatewayInfo) {
	if m.cluster != nil {
		m.cluster.Tell(info)
	}
}

// HeardOfCluster implements cluster.Server.
func (m *member) HeardOfCluster(name string, urls []string) {
	if m.gateways != nil {
		m.gateways.Heard(name, urls)
	}
}

// StreamsAt implements cluster.Server.
func (m *member) StreamsAt(name, domain string) { m.streams.foundNATSStreams(name, domain) }

// ServerChanged implements cluster.Server.
func (m *member) ServerChanged(id, gatewayURL string) {
	if m.gateways != nil {
		m.gateways.Sibling(id, gatewayURL)
	}
	if m.system != nil {
		m.system.Greet()
	}
}

// gatewaySubsystem configures and starts the gateways to other clusters.
type gatewaySubsystem struct {
	*env
	gateways *gateway.Gateways
}

// start listens for other clusters and dials them.
func (s gatewaySubsystem) start(opts *Options) error {
	o := &opts.Gateway
	addr := net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0)))
	at, err := s.gateways.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for gateways on %s: %w", addr, err)
	}
	s.log.Info("Gateway name is " + o.Name)
	s.log.Info("Listening for gateways connections on " + where(o.Host, at))
	clusters := supercluster.Options{
		RejectUnknown: o.RejectUnknown, ConnectRetries: o.ConnectRetries, ConnectBackoff: o.ConnectBackoff,
		PoolSize: config.DefaultPoolSize, ConnectErrorReports: opts.ConnectErrorReports, ReconnectErrorReports: opts.ReconnectErrorReports,
	}
	for _, r := range o.Remotes {
		one := supercluster.Cluster{Name: r.Name}
		for _, u := range r.URLs {
			one.URLs = append(one.URLs, u.Host)
		}
		clusters.Clusters = append(clusters.Clusters, one)
	}
	if err := s.gateways.Start(clusters, gatewayURL(s.gateways, opts)); !errors.Is(err, gateway.ErrStopped) {
		return err
	}
	return errShutDown
}

func (s gatewaySubsystem) reload(_, _ *Options) { s.gateways.Reload() }

func (s gatewaySubsystem) warn(opts *Options) {
	s.warnLinks("gateway", gatewayLogin(&opts.Gateway))
}

// gatewayURL returns the URL at which other clusters reach this server, or "" if there is none.
func gatewayURL(g *gateway.Gateways, opts *Options) string {
	if g == nil {
		return ""
	}
	at, ok := g.Addr().(*net.TCPAddr)
	if !ok {
		return ""
	}
	port := at.Port
	if host, port, err := config.AdvertiseAddress(opts.Gateway.Advertise, port); err == nil && host != "" {
		return net.JoinHostPort(host, strconv.Itoa(port))
	}
	host := opts.Gateway.Host
	if list := reachable(host); len(list) > 0 {
		host = list[0]
		for _, other := range list { // preferably one that other machines can reach
			if ip := net.ParseIP(other); ip != nil && !ip.IsLoopback() {
				host = other
				break
			}
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// GatewayAddr is the address at which other clusters are accepted, nil if there is none.
func (s *Server) GatewayAddr() net.Addr {
	if s.gateways == nil {
		return nil
	}
	return s.gateways.Addr()
}

// gatewayLogin returns the login policy that decides which servers may connect from other clusters.
func gatewayLogin(o *config.Gateway) authn.LinkConfig {
	login := authn.LinkConfig{Username: o.Username, Password: o.Password, ClosedBy: o.ClosedBy}
	for _, r := range o.Remotes {
		login.URLs = append(login.URLs, r.URLs...)
	}
	if t := o.TLS; t != nil {
		login.VerifyAndMap, login.KnownURLs = t.VerifyAndMap, t.CheckKnownURLs
	}
	return login
}

// compile prepares the gateway block.
func (s gatewaySubsystem) compile(r *rules) error {
	opts, o := r.opts, &r.opts.Gateway
	cfg := &gateway.Config{
		Info: routewire.GatewayInfo{
			ServerName: opts.ServerName, Version: version.NATS, Proto: routeProto, Host: o.Host, Port: o.Port, Headers: !opts.NoHeaderSupport, MaxPayload: opts.MaxPayload,
			AuthRequired: o.Username != "", TLSRequired: o.TLS != nil, TLSVerify: o.TLS != nil,
			NewReplies: true, InterestOnly: true, Dunlin: version.Dunlin, PoolSize: config.DefaultPoolSize, Compression: o.Compression.Mode,
		},
		Config: link.Config{
			AuthTimeout: o.AuthTimeout, PingInterval: min(cmp.Or(o.PingInterval, opts.PingInterval), config.GatewayPingIntervalMax), MaxPingsOut: cmp.Or(o.MaxPingsOut, opts.MaxPingsOut),
			MaxPayload: routePayload, MaxLine: routeLine(opts.MaxControlLine), Tracing: tracing(opts),
		},
		Remotes: make(map[string]gateway.Remote), Compression: o.Compression.Mode, Thresholds: o.Compression.RTTThresholds,
	}
	before := cmp.Or(s.gateways.Config(), &gateway.Config{})
	if err := r.secure("gateway", ocsp.Gateway, &cfg.Config, gatewayLogin(o), o.TLS, &before.Config); err != nil {
		return err
	}
	for _, to := range o.Remotes {
		one := gateway.Remote{URLs: to.URLs}
		if to.TLS != nil {
			block := fmt.Sprintf("the tls of gateway %q", to.Name)
			tls, err := r.buildTLS(block, ocsp.Gateway, to.TLS)
			if err != nil {
				return fmt.Errorf("gateway %q: %w", to.Name, err)
			}
			r.renews(block, to.TLS, before.Remotes[to.Name].TLS, tls)
			one.TLS, one.TLSTimeout = link.ClientTLS(tls, to.TLS.Insecure), to.TLS.Timeout
		}
		cfg.Remotes[to.Name] = one
	}
	if a, ok := s.gateways.Addr().(*net.TCPAddr); ok {
		cfg.Info.Port = a.Port
	}
	limits := conn.NewLimits(opts.MaxPending*routePending, o.WriteDeadline, linkPolicy(o.WriteTimeout))
	r.then(func() { s.gateways.Configure(cfg, limits) })
	return nil
}

// NumOutboundGateways is the number of other clusters that this server has connected to.
func (s *Server) NumOutboundGateways() int { out, _ := s.numGateways(); return out }

// NumInboundGateways is the number of connections from servers of other clusters.
func (s *Server) NumInboundGateways() int { _, in := s.numGateways(); return in }

func (s *Server) numGateways() (out, in int) {
	if s.gateways == nil {
		return 0, 0
	}
	return s.gateways.Count()
}
