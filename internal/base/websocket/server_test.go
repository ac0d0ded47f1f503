package websocket_test

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

func compressed(w *server.WebSocket) { w.Compression = true }

// TestWebSocketClient: a client over WebSocket and one over TCP exchange messages.
func TestWebSocketClient(t *testing.T) {
	testkit.NothingLeft(t)
	for name, compress := range map[string]bool{"plain": false, "compressed": true} {
		t.Run(name, func(t *testing.T) {
			s := testkit.Start(t, testkit.WebSocketOptions(func(w *server.WebSocket) { w.Compression = compress }))
			browser, err := nats.Connect(s.WebSocketURL(), nats.Compression(compress))
			if err != nil {
				t.Fatal(err)
			}
			defer browser.Close()
			tcp, err := nats.Connect(s.ClientURL())
			if err != nil {
				t.Fatal(err)
			}
			defer tcp.Close()
			for _, ends := range [][2]*nats.Conn{{browser, tcp}, {tcp, browser}} {
				service, client := ends[0], ends[1]
				if _, err := service.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
					t.Fatal(err)
				}
				if err := service.Flush(); err != nil {
					t.Fatal(err)
				}
				for _, size := range []int{0, 1, 100, 70_000, 1 << 20} { // the last is max_payload
					want := make([]byte, size)
					for i := range want {
						want[i] = byte(i * i >> 8)
					}
					m, err := client.Request("echo", want, testkit.Patience)
					if err != nil {
						t.Fatalf("a message of %d bytes: %v", size, err)
					}
					if string(m.Data) != string(want) {
						t.Errorf("a message of %d bytes came back changed", size)
					}
				}
			}
		})
	}
}

// TestWebSocketBacklog: frames stay complete when a slow client's socket accepts only parts of them.
func TestWebSocketBacklog(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("server")
	for name, change := range map[string]func(*server.WebSocket){
		"plain": func(*server.WebSocket) {}, "compressed": compressed,
		"TLS": func(w *server.WebSocket) { w.TLS = &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile} },
	} {
		t.Run(name, func(t *testing.T) {
			s := testkit.StartLogging(t, testkit.WebSocketOptions(change), 0)
			options := []nats.Option{nats.Compression(name == "compressed")}
			if name == "TLS" {
				options = append(options, nats.Secure(ca.Client()))
			}
			slow, err := nats.Connect(s.WebSocketURL(), options...)
			if err != nil {
				t.Fatal(err)
			}
			defer slow.Close()
			const count = 3000
			var next atomic.Int64
			hold, done := make(chan struct{}), make(chan struct{})
			if _, err := slow.Subscribe("flow", func(m *nats.Msg) {
				<-hold
				n := next.Add(1) - 1
				if got := binary.BigEndian.Uint64(m.Data); got != uint64(n) || len(m.Data) != size(int(n)) {
					t.Errorf("message %d has %d bytes and is number %d", n, len(m.Data), got)
				}
				if n == count-1 {
					close(done)
				}
			}); err != nil {
				t.Fatal(err)
			}
			if err := slow.Flush(); err != nil {
				t.Fatal(err)
			}
			fast, err := nats.Connect(s.ClientURL())
			if err != nil {
				t.Fatal(err)
			}
			defer fast.Close()
			for n := range count {
				b := make([]byte, size(n))
				for i := range b {
					b[i] = byte(i * n)
				}
				binary.BigEndian.PutUint64(b, uint64(n))
				if err := fast.Publish("flow", b); err != nil {
					t.Fatal(err)
				}
			}
			close(hold)
			select {
			case <-done:
			case <-time.After(testkit.Patience):
				t.Fatalf("%d of %d messages came: %v", next.Load(), count, slow.LastError())
			}
		})
	}
}

func size(n int) int { return 8 + n*n%20_000 }

