package server_test

import (
	"net"
	"net/url"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// byName replaces the address in a configured URL with the name localhost.
func byName(u *url.URL) {
	_, port, _ := net.SplitHostPort(u.Host)
	u.Host = net.JoinHostPort("localhost", port)
}

// TestCertificatesWithAddresses: the configuration names one server of a cluster. The others are announced by IP
// address, and their certificates contain only that.
func TestCertificatesWithAddresses(t *testing.T) {
	ca := testkit.NewAuthority(t)
	named := &server.TLS{Certs: []tlsconf.Pair{ca.IssueFor("named", "localhost")}, CAFile: ca.File}
	plain := &server.TLS{Certs: []tlsconf.Pair{ca.IssueFor("plain")}, CAFile: ca.File}
	t.Run("routes", func(t *testing.T) {
		t.Parallel()
		n := form(t, 3, func(i int, o *server.Options) {
			o.Cluster.PoolSize, o.Cluster.TLS = 1, plain
			if i == 0 {
				o.Cluster.TLS = named
			} else {
				byName(o.Cluster.Routes[0])
			}
		})
		n.settled(t, 2)
	})
	t.Run("gateways", func(t *testing.T) {
		t.Parallel()
		u := topo.StartSupercluster(t, 2, 2, func(c, i int, o *server.Options) {
			o.Gateway.TLS = plain
			if c == 0 && i == 0 {
				o.Gateway.TLS = named
			}
			if c == 1 {
				byName(o.Gateway.Remotes[0].URLs[0])
			}
		})
		u.WaitForGateways(t)
		u[0][0].Shutdown()
		for _, s := range u[1] {
			testkit.Eventually(t, s.Name()+" is connected to the server that the file does not name", func() bool {
				var page struct {
					Outbound map[string]struct{ Connection struct{ Name string } } `json:"outbound_gateways"`
				}
				s.Page(t, "/gatewayz", &page)
				return page.Outbound["A"].Connection.Name == u[0][1].ID()
			})
		}
	})
}
