package server_test

import (
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestClusterLoss: a server disappears without notice and returns. The others and their clients notice both, and all
// subscriptions are restored.
func TestClusterLoss(t *testing.T) {
	n := form(t, 3, nil)
	n.settled(t, defaultRoutes)
	sub, gone := testkit.Join(t, n[1].Address(), ""), testkit.Join(t, n[2].Address(), "")
	sub.Send("SUB a 1\r\n")
	gone.Send("SUB b 1\r\n")
	sub.Sync()
	gone.Sync()
	knows(t, n[0], 2)
	address := n[2].Address()
	n[2].Shutdown()
	n[:2].settled(t, defaultRoutes)
	knows(t, n[0], 1)
	testkit.Eventually(t, "no client is sent to the server that is gone", func() bool {
		return !strings.Contains(fmt.Sprint(testkit.Dial(t, n[0].Address()).Field("connect_urls")), address)
	})
	n[2] = n.start(t, 2, slog.LevelDebug, nil)
	n.settled(t, defaultRoutes)
	knows(t, n[2], 1)
	pub := testkit.Join(t, n[2].Address(), "")
	pub.Send("PUB a 4\r\nback\r\n")
	sub.Want("MSG a 1 4", "back")
}

// TestClusterBothDial: if two servers know each other, there is finally one connection for each place.
func TestClusterBothDial(t *testing.T) {
	n := form(t, 1, nil)
	n = append(n, n.start(t, 1, slog.LevelDebug, nil))
	n.settled(t, defaultRoutes)
	o := testkit.Local(&server.Options{ServerName: "n0", HTTPHost: "127.0.0.1", HTTPPort: -1})
	o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionOff}}
	o.Cluster.Routes = []*url.URL{{Scheme: "nats-route", Host: n[1].ClusterAddr().String()}}
	if err := n[0].ReloadOptions(o); err != nil {
		t.Fatal(err)
	}
	n.settled(t, defaultRoutes)
	crossing(t, n)
}

func TestClusterReload(t *testing.T) {
	options := func(change func(c *config.Cluster)) *server.Options {
		o := testkit.Local(&server.Options{ServerName: "n0", HTTPHost: "127.0.0.1", HTTPPort: -1})
		o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionOff}}
		change(&o.Cluster)
		return o
	}
	n := form(t, 2, nil)
	n.settled(t, defaultRoutes)
	ids := func(s *testkit.Server) (list []uint64) {
		for _, r := range routesOf(t, s) {
			list = append(list, r.Rid)
		}
		return list
	}
	// If the size of the pool changes, its connections are replaced. In the meantime, there may be as many routes as in
	// the end.
	reload := func(change func(c *config.Cluster), each int, anew bool) {
		t.Helper()
		before := [][]uint64{ids(n[0]), ids(n[1])}
		if err := n[0].ReloadOptions(options(change)); err != nil {
			t.Fatal(err)
		}
		for i, s := range n {
			testkit.Eventually(t, fmt.Sprintf("%s has %d routes, new ones: %v", s.Name(), each, anew), func() bool {
				now := ids(s)
				kept := slices.ContainsFunc(now, func(id uint64) bool { return slices.Contains(before[i], id) })
				return len(now) == each && kept != anew
			})
		}
		crossing(t, n)
	}
	reload(func(c *config.Cluster) { c.PoolSize = 5 }, 6, true)
	reload(func(*config.Cluster) {}, 4, true)
	reload(func(c *config.Cluster) { c.PingInterval = time.Second }, 4, false)
	o := options(func(c *config.Cluster) { c.Name = "other" })
	if err := n[0].ReloadOptions(o); err == nil {
		t.Error("another name was taken")
	}
}

// TestClusterCompressionByReload: routes change their compression. If both sides have to agree on the mode, this
// requires a new connection.
func TestClusterCompressionByReload(t *testing.T) {
	n := form(t, 2, func(_ int, o *server.Options) { o.Cluster.Compression.Mode = config.CompressionAuto })
	n.settled(t, defaultRoutes)
	for _, mode := range []string{config.CompressionBetter, config.CompressionFast, config.CompressionOff, config.CompressionBest, config.CompressionAuto} {
		for i := range n {
			o := testkit.Local(&server.Options{ServerName: n[i].Name(), HTTPHost: "127.0.0.1", HTTPPort: -1})
			o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: mode}}
			if mode == config.CompressionAuto {
				o.Cluster.Compression.RTTThresholds = []time.Duration{time.Hour} // all round trips are shorter
			}
			if i > 0 {
				o.Cluster.Routes = []*url.URL{{Scheme: "nats-route", Host: n[0].ClusterAddr().String()}}
			}
			if err := n[i].ReloadOptions(o); err != nil {
				t.Fatal(err)
			}
		}
		want := mode
		if mode == config.CompressionAuto {
			want = config.CompressionUncompressed
		}
		for _, s := range n {
			testkit.Eventually(t, s.Name()+" has all routes in "+want, func() bool {
				routes := routesOf(t, s)
				for _, r := range routes {
					if r.Compression != want {
						return false
					}
				}
				return len(routes) == defaultRoutes
			})
		}
		crossing(t, n)
	}
}

