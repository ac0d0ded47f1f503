package server

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"runtime"
	"strconv"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/version"
	"dunlin/internal/core/mesh"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/routewire"
)

// routeProto is the level of the protocol between servers in INFO: 3 includes message tracing.
const routeProto = 3

// routePayload is the largest message that another server may send: the highest possible max_payload. As with
// nats-server, only the server that a client publishes to applies its limit, and the others may have lower ones.
const routePayload = math.MaxInt32

// routePending is how many times larger a route's queue may be than a client's.
const routePending = 4

// compile prepares the cluster block.
func (s clusterSubsystem) compile(r *rules) error {
	opts, o := r.opts, &r.opts.Cluster
	cfg := &route.Config{
		Info: routewire.Info{
			Version: version.NATS, Proto: routeProto, GitCommit: version.Commit(), Go: runtime.Version(),
			Host: o.Host, Port: o.Port, Headers: !opts.NoHeaderSupport, MaxPayload: opts.MaxPayload,
			AuthRequired: o.Username != "", LNOC: true, LNOCU: true, LN: true,
			Dunlin: version.Dunlin, DunlinTraces: true,
		},
		URLs: o.Routes, Compression: o.Compression.Mode, Thresholds: o.Compression.RTTThresholds,
	}
	var old *link.Config
	if before := s.cluster.Config(); before != nil {
		old = &before.Config
	}
	cfg.Config = link.Config{
		AuthTimeout: o.AuthTimeout, PingInterval: o.PingInterval, MaxPingsOut: o.MaxPingsOut,
		MaxPayload: routePayload, MaxLine: routeLine(opts.MaxControlLine), Tracing: tracing(opts),
	}
	err := r.secure("cluster", ocsp.Router, &cfg.Config, clusterDoor(o), o.TLS, old)
	if err != nil {
		return err
	}
	cfg.Info.TLSRequired, cfg.Info.TLSVerify = o.TLS != nil, o.TLS != nil
	if p := o.Permissions; p != nil {
		if cfg.Import, cfg.Info.Import, err = oneWay(p.Import); err != nil {
			return fmt.Errorf("cluster.permissions.import: %w", err)
		}
		if cfg.Export, cfg.Info.Export, err = oneWay(p.Export); err != nil {
			return fmt.Errorf("cluster.permissions.export: %w", err)
		}
	}
	limits := conn.NewLimits(opts.MaxPending*routePending, o.WriteDeadline, linkPolicy(o.WriteTimeout))
	r.then(func() { s.cluster.Configure(cfg, limits) })
	return nil
}

// linkPolicy says what happens to another server that does not read in time.
func linkPolicy(writeTimeout string) conn.Policy {
	if writeTimeout == "close" {
		return conn.PolicyClose
	}
	return conn.PolicyRetry
}

// secure sets the TLS options in cfg, and which servers may connect, for a block of the configuration. old is the
// current configuration, nil before the start.
func (r *rules) secure(block string, kind ocsp.Kind, cfg *link.Config, door authn.LinkConfig, t *tlsconf.Options, old *link.Config) (err error) {
	cfg.User, cfg.Password = door.Shown()
	old = cmp.Or(old, &link.Config{})
	if cfg.Door, err = authn.NewLink(door, old.Door); err != nil {
		return fmt.Errorf("%s.authorization: %w", block, err)
	}
	if t == nil {
		return nil
	}
	if cfg.TLS, cfg.PinnedCerts, err = r.listenerTLS(block+".tls", kind, t, old.TLS); err != nil {
		return fmt.Errorf("%s: %w", block, err)
	}
	cfg.ClientTLS, cfg.TLSTimeout = link.ClientTLS(cfg.TLS, t.Insecure), t.Timeout
	return nil
}

// clusterDoor says which servers may connect as members of the cluster.
func clusterDoor(o *config.Cluster) authn.LinkConfig {
	door := authn.LinkConfig{Username: o.Username, Password: o.Password, URLs: o.Routes, ClosedBy: o.ClosedBy}
	if t := o.TLS; t != nil {
		door.VerifyAndMap, door.KnownURLs = t.VerifyAndMap, t.CheckKnownURLs
	}
	return door
}

