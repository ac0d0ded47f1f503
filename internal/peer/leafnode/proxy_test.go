package leafnode_test

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// tunnel is an HTTP proxy for clients with the password "pw".
func tunnel(w http.ResponseWriter, r *http.Request) {
	if user, password, ok := (&http.Request{Header: http.Header{"Authorization": r.Header["Proxy-Authorization"]}}).BasicAuth(); !ok || user != "u" || password != "pw" {
		w.WriteHeader(http.StatusProxyAuthRequired)
		return
	}
	out, err := net.Dial("tcp", r.Host)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	defer func() { _ = out.Close() }()
	in, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer func() { _ = in.Close() }()
	if _, err := io.WriteString(in, "HTTP/1.1 200 OK\r\n\r\n"); err != nil {
		return
	}
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{in, out}, {out, in}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // ends with either side
			_, _ = way[0].Close(), way[1].Close()
		})
	}
	both.Wait()
}

// TestLeafProxy: a leaf node connects to its hub through an HTTP proxy, with TLS to the proxy, to the hub, or both.
func TestLeafProxy(t *testing.T) {
	authority := testkit.NewAuthority(t)
	pair := authority.IssueFor("both", "127.0.0.1")
	cert, err := tls.LoadX509KeyPair(pair.CertFile, pair.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ toProxy, toHub bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(tunnel))
		if c.toProxy {
			proxy.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
			proxy.StartTLS()
		} else {
			proxy.Start()
		}
		t.Cleanup(proxy.Close)
		at, err := url.Parse(proxy.URL)
		if err != nil {
			t.Fatal(err)
		}
		h := topo.StartHub(t, "H", func(o *server.Options) {
			if c.toHub {
				o.LeafNodes.TLS = &tlsconf.Options{Certs: []tlsconf.Pair{pair}}
			}
		})
		through := func(password string) func(o *server.Options) {
			return func(o *server.Options) {
				r := o.LeafNodes.Remotes[0]
				r.Proxy = &config.LeafProxy{URL: at, Username: "u", Password: password, TLS: &tlsconf.Options{CAFile: authority.File}}
				if c.toHub {
					r.TLS = &tlsconf.Options{CAFile: authority.File}
				}
			}
		}
		l := topo.StartLeaf(t, "L", through("pw"), h)
		converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
		o := &server.Options{ServerName: "L2", LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{topo.RemoteTo(h)}}}
		through("wrong")(o)
		testkit.StartLogging(t, o, slog.LevelDebug).Log.Wait(t, "407 Proxy Authentication Required")
	}
}