// TestClusterPinnedByReload: when an account gets its own connections, its subscriptions move there completely, and no
// message is lost.
func TestClusterPinnedByReload(t *testing.T) {
	n := form(t, 2, nil)
	n.settled(t, defaultRoutes)
	sub := testkit.Join(t, n[0].Address(), "")
	sub.Send("SUB a.* 1\r\nSUB a.> workers 2\r\nSUB end 3\r\n")
	sub.Sync()
	knows(t, n[1], 3)
	pub := testkit.Join(t, n[1].Address(), "")
	sent, stop, ended := 0, make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			default:
			}
			pub.Send("PUB a.%d 0\r\n\r\n", sent)
			pub.Sync()
			sent++
		}
	}()
	for i := range n {
		o := testkit.Local(&server.Options{ServerName: n[i].Name(), HTTPHost: "127.0.0.1", HTTPPort: -1})
		o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionOff}, Accounts: []string{"$G"}}
		if i > 0 {
			o.Cluster.Routes = []*url.URL{{Scheme: "nats-route", Host: n[0].ClusterAddr().String()}}
		}
		if err := n[i].ReloadOptions(o); err != nil {
			t.Fatal(err)
		}
	}
	n.settled(t, defaultRoutes+1)
	own := func() (subs uint32, others uint32) {
		for _, r := range routesOf(t, n[1]) {
			if r.Account == "$G" {
				subs += r.NumSubs
			} else if r.Account != "$SYS" {
				others += r.NumSubs
			}
		}
		return subs, others
	}
	testkit.Eventually(t, "the account's own connection has all its interest", func() bool {
		subs, others := own()
		return subs == 3 && others == 0
	})
	close(stop)
	<-ended
	pub.Send("PUB end 0\r\n\r\n")
	got := map[string]int{}
	for line := sub.Line(); !strings.HasPrefix(line, "MSG end "); line = sub.Line() {
		if f := strings.Fields(line); len(f) > 2 && f[0] == "MSG" {
			got[f[1]+" "+f[2]]++
		}
	}
	for i := range sent {
		for sid := 1; sid <= 2; sid++ {
			if key := fmt.Sprintf("a.%d %d", i, sid); got[key] != 1 {
				t.Errorf("%d of %q came, of %d messages sent", got[key], key, sent)
			}
		}
	}
}

// infoUntil reads INFO until ok returns true. Clients are still being told about servers that have just connected.
func infoUntil(c *testkit.Client, ok func() bool) {
	for !ok() {
		c.ReadInfo()
	}
}

func TestClusterLameDuck(t *testing.T) {
	t.Parallel()
	n := form(t, 2, func(i int, o *server.Options) {
		o.LameDuckGracePeriod, o.LameDuckDuration = 50*time.Millisecond, 100*time.Millisecond
	})
	n.settled(t, defaultRoutes)
	there := testkit.Join(t, n[0].Address(), "")
	here := testkit.Join(t, n[1].Address(), "")
	leaving, stays := n[0].Address(), n[1].Address()
	done := make(chan struct{})
	go func() {
		defer close(done)
		n[0].LameDuckShutdown()
	}()
	infoUntil(there, func() bool { return there.Field("ldm") == true })
	if urls := fmt.Sprint(there.Field("connect_urls")); strings.Contains(urls, leaving) || !strings.Contains(urls, stays) {
		t.Errorf("the clients there get %s", there.Info)
	}
	infoUntil(here, func() bool { return !strings.Contains(fmt.Sprint(here.Field("connect_urls")), leaving) })
	<-done
}