// oneWay compiles the permissions for one direction.
func oneWay(p *perm.Subjects) (*perm.Set, *routewire.Subjects, error) {
	if p == nil {
		return nil, nil, nil
	}
	set, err := perm.Compile(&perm.Permissions{Subscribe: p})
	return set, &routewire.Subjects{Allow: p.Allow, Deny: p.Deny}, err
}

// routeConfig is cfg with the port that is actually in use.
func (s clusterSubsystem) routeConfig(opts *Options, cfg *route.Config) *route.Config {
	next := *cfg
	if a, ok := s.cluster.Addr().(*net.TCPAddr); ok {
		next.Info.Port = a.Port
	}
	next.Info.GatewayURL = gatewayURL(s.gateways, opts)
	if host, port, err := config.AdvertiseAddress(opts.Cluster.Advertise, next.Info.Port); err == nil && host != "" {
		next.Info.Host, next.Info.Port = host, port
	}
	return &next
}

// meshOptions is the part of the configuration that the mesh needs.
func (s *Server) meshOptions(opts *Options) mesh.Options {
	o := &opts.Cluster
	out := mesh.Options{
		PoolSize: max(o.PoolSize, 0), Accounts: append([]string(nil), o.Accounts...),
		ConnectRetries: o.ConnectRetries, ConnectBackoff: o.ConnectBackoff, NoAdvertise: o.NoAdvertise,
		ConnectErrorReports: opts.ConnectErrorReports, ReconnectErrorReports: opts.ReconnectErrorReports, CoreOnly: !opts.JetStream,
	}
	if sys := s.status.SystemAccount(); sys != "" && out.PoolSize > 0 {
		out.Accounts = append(out.Accounts, sys)
	}
	for _, u := range o.Routes {
		out.Routes = append(out.Routes, u.Host)
	}
	port := s.cluster.Config().Info.Port
	if a, ok := s.ClusterAddr().(*net.TCPAddr); ok {
		for _, host := range reachable(o.Host) {
			out.Addresses = append(out.Addresses, net.JoinHostPort(host, strconv.Itoa(a.Port)))
		}
	}
	if host, port, err := config.AdvertiseAddress(o.Advertise, port); err == nil && host != "" {
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		out.Addresses = append(out.Addresses, addr)
		out.AdvertisedURL = "nats-route://" + addr + "/"
	}
	out.ClientURLs = clientAddresses(opts.Host, opts.ClientAdvertise, s.nats.clientPort(opts))
	if w := &opts.WebSocket; w.Enabled() {
		out.WSClientURLs = clientAddresses(w.Host, w.Advertise, s.webSocket.port(w.Port))
	}
	if a, ok := s.MQTTAddr().(*net.TCPAddr); ok {
		out.MQTTURLs = clientAddresses(opts.MQTT.Host, "", a.Port)
	}
	out.LeafURLs = leafAddresses(s.leaves, opts)
	return out
}

// clientAddresses are the addresses at which clients reach this server.
func clientAddresses(listening, advertise string, port int) []string {
	if port == 0 {
		return nil
	}
	if advertise != "" {
		host, port := advertised(advertise, port)
		return []string{net.JoinHostPort(host, strconv.Itoa(port))}
	}
	var list []string
	for _, host := range reachable(listening) {
		if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() && host != listening {
			continue // useless on other machines
		}
		list = append(list, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	return list
}

// reachable lists the addresses at which a listener on host can be reached.
func reachable(host string) []string {
	ip := net.ParseIP(host)
	if host != "" && (ip == nil || !ip.IsUnspecified()) {
		return []string{host}
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return []string{host}
	}
	var list []string
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || n.IP.IsLinkLocalUnicast() || ip != nil && ip.To4() != nil && n.IP.To4() == nil && host != "0.0.0.0" {
			continue
		}
		list = append(list, n.IP.String())
	}
	return list
}

// routeLine limits the length of a line from another server as nats-server does: 16 times max_control_line, or 16 times
// its default if that is more.
func routeLine(ofClients int32) int {
	return int(min(16*max(int64(ofClients), config.DefaultMaxControlLine), math.MaxInt32))
}
