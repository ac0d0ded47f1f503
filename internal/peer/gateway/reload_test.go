package gateway_test

import (
	"fmt"
	"os"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestGatewayCertificatesRenewed: the certificate files, including the authority's, are replaced and reloaded. Existing
// connections stay. Another cluster joins that trusts only the new authority, so both the dialling and the dialled
// server must use their new certificates.
func TestGatewayCertificatesRenewed(t *testing.T) {
	testkit.NothingLeft(t)
	old, next := testkit.NewAuthority(t), testkit.NewAuthority(t)
	files := func(a *testkit.Authority) *tlsconf.Options {
		pair := a.Issue("server")
		return &tlsconf.Options{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: a.File}
	}
	before, after := files(old), files(next)
	var opts []*server.Options
	u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) {
		o.Gateway.TLS = before
		if o.Gateway.Remotes != nil {
			o.Gateway.Remotes[0].TLS = before
		}
		opts = append(opts, o)
	})
	u.WaitForGateways(t)
	a, b := testkit.Join(t, u[0][0].Address(), ""), testkit.Join(t, u[1][0].Address(), "")
	crossGateway(t, a, b)
	for from, to := range map[string]string{after.CertFile: before.CertFile, after.KeyFile: before.KeyFile, after.CAFile: before.CAFile} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(to, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i, o := range opts {
		testkit.Reload(t, u[i][0], o, func(*server.Options) {})
		u[i][0].Log.Wait(t, fmt.Sprintf("Reloaded: gateway.tls has a new certificate, %q", before.CertFile))
	}
	u[1][0].Log.Wait(t, `Reloaded: the tls of gateway "A" has a new certificate`)
	crossGateway(t, a, b)
	u = u.Grow(t, 1, func(_, _ int, o *server.Options) { o.Gateway.TLS = after })
	u.WaitForGateways(t)
	c := testkit.Join(t, u[2][0].Address(), "")
	for _, other := range []*testkit.Client{a, b} {
		crossGateway(t, other, c)
		crossGateway(t, c, other)
	}
	crossGateway(t, a, b)
	if n := u[0][0].Log.Count("Gateway connection closed"); n > 0 {
		t.Errorf("%d connections were closed by the reload", n)
	}
}
