package leafnode_test

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// webHub returns a hub that also accepts leaf nodes over WebSocket.
func webHub(t *testing.T, name string, change func(*server.Options)) *testkit.Server {
	t.Helper()
	return topo.StartHub(t, name, func(o *server.Options) {
		o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
		o.WebSocket = config.WebSocket{Host: "127.0.0.1", Port: -1, NoTLS: true, Compression: true}
		if change != nil {
			change(o)
		}
	})
}

// webRemote returns the remote for a hub in a leaf node's configuration.
func webRemote(t *testing.T, h *testkit.Server) *config.RemoteLeaf {
	t.Helper()
	u, err := url.Parse(h.WebSocketURL())
	if err != nil {
		t.Fatal(err)
	}
	return &config.RemoteLeaf{URLs: []*url.URL{u}}
}

// webLeaf starts a leaf node with one hub, over WebSocket.
func webLeaf(t *testing.T, h *testkit.Server, change func(*config.RemoteLeaf)) *testkit.Server {
	t.Helper()
	return topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Remotes = []*config.RemoteLeaf{webRemote(t, h)}
		if change != nil {
			change(o.LeafNodes.Remotes[0])
		}
	}, h)
}

// TestLeafOverWebSocket: messages and requests can be sent in both directions, with any combination of compression,
// masking and encryption.
func TestLeafOverWebSocket(t *testing.T) {
	a := testkit.NewAuthority(t)
	secure := func(o *server.Options) {
		o.WebSocket.NoTLS = false
		o.WebSocket.TLS = &tlsconf.Options{Certs: []tlsconf.Pair{a.IssueFor("hub", "127.0.0.1")}}
	}
	for name, c := range map[string]struct {
		hub    func(*server.Options)
		remote func(*config.RemoteLeaf)
	}{
		"plain":                    {nil, nil},
		"compressed":               {nil, func(r *config.RemoteLeaf) { r.WebSocketCompression = true }},
		"not masked":               {nil, func(r *config.RemoteLeaf) { r.WebSocketNoMasking, r.WebSocketCompression = true, true }},
		"the hub does not deflate": {func(o *server.Options) { o.WebSocket.Compression = false }, func(r *config.RemoteLeaf) { r.WebSocketCompression = true }},
		"TLS":                      {secure, func(r *config.RemoteLeaf) { r.TLS = &tlsconf.Options{CAFile: a.File} }},
		"a hub with TLS at its other port": {func(o *server.Options) {
			o.LeafNodes.TLS = &tlsconf.Options{Certs: []tlsconf.Pair{a.IssueFor("hub", "127.0.0.1")}, HandshakeFirst: true}
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := webHub(t, "H", c.hub)
			l := webLeaf(t, h, c.remote)
			up, down := testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), "")
			converse(t, up, down, "edge")
			converse(t, down, up, "center")
			var page sysapi.Leafz
			if h.Page(t, "/leafz", &page); len(page.Leafs) != 1 || !page.Leafs[0].WebSocket || page.Leafs[0].Compression != "off" {
				t.Errorf("/leafz has %+v", page.Leafs)
			}
			text := strings.Repeat("all work and no play ", 10_000)
			down.Send("SUB long 9\r\n")
			down.Sync()
			up.Reached(down, "long")
			up.Send("PUB long %d\r\n%s\r\n", len(text), text)
			down.Want("MSG long 9 210000", text)
		})
	}
}

// TestLeafWebProxies has a hub behind a web server that extends the path, and one behind an HTTP proxy.
func TestLeafWebProxies(t *testing.T) {
	h := webHub(t, "H", nil)
	to, err := url.Parse("http://" + h.WebSocketAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	front := httptest.NewServer(http.StripPrefix("/edge", httputil.NewSingleHostReverseProxy(to)))
	t.Cleanup(front.Close)
	through := httptest.NewServer(http.HandlerFunc(tunnel))
	t.Cleanup(through.Close)
	at, err := url.Parse(through.URL)
	if err != nil {
		t.Fatal(err)
	}
	l := webLeaf(t, h, func(r *config.RemoteLeaf) {
		r.URLs = []*url.URL{{Scheme: "ws", Host: front.Listener.Addr().String(), Path: "/edge/"}}
		r.Proxy = &config.LeafProxy{URL: at, Username: "u", Password: "pw"}
	})
	converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
}

// TestLeafWebRights: users may be restricted to WebSocket, or excluded from it.
func TestLeafWebRights(t *testing.T) {
	h := webHub(t, "H", func(o *server.Options) {
		o.Auth.Users = []*authn.User{
			{Name: "web", Password: "pw", ConnectionTypes: []string{"LEAFNODE_WS"}},
			{Name: "plain", Password: "pw", ConnectionTypes: []string{"LEAFNODE"}},
		}
	})
	as := func(user string) func(*config.RemoteLeaf) {
		return func(r *config.RemoteLeaf) { r.URLs[0].User = url.UserPassword(user, "pw") }
	}
	webLeaf(t, h, as("web"))
	r := webRemote(t, h)
	as("plain")(r)
	o := &server.Options{ServerName: "L2", LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{r}}}
	testkit.StartLogging(t, o, slog.LevelDebug)
	h.Log.Wait(t, "may not connect as \"LEAFNODE_WS\"")
}