// TestWebSocketEnds: checks the close codes before and after the login.
func TestWebSocketEnds(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, testkit.WebSocketOptions(compressed))
	zeros := func(n int) []byte { return make([]byte, n) }
	for name, c := range map[string]struct {
		do   func(b *testkit.Browser)
		code int
	}{
		"not masked":         {func(b *testkit.Browser) { b.Out.Mask = false; _, _ = b.Write([]byte("PING\r\n")) }, 1002},
		"announces too much": {func(b *testkit.Browser) { _, _ = b.Conn.Write([]byte("\x82\xff\x00\x00\x00\x7f\xff\xff\xff\xffmask")) }, 1009},
		"an endless line":    {func(b *testkit.Browser) { _, _ = b.Write(zeros(1 << 20)) }, 1002},
		"an endless line, plain": {func(b *testkit.Browser) {
			b.Out.Deflate = false
			_, _ = b.Write([]byte("SUB " + strings.Repeat("x", 9000)))
		}, 1008},
		"a close frame":        {func(b *testkit.Browser) { _, _ = b.Conn.Write(b.Out.AppendClose(nil, 3000, "bye")) }, 3000},
		"one without a reason": {func(b *testkit.Browser) { _, _ = b.Conn.Write(b.Out.AppendClose(nil, 0, "")) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := testkit.Browse(t, s, "Sec-WebSocket-Extensions: permessage-deflate\r\n")
			c.do(b)
			if _, code, text := b.End(); code != c.code {
				t.Errorf("closed with %d %q, want %d", code, text, c.code)
			}
		})
	}
	b := testkit.Browse(t, s, "")
	c := testkit.On(t, b)
	c.Login("")
	s.Shutdown()
	if _, code, text := b.End(); code != 1001 || text != "Server Shutdown" {
		t.Errorf("the shutdown closes with %d %q", code, text)
	}
}

// TestWebSocketPacked: a client that has not logged in cannot make the server store a long compressed message.
func TestWebSocketPacked(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, testkit.WebSocketOptions(compressed))
	var text []byte
	random := rand.New(rand.NewPCG(1, 2))
	for len(text) < 500_000 {
		text = fmt.Appendf(text, "{\"id\":%d,\"state\":\"open\"}", random.Uint64()) // compresses to less than half the size
	}
	message := append(fmt.Appendf(nil, "PUB a %d\r\n", len(text)), text...)
	const offer = "Sec-WebSocket-Extensions: permessage-deflate\r\n"
	early := testkit.Browse(t, s, offer)
	_, _ = early.Write(message) // the server may close the connection before all of it is written
	if _, code, text := early.End(); code != 1009 {
		t.Errorf("before the login it closes with %d %q", code, text)
	}
	c := testkit.On(t, testkit.Browse(t, s, offer))
	c.Login("")
	if err := c.TrySend(append(message, "\r\n"...)); err != nil {
		t.Fatal(err)
	}
	c.Sync()
}

// TestWebSocketRequests: requests that are refused before there is a client.
func TestWebSocketRequests(t *testing.T) {
	testkit.NothingLeft(t)
	patient := testkit.Start(t, testkit.WebSocketOptions(func(w *server.WebSocket) { w.HandshakeTimeout = testkit.Patience }))
	impatient := testkit.Start(t, testkit.WebSocketOptions(func(w *server.WebSocket) { w.HandshakeTimeout = 300 * time.Millisecond }))
	if _, answer := testkit.AskWebSocket(t, patient, "/", "X: "+strings.Repeat("x", 32<<10)+"\r\n"); answer.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("an endless header is answered with %s", answer.Status)
	}
	for text, s := range map[string]*testkit.Server{"": impatient, "GET / HTTP/1.1\r\nHost: h\r\n": impatient, "PING\r\n\r\n": patient} {
		nc, err := net.Dial("tcp", s.WebSocketAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(nc, text); err != nil {
			t.Fatal(err)
		}
		all, _ := io.ReadAll(nc) // whatever the error
		if want := strings.HasPrefix(text, "PING"); strings.HasPrefix(string(all), "HTTP/1.1 400 ") != want {
			t.Errorf("%q is answered with %q", text, all)
		}
		_ = nc.Close()
	}
	if n := patient.NumClients() + impatient.NumClients(); n != 0 {
		t.Errorf("there are %d clients", n)
	}
}

// TestWebSocketTLS: the certificate identifies the client, and a reload can replace the server's certificate.
func TestWebSocketTLS(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	first, second, ann := ca.Issue("first"), ca.Issue("second"), ca.Issue("ann")
	opts := testkit.WebSocketOptions(func(w *server.WebSocket) {
		w.TLS = &server.TLS{CertFile: first.CertFile, KeyFile: first.KeyFile, CAFile: ca.File, VerifyAndMap: true, Verify: true}
	})
	opts.Auth.Users = []*server.User{{Name: "ann", Permissions: &server.Permissions{Publish: &server.Subjects{Allow: []string{"ann.>"}}}}, {Name: "bob"}}
	s := testkit.Start(t, opts)
	connect := func(want string) *nats.Conn {
		t.Helper()
		refused := make(chan error, 1)
		cfg := ca.Client(ann)
		cfg.VerifyConnection = func(st tls.ConnectionState) error {
			if got := st.PeerCertificates[0].Subject.CommonName; got != want {
				t.Errorf("the server's certificate is of %q, want %q", got, want)
			}
			return nil
		}
		nc, err := nats.Connect(s.WebSocketURL(), nats.Secure(cfg), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.Publish("bob.x", nil); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-refused:
			if !strings.Contains(err.Error(), "Permissions Violation") {
				t.Error(err)
			}
		case <-time.After(testkit.Patience):
			t.Error("ann may publish what bob may")
		}
		return nc
	}
	defer connect("first").Close()
	if nc, err := nats.Connect(s.WebSocketURL(), nats.Secure(ca.Client())); err == nil {
		t.Error("a client without a certificate gets in")
		nc.Close()
	}
	if nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("bob", "")); err == nil {
		t.Error("a user whom only a certificate names gets in at another port, by name")
		nc.Close()
	}
	opts.WebSocket.TLS.CertFile, opts.WebSocket.TLS.KeyFile = second.CertFile, second.KeyFile
	if err := s.ReloadOptions(testkit.Local(opts)); err != nil {
		t.Fatal(err)
	}
	defer connect("second").Close()
	testkit.Eventually(t, "only the two clients are there after the reload", func() bool { return s.NumClients() == 2 })
	opts.WebSocket.TLS = nil
	if err := s.ReloadOptions(testkit.Local(opts)); err == nil || !strings.Contains(err.Error(), "websocket.tls") {
		t.Errorf("a reload without TLS: %v", err)
	}
}