// TestClusterStrangers: a client that connects to the route port is disconnected, and routes are not affected.
func TestClusterStrangers(t *testing.T) {
	n := form(t, 2, func(_ int, o *server.Options) {
		o.Cluster.AuthTimeout, o.Cluster.Compression.Mode = 200*time.Millisecond, config.CompressionAccept
	})
	n.settled(t, defaultRoutes)
	hello := `CONNECT {"echo":true,"headers":true,"name":"NSTRANGER","cluster":"C","lnoc":true,"ln":true}` + "\r\n"
	info := `INFO {"server_id":"NSTRANGER","server_name":"stranger","version":"2.15.2","proto":3,"host":"127.0.0.1","port":1,"headers":true,"max_payload":1048576,"cluster":"C","compression":"off"} ` + "\r\n"
	for what, text := range map[string]string{
		"silence":        "",
		"HTTP":           "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"TLS":            "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"a client":       `CONNECT {"verbose":false,"lang":"go","version":"1"}` + "\r\nPING\r\n",
		"a gateway":      `CONNECT {"name":"x","cluster":"C","gateway":"G"}` + "\r\n",
		"another name":   strings.Replace(hello, `"C"`, `"D"`, 1),
		"INFO only":      info,
		"no JSON":        "CONNECT {\r\n",
		"a long line":    "CONNECT " + strings.Repeat("a", 100<<10),
		"ourselves":      strings.ReplaceAll(hello, "NSTRANGER", n[0].ID()) + strings.ReplaceAll(info, "NSTRANGER", n[0].ID()),
		"a bad index":    hello + strings.Replace(info, `"compression"`, `"route_pool_size":3,"route_pool_idx":77,"compression"`, 1),
		"no account":     hello + strings.Replace(info, `"compression"`, `"route_pool_size":3,"route_account":"none","compression"`, 1),
		"bad operation":  hello + info + "FOO\r\n",
		"bad interest":   hello + info + "RS+ $G a b c d\r\n",
		"a bad message":  hello + info + "RMSG $G foo x\r\nhi\r\n",
		"not compressed": hello + strings.Replace(info, `"off"`, `"s2_fast"`, 1) + "RS+ $G clear\r\n",
		"an error":       hello + info + "-ERR 'bye'\r\n",
	} {
		t.Run(what, func(t *testing.T) {
			p := testkit.Open(t, n[0].ClusterAddr().String())
			p.Send("%s", text)
			p.Rest() // the server has disconnected
		})
	}
	n.settled(t, defaultRoutes)
	crossing(t, n)
}

// TestClusterRouteToClientPort: a route to the client port is logged, and the server does not assume that there is a
// cluster.
func TestClusterRouteToClientPort(t *testing.T) {
	testkit.NothingLeft(t)
	other := form(t, 1, nil)[0]
	s := testkit.Start(t, &server.Options{ServerName: "lost", HTTPHost: "127.0.0.1", HTTPPort: -1, Cluster: config.Cluster{
		Name: "C", Host: "127.0.0.1", Port: -1, Routes: []*url.URL{{Scheme: "nats-route", Host: other.Address()}},
	}})
	s.Log.Wait(t, `Server "n0" expects clients or leaf nodes on this port; use its cluster port for a route`)
	s.Log.Wait(t, "Router connection closed: Incorrect Port")
	if n := s.NumRoutes(); n > 0 {
		t.Errorf("%d routes to a port for clients", n)
	}
}

// TestClusterRouteToNobody: if something accepts the connection but sends nothing, it is not a server. The log tells
// the operator who configured the route.
func TestClusterRouteToNobody(t *testing.T) {
	testkit.NothingLeft(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for nc, err := ln.Accept(); err == nil; nc, err = ln.Accept() {
			_ = nc.Close()
		}
	}()
	s := testkit.Start(t, &server.Options{ServerName: "lost", Cluster: config.Cluster{
		Name: "C", Host: "127.0.0.1", Port: -1, Routes: []*url.URL{{Scheme: "nats-route", Host: ln.Addr().String()}},
	}})
	s.Log.Wait(t, "ERR", "Error trying to connect to route (attempt 1): the other end does not answer as a server of a cluster")
	_ = ln.Close()
	<-ended
}

// TestClusterUnknownAccount: subscriptions and messages of an unknown account have no effect, and cause no harm.
func TestClusterUnknownAccount(t *testing.T) {
	n := form(t, 1, nil)
	sub := testkit.Join(t, n[0].Address(), "")
	sub.Send("SUB a 1\r\n")
	sub.Sync()
	p := testkit.Open(t, n[0].ClusterAddr().String())
	p.Send(`CONNECT {"echo":true,"headers":true,"name":"NPEER","cluster":"C","lnoc":true,"ln":true}` + "\r\n" +
		`INFO {"server_id":"NPEER","server_name":"peer","version":"2.15.2","proto":3,"host":"127.0.0.1","port":1,"headers":true,"max_payload":1048576,"cluster":"C","compression":"off"} ` + "\r\n")
	p.Send("RS+ none x\r\nRS+ none y\r\nRMSG none a 1\r\nx\r\nRS- none x\r\nRMSG $G a 1\r\ny\r\nPING\r\n")
	sub.Want("MSG a 1 1", "y")
	for p.Line() != "PONG" {
	}
	if got := n[0].Log.Count("Unknown account"); got != 1 {
		t.Errorf("the log tells %d times of the unknown account, want once", got)
	}
}

