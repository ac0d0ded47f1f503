package server

import (
	"errors"
	"fmt"
	"net"
	"reflect"
	"strconv"

	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mesh"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/proto/wire"
)

// member is the server as the cluster uses it.
type member Server

var _ cluster.Server = (*member)(nil)

// HeardOf implements cluster.Server.
func (m *member) HeardOf(name string) *account.Account {
	if name == "" {
		return nil
	}
	return m.tenants.heardOf(name)
}

// Accounts implements cluster.Server.
func (m *member) Accounts() []*account.Account { return m.tenants.all() }

// NextID implements cluster.Server.
func (m *member) NextID() uint64 { return m.clients.nextID() }

// MeshOptions implements cluster.Server.
func (m *member) MeshOptions() mesh.Options {
	s := (*Server)(m)
	return s.meshOptions(s.opts.Load())
}

// ClusterChanged implements cluster.Server.
func (m *member) ClusterChanged() {
	if m.leaves != nil && m.cluster != nil {
		if urls := m.cluster.ClientURLs(); urls != nil {
			m.leaves.SetWebURLs(urls.WS)
		}
	}
	(*Server)(m).refreshInfo()
}

// TellClients implements cluster.Server.
func (m *member) TellClients() {
	if (*Server)(m).LameDuck() {
		return // LameDuckShutdown notifies the clients once
	}
	for _, c := range m.clients.all() {
		c.PushInfo()
	}
}

// ServerGone implements cluster.Server.
func (m *member) ServerGone(id string) {
	if m.system != nil {
		m.system.Gone(id)
	}
}

// initCluster creates the cluster if it is configured. Nothing listens or dials yet.
func (s *Server) initCluster(opts *Options) {
	if !opts.Cluster.Enabled() {
		return
	}
	name := opts.Cluster.Name
	if name == "" {
		name = s.id // a generated name, which yields to any other
	}
	s.cluster = cluster.New(mesh.Self{
		ID: s.id, Name: opts.ServerName, Cluster: name, Dynamic: opts.Cluster.Name == "",
		Version: version.Dunlin, Seed: uint64(s.start.UnixNano()),
	}, (*member)(s), s.group.Child("cluster"), s.log)
}

// clusterSubsystem configures and starts the routes to the other servers of the cluster.
type clusterSubsystem struct {
	*env
	cluster  *cluster.Cluster
	gateways *gateway.Gateways // nil without other clusters
	tenants  *tenants
}

// start listens for other servers and dials them.
func (s clusterSubsystem) start(opts *Options) error {
	addr := net.JoinHostPort(opts.Cluster.Host, strconv.Itoa(max(opts.Cluster.Port, 0)))
	at, err := s.cluster.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for routes on %s: %w", addr, err)
	}
	s.log.Info("Cluster name is " + s.cluster.Name())
	if opts.Cluster.Name == "" {
		s.log.Warn("Cluster name was dynamically generated, consider setting one")
	}
	s.log.Info("Listening for route connections on " + where(opts.Cluster.Host, at))
	s.cluster.Correct(s.routeConfig(opts, s.cluster.Config()))
	if err := s.cluster.Start(); !errors.Is(err, cluster.ErrStopped) {
		return err
	}
	return errShutDown
}

// reload applies changed options, which have been checked before.
func (s clusterSubsystem) reload(old, opts *Options) {
	s.cluster.Correct(s.routeConfig(opts, s.cluster.Config()))
	s.cluster.Reload(
		!reflect.DeepEqual(old.Cluster.Permissions, opts.Cluster.Permissions),
		!reflect.DeepEqual(old.Cluster.Compression, opts.Cluster.Compression),
	)
}

// ClusterAddr is the address at which other servers are accepted, nil if there is none.
func (s *Server) ClusterAddr() net.Addr {
	if s.cluster == nil {
		return nil
	}
	return s.cluster.Addr()
}

// ClusterName is the cluster's name, "" if the server is in none.
func (s *Server) ClusterName() string { return s.tenants.servers.clusterName() }

// NumRoutes is how many connections to other servers are up.
func (s *Server) NumRoutes() int {
	if s.cluster == nil {
		return 0
	}
	return len(s.cluster.Routes())
}

// clusterInfo fills in what INFO tells clients about the cluster.
func (s *Server) clusterInfo(o *Options, info *wire.Info) {
	if s.cluster == nil {
		info.Cluster = o.Cluster.Name // shown even without a port for routes
		return
	}
	info.Cluster, info.ClusterDynamic = s.cluster.Name(), false
	if urls := s.cluster.ClientURLs(); urls != nil && !o.Cluster.NoAdvertise {
		info.ConnectURLs, info.WSConnectURLs = urls.URLs, urls.WS
	}
}