// TestWebSocketOpens: a reload can add the block. If the port is in use, nothing changes.
func TestWebSocketOpens(t *testing.T) {
	testkit.NothingLeft(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	o := testkit.WebSocketOptions()
	port := o.WebSocket
	o.WebSocket = server.WebSocket{}
	s := testkit.Start(t, o)
	o.WebSocket = port
	o.WebSocket.Port = taken.Addr().(*net.TCPAddr).Port
	if err := s.ReloadOptions(testkit.Local(o)); err == nil || s.WebSocketAddr() != nil {
		t.Fatalf("a reload with a port that is taken: %v", err)
	}
	o.WebSocket = port
	for range 2 { // the second one changes nothing
		if err := s.ReloadOptions(testkit.Local(o)); err != nil {
			t.Fatal(err)
		}
		nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.WebSocketURL()))
		if err := nc.Flush(); err != nil {
			t.Error(err)
		}
		nc.Close()
	}
}

// TestWebSocketAddresses: WebSocket clients are told the WebSocket addresses of all servers. Those of a server that
// shuts down are removed.
func TestWebSocketAddresses(t *testing.T) {
	testkit.NothingLeft(t)
	var servers []*testkit.Server
	for i := range 2 {
		o := testkit.WebSocketOptions()
		o.LameDuckGracePeriod, o.LameDuckDuration = time.Second, 2*time.Second
		o.Cluster = server.Cluster{Name: "c", Host: "127.0.0.1", Port: -1}
		for _, s := range servers {
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
		}
		o.ServerName = fmt.Sprint("n", i)
		servers = append(servers, testkit.Start(t, o))
	}
	all := []string{servers[0].WebSocketAddr().String(), servers[1].WebSocketAddr().String()}
	slices.Sort(all)
	urls := func(c *testkit.Client) (list []string) {
		known, _ := c.Field("connect_urls").([]any)
		for _, u := range known {
			list = append(list, u.(string))
		}
		slices.Sort(list)
		return list
	}
	testkit.Eventually(t, "the servers know each other's addresses", func() bool {
		c := testkit.On(t, testkit.Browse(t, servers[0], ""))
		c.ReadInfo()
		return slices.Equal(urls(c), all)
	})
	c := testkit.On(t, testkit.Browse(t, servers[0], ""))
	c.Login("")
	tcp := testkit.Dial(t, servers[0].Address())
	if got := urls(tcp); slices.Contains(got, all[0]) || slices.Contains(got, all[1]) || tcp.Field("ws_connect_urls") != nil {
		t.Errorf("a client over TCP gets %s", tcp.Info)
	}
	away := make(chan struct{})
	go func() { defer close(away); servers[1].LameDuckShutdown() }()
	for slices.Equal(urls(c), all) { // there may be an INFO for another reason first
		c.ReadInfo()
	}
	if got := urls(c); !slices.Equal(got, []string{servers[0].WebSocketAddr().String()}) {
		t.Errorf("then the addresses are %q", got)
	}
	<-away
}