// TestClusterStale: the connection to a server that does not answer is closed.
func TestClusterStale(t *testing.T) {
	n := form(t, 1, func(_ int, o *server.Options) {
		o.Cluster.PingInterval, o.Cluster.MaxPingsOut = 50*time.Millisecond, 2
	})
	p := testkit.Open(t, n[0].ClusterAddr().String())
	p.SeePings = true
	p.Send(`CONNECT {"echo":true,"headers":true,"name":"NPEER","cluster":"C"}` + "\r\n" +
		`INFO {"server_id":"NPEER","server_name":"peer","proto":3,"host":"127.0.0.1","port":1,"headers":true,"cluster":"C"} ` + "\r\n")
	lines := p.Rest()
	if last := lines[len(lines)-1]; last != "-ERR 'Stale Connection'" {
		t.Errorf("it ended with %q", last)
	}
}

// TestClusterAccountWithBlanks: the protocol between servers does not support spaces in an account's name. Such an
// account must not disconnect the others.
func TestClusterAccountWithBlanks(t *testing.T) {
	testkit.NothingLeft(t)
	n := form(t, 2, func(_ int, o *server.Options) {
		withUsers(withAccounts(o, "a b", "a"), "u/a b", "v/a")
	})
	n.settled(t, 4)
	apart := testkit.Join(t, n[0].Address(), as("u"))
	apart.Send("SUB secret 1\r\n")
	apart.Sync()
	far := testkit.Join(t, n[0].Address(), as("v"))
	far.Send("SUB secret 1\r\n")
	far.Sync()
	knows(t, n[1], 1)
	near := testkit.Join(t, n[1].Address(), as("v"))
	near.Send("PUB secret 2\r\nhi\r\n")
	far.Want("MSG secret 1 2", "hi")
	near = testkit.Join(t, n[0].Address(), as("u"))
	near.Send("PUB secret 2\r\nme\r\n")
	apart.Want("MSG secret 1 2", "me")
	for _, s := range n {
		if closed := s.Log.Count("Router connection closed"); closed > 0 {
			t.Errorf("%s closed %d routes", s.Name(), closed)
		}
		if s.Log.Count("WRN", `Account "a b" is not shared with the cluster`) != 1 {
			t.Errorf("%s does not say that the account stays there", s.Name())
		}
	}
}

// TestClusterAccountWithBlanksApart: on an account's own connection, its name is not sent, so spaces do not matter. A
// reload can create such a connection.
func TestClusterAccountWithBlanksApart(t *testing.T) {
	testkit.NothingLeft(t)
	var opts []*server.Options
	n := form(t, 2, func(_ int, o *server.Options) {
		withUsers(withAccounts(o, "a b", "c d"), "u/a b", "v/c d")
		o.Cluster.Accounts = []string{"a b"}
		opts = append(opts, o)
	})
	n.settled(t, 5)
	cross := func(user string, subs int) {
		t.Helper()
		far := testkit.Join(t, n[0].Address(), as(user))
		far.Send("SUB x 1\r\n")
		far.Sync()
		knows(t, n[1], subs)
		testkit.Join(t, n[1].Address(), as(user)).Send("PUB x 2\r\nhi\r\n")
		far.Want("MSG x 1 2", "hi")
	}
	cross("u", 1)
	for i, s := range n {
		reload(t, s, opts[i], func(o *server.Options) { o.Cluster.Accounts = []string{"a b", "c d"} })
	}
	n.settled(t, 6)
	cross("v", 2)
	for _, s := range n {
		if s.Log.Count("WRN", `Account "a b" is not shared with the cluster`) != 0 || s.Log.Count("WRN", `Account "c d" is not shared with the cluster`) != 1 {
			t.Errorf("%s warns of the wrong account", s.Name())
		}
	}
}

// TestClusterWithoutAName: two such clusters could not be distinguished later, so there is a warning in the log.
func TestClusterWithoutAName(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, &server.Options{Cluster: server.Cluster{Host: "127.0.0.1", Port: -1}})
	s.Log.Wait(t, "Cluster name was dynamically generated")
}
