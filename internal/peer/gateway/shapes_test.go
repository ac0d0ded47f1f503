package gateway_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestGatewayShapes: for all kinds of connections, each account's messages can be sent in both directions.
func TestGatewayShapes(t *testing.T) {
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("server")
	certificate := func() *tlsconf.Options {
		return &tlsconf.Options{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File}
	}
	compressed := func(mode string) func(c, i int, o *server.Options) {
		return func(c, _ int, o *server.Options) {
			if c == 0 {
				o.Gateway.Compression.Mode = mode
			}
		}
	}
	for name, change := range map[string]func(c, i int, o *server.Options){
		"plain":      nil,
		"compressed": compressed(config.CompressionFast),
		"auto":       compressed(config.CompressionAuto),
		"TLS":        func(_, _ int, o *server.Options) { o.Gateway.TLS = certificate() },
		"TLS and compressed": func(c, i int, o *server.Options) {
			o.Gateway.TLS = certificate()
			compressed(config.CompressionBetter)(c, i, o)
		},
		"passwords": func(c, _ int, o *server.Options) {
			o.Gateway.Username, o.Gateway.Password = "gate", "secret"
			if c > 0 {
				o.Gateway.Remotes[0].URLs[0].User = url.UserPassword("gate", "secret")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const accounts = 5
			u := topo.StartSupercluster(t, 2, 1, func(c, i int, o *server.Options) {
				for n := range accounts {
					name := fmt.Sprint("acc", n)
					o.Accounts = append(o.Accounts, &config.Account{Name: name})
					o.Auth.Users = append(o.Auth.Users, &authn.User{Name: name, Password: "p", Account: name})
				}
				if change != nil {
					change(c, i, o)
				}
			})
			u.WaitForGateways(t)
			for n := range accounts {
				login := fmt.Sprintf(`"user":"acc%d","pass":"p"`, n)
				a, b := testkit.Join(t, u[0][0].Address(), login), testkit.Join(t, u[1][0].Address(), login)
				crossGateway(t, a, b)
				crossGateway(t, b, a)
			}
		})
	}
}

// crossGateway sends every type of message to a client in another cluster.
func crossGateway(t *testing.T, from, to *testkit.Client) {
	t.Helper()
	to.Send("SUB x 1\r\nSUB q g 2\r\n")
	to.Sync()
	from.Reached(to, "q")
	big := strings.Repeat("0123456789abcdef", 40<<10)
	from.Send("PUB x 2\r\nhi\r\nHPUB x r 12 14\r\nNATS/1.0\r\n\r\nhi\r\nPUB q r 2\r\nhi\r\nPUB x %d\r\n%s\r\n", len(big), big)
	to.Want("MSG x 1 2", "hi", "HMSG x 1 r 12 14", "NATS/1.0", "", "hi", "MSG q 2 r 2", "hi", fmt.Sprintf("MSG x 1 %d", len(big)), big)
	to.Send("UNSUB 1\r\nUNSUB 2\r\n")
	to.Sync()
}