// TestWebSocketLameDuck: clients are asked to move, new ones are refused, and the last thing they receive is a close
// frame.
func TestWebSocketLameDuck(t *testing.T) {
	testkit.NothingLeft(t)
	o := testkit.WebSocketOptions()
	o.LameDuckGracePeriod, o.LameDuckDuration = 500*time.Millisecond, time.Second
	s := testkit.Start(t, o)
	addr := s.WebSocketAddr().String()
	b := testkit.Browse(t, s, "")
	c := testkit.On(t, b)
	c.Login("")
	done := make(chan struct{})
	go func() { defer close(done); s.LameDuckShutdown() }()
	if c.ReadInfo(); c.Field("ldm") != true {
		t.Errorf("INFO without ldm: %s", c.Info)
	}
	if nc, err := net.Dial("tcp", addr); err == nil {
		t.Error("the port is still open")
		_ = nc.Close()
	}
	if _, code, text := b.End(); code != 1001 || text != "Server Shutdown" {
		t.Errorf("closed with %d %q", code, text)
	}
	<-done
}

// TestWebSocketEvents: the system account gets an event when a client connects over WebSocket.
func TestWebSocketEvents(t *testing.T) {
	testkit.NothingLeft(t)
	o := testkit.WebSocketOptions()
	o.Accounts = []*server.Account{{Name: "$SYS"}, {Name: "A"}}
	o.Auth.Users = []*server.User{{Name: "sys", Password: "sys", Account: "$SYS"}, {Name: "a", Password: "a", Account: "A"}}
	s := testkit.Start(t, o)
	sys, err := nats.Connect(s.ClientURL(), nats.UserInfo("sys", "sys"))
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	events, err := sys.SubscribeSync("$SYS.ACCOUNT.A.CONNECT")
	if err != nil {
		t.Fatal(err)
	}
	if err := sys.Flush(); err != nil {
		t.Fatal(err)
	}
	a, err := nats.Connect(s.WebSocketURL(), nats.UserInfo("a", "a"))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	m, err := events.NextMsg(testkit.Patience)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(m.Data), `"client_type":"websocket"`) {
		t.Errorf("the event says %s", m.Data)
	}
}

// TestWebSocketWarnings: the log contains warnings about settings that have no effect.
func TestWebSocketWarnings(t *testing.T) {
	s := testkit.Start(t, testkit.WebSocketOptions(func(w *server.WebSocket) { w.JWTCookie, w.Host = "jwt", "0.0.0.0" }))
	s.Log.Wait(t, "websocket.jwt_cookie has no effect")
	s.Log.Wait(t, "Websocket not configured with TLS")
}

// TestMQTTOverWebSocket: an MQTT client at the path /mqtt and a client over TCP exchange messages.
func TestMQTTOverWebSocket(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) {
		o.WebSocket = testkit.WebSocketOptions(compressed).WebSocket
		o.Auth.Users = []*server.User{{Name: "web", Password: "w", ConnectionTypes: []string{"MQTT_WS"}}, {Name: "n", Password: "n"}}
	})
	n := testkit.Join(t, s.Address(), `"user":"n","pass":"n"`)
	n.Send("SUB a.> 1\r\n")
	n.Sync()
	b, answer := testkit.AskWebSocket(t, s, "/mqtt", "Sec-WebSocket-Protocol: mqtt\r\n")
	if got := answer.Header.Get("Sec-WebSocket-Protocol"); got != "mqtt" {
		t.Errorf("the protocol is %q", got)
	}
	m := testkit.MQTTOn(t, b)
	m.Send(0x10, "MQTT", 4, 0xc2, 0, 0, "device", "web", "w")
	m.Want(0x20, 0, 0)
	m.Send(0x82, 0, 1, "b/#", 0)
	m.Want(0x90, 0, 1, 0)
	m.Send(0x30, "a/b", []byte("up"))
	n.Want("HMSG a.b 1 25 27", "NATS/1.0", "Nmqtt-Pub:0", "", "up")
	n.Send("PUB b.c 4\r\ndown\r\n")
	m.Want(0x30, "b/c", []byte("down"))
	m.Send(0xe0)
	m.Closed()
}

// TestPendingUpgrades: connections that have not asked for WebSocket yet count towards max_connections.
func TestPendingUpgrades(t *testing.T) {
	testkit.NothingLeft(t)
	o := testkit.WebSocketOptions(func(w *server.WebSocket) { w.HandshakeTimeout = time.Minute })
	o.MaxConn = 2
	s := testkit.Start(t, o)
	var silent []net.Conn
	for range 4 {
		nc, err := net.Dial("tcp", s.WebSocketAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		silent = append(silent, nc)
	}
	s.Log.Wait(t, "websocket handshake error", "maximum connections exceeded")
	if _, err := nats.Connect(s.ClientURL(), nats.Timeout(testkit.Patience)); err == nil {
		t.Error("another client gets in beside them")
	}
	for _, nc := range silent {
		if err := nc.Close(); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "room for a client", func() bool {
		nc, err := nats.Connect(s.WebSocketURL())
		if err == nil {
			nc.Close()
		}
		return err == nil
	})
}