// TestLeafWebMoves: a leaf node that knows one server of the hub learns the WebSocket addresses of the others from it.
func TestLeafWebMoves(t *testing.T) {
	h := hubs(t, 2, func(o *server.Options) {
		o.WebSocket = config.WebSocket{Host: "127.0.0.1", Port: -1, NoTLS: true}
		o.LameDuckDuration, o.LameDuckGracePeriod = time.Minute, 30*time.Second
	})
	testkit.Eventually(t, "the first server of the hub knows the address of the other one", func() bool {
		var page sysapi.Varz
		h[0].Page(t, "/varz", &page)
		return len(page.WSConnectURLs) == 2
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Reconnect = 10 * time.Millisecond
		o.LeafNodes.Remotes = []*config.RemoteLeaf{webRemote(t, h[0])}
	}, h[0])
	go h[0].LameDuckShutdown()
	testkit.Eventually(t, "it has moved", func() bool { return h[1].NumLeafNodes() == 1 })
	converse(t, testkit.Join(t, h[1].Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
}

// TestLeafWebRefused: the leaf node keeps trying if a port does not support WebSocket, does not accept leaf nodes, or
// sends nothing. The log gives the reason.
func TestLeafWebRefused(t *testing.T) {
	plain := topo.StartHub(t, "P", nil)
	none := testkit.StartLogging(t, &server.Options{WebSocket: config.WebSocket{Host: "127.0.0.1", Port: -1, NoTLS: true}}, slog.LevelDebug)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	for _, c := range []struct {
		to   net.Addr
		wait time.Duration // only the first failure is logged, so a server that answers must not time out
		says string
	}{
		{plain.LeafNodeAddr(), testkit.Patience, "the server does not speak WebSocket"},
		{none.WebSocketAddr(), testkit.Patience, "Leafnode connection closed"},
		{silent.Addr(), 50 * time.Millisecond, "i/o timeout"},
	} {
		o := &server.Options{ServerName: "L", LeafNodes: config.LeafNodes{Reconnect: time.Millisecond, Remotes: []*config.RemoteLeaf{
			{URLs: []*url.URL{{Scheme: "ws", Host: c.to.String()}}, FirstInfoTimeout: c.wait},
		}}}
		l := testkit.StartLogging(t, o, slog.LevelDebug)
		l.Log.Wait(t, c.says)
		if l.NumLeafNodes() > 0 {
			t.Errorf("%v has accepted it", c.to)
		}
	}
	none.Log.Wait(t, "Not configured to accept leaf node connections")
}

// TestWebLeafWithoutCredentials: it becomes websocket.no_auth_user, also after a reload, but only on that port.
func TestWebLeafWithoutCredentials(t *testing.T) {
	var again *server.Options
	h := webHub(t, "H", func(o *server.Options) {
		shares(o)
		o.WebSocket.Auth.NoAuthUser = "APP"
		again = testkit.Local(o)
	})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes[0] = webRemote(t, h) }, h)
	if err := h.ReloadOptions(again); err != nil {
		t.Fatal(err)
	}
	converse(t, testkit.JoinAs(t, h, "APP"), testkit.Join(t, l.Address(), ""), "svc")
	plain := testkit.Dial(t, h.LeafNodeAddr().String())
	plain.Send("CONNECT {}\r\n")
	plain.Want("-ERR 'Authorization Violation'")
	if n := h.Log.Count("Leafnode connection closed", "Remote: L"); n > 0 {
		t.Error("the reload has closed the connection")
	}
}
