package topo

import (
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// Cluster contains the servers of one cluster. All except the first know only the first.
type Cluster []*testkit.Server

// StartCluster starts n servers. change may modify the options of the i-th.
func StartCluster(t *testing.T, n int, change func(i int, o *server.Options)) Cluster {
	t.Helper()
	return StartClusterLogging(t, n, slog.LevelDebug, change)
}

// StartClusterLogging is StartCluster with a minimum log level.
func StartClusterLogging(t *testing.T, n int, level slog.Level, change func(i int, o *server.Options)) Cluster {
	t.Helper()
	var list Cluster
	for i := range n {
		list = append(list, list.Start(t, i, level, change))
	}
	return list
}

// Start starts the i-th server, which dials the first.
func (n Cluster) Start(t *testing.T, i int, level slog.Level, change func(i int, o *server.Options)) *testkit.Server {
	t.Helper()
	o := &server.Options{ServerName: fmt.Sprint("n", i), HTTPHost: "127.0.0.1", HTTPPort: -1}
	o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionOff}}
	if i > 0 {
		o.Cluster.Routes = n.Seed()
	}
	if change != nil {
		change(i, o)
	}
	return testkit.StartLogging(t, o, level)
}

// Seed returns the configured route to the first server.
func (n Cluster) Seed() []*url.URL {
	return []*url.URL{{Scheme: "nats-route", Host: n[0].ClusterAddr().String()}}
}

// WaitForRoutes waits until each server has this many routes to each other one.
func (n Cluster) WaitForRoutes(t *testing.T, each int) {
	t.Helper()
	for _, s := range n {
		testkit.Eventually(t, fmt.Sprintf("%s has %d routes to each of %d other servers", s.Name(), each, len(n)-1), func() bool {
			return s.NumRoutes() == each*(len(n)-1)
		})
	}
}

// DefaultRoutes is the number of connections between two servers: a pool of three and one for the system account.
const DefaultRoutes = 4

// Supercluster contains clusters connected by gateways. Each knows only the first one.
type Supercluster []Cluster

// StartSupercluster starts clusters of size servers, called A, B and so on. change may modify the options of server i in
// cluster c.
func StartSupercluster(t *testing.T, clusters, size int, change func(c, i int, o *server.Options)) Supercluster {
	t.Helper()
	var all Supercluster
	for range clusters {
		all = all.Grow(t, size, change)
	}
	return all
}

// Grow returns u with another cluster.
func (u Supercluster) Grow(t *testing.T, size int, change func(c, i int, o *server.Options)) Supercluster {
	t.Helper()
	return append(u, StartClusterLogging(t, size, slog.LevelDebug, u.Member(len(u), size, change)))
}

// Member sets the options of servers in cluster c.
func (u Supercluster) Member(c, size int, change func(c, i int, o *server.Options)) func(i int, o *server.Options) {
	name := string(rune('A' + c))
	return func(i int, o *server.Options) {
		o.ServerName, o.Cluster.Name = fmt.Sprint(name, i), name
		if size == 1 {
			o.Cluster = config.Cluster{}
		}
		o.Gateway = config.Gateway{Name: name, Host: "127.0.0.1", Port: -1}
		if c > 0 {
			o.Gateway.Remotes = []*config.RemoteGateway{{Name: "A", URLs: []*url.URL{{Scheme: "nats", Host: u[0][0].GatewayAddr().String()}}}}
		}
		if change != nil {
			change(c, i, o)
		}
	}
}

// WaitForGateways waits until each server is connected to each other cluster.
func (u Supercluster) WaitForGateways(t *testing.T) {
	t.Helper()
	for _, n := range u {
		for _, s := range n {
			testkit.Eventually(t, s.Name()+" is connected to all other clusters", func() bool { return s.NumOutboundGateways() == len(u)-1 })
		}
	}
}

// GatewayInterest returns what s knows about the subscriptions in another cluster, as "subject queue".
func GatewayInterest(t *testing.T, s *testkit.Server, cluster string) (list []string) {
	t.Helper()
	var page sysapi.Gatewayz
	s.Page(t, "/gatewayz?acc_name=$G&subs=detail", &page)
	if out := page.Outbound[cluster]; out != nil {
		for _, a := range out.Accounts {
			for _, sub := range a.SubsDetail {
				list = append(list, sub.Subject+" "+sub.Queue)
			}
		}
	}
	slices.Sort(list)
	return list
}
