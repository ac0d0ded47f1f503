package rebalancer_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/server"
	"dunlin/servertest"
)

// evenMax is how long it may take until all servers have about the same number of clients.
const evenMax = time.Minute

// grown is a cluster without streams, to which servers are added.
type grown []*server.Server

func (g *grown) add(t *testing.T, port int) *server.Server {
	t.Helper()
	return g.addWith(t, &server.Options{Port: port})
}

func (g *grown) addWith(t *testing.T, o *server.Options) *server.Server {
	t.Helper()
	o.ServerName, o.HTTPHost, o.HTTPPort = fmt.Sprint("n", len(*g)+1), "127.0.0.1", -1
	o.Cluster = server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, BalanceClients: true}
	for _, s := range *g {
		o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
	}
	s := servertest.Run(t, o)
	*g = append(*g, s)
	return s
}

func (g grown) clients() (counts []int) {
	for _, s := range g {
		counts = append(counts, s.NumClients())
	}
	return counts
}

// evens waits until the servers have about the same number of clients.
func (g grown) evens(t *testing.T) {
	t.Helper()
	began := time.Now()
	even := func() bool {
		counts, total := g.clients(), 0
		for _, n := range counts {
			total += n
		}
		return slices.Max(counts)-slices.Min(counts) <= max(20, total/len(counts)/5)
	}
	if !testkit.Within(evenMax, even) {
		t.Fatalf("the servers have %v clients after %v", g.clients(), evenMax)
	}
	t.Logf("%v clients after %v", g.clients(), time.Since(began).Round(time.Second))
}

// idle connects clients to each server. They subscribe, and then send nothing.
func (g grown) idle(t *testing.T, each int) {
	t.Helper()
	var all []string
	for _, s := range g {
		all = append(all, s.ClientURL())
	}
	for i := range each {
		for j, s := range g {
			servers := []string{s.ClientURL()}
			if i%2 == 0 { // knows all servers from its configuration
				servers = append(servers, slices.Delete(slices.Clone(all), j, j+1)...)
			}
			nc := connect(t, servers...)
			if _, err := nc.SubscribeSync(fmt.Sprint("idle.", i)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func connect(t *testing.T, servers ...string) *nats.Conn {
	t.Helper()
	o := nats.GetDefaultOptions()
	o.Servers, o.NoRandomize, o.MaxReconnect = servers, true, -1
	o.Name = nats.NewInbox() // any unique name: all clients share one address and user
	nc, err := o.Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// busy starts clients that send requests and messages. end stops them and checks that none was lost. They use
// all the CPU that they get, so a test that calls busy does not run in parallel with others.
func busy(t *testing.T, servers []*server.Server) (end func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var asked, sent atomic.Int64
	var got sync.Map
	var arrived atomic.Int64
	counts := connect(t, servers[0].ClientURL())
	if _, err := counts.Subscribe("count", func(m *nats.Msg) {
		if _, twice := got.LoadOrStore(binary.BigEndian.Uint64(m.Data), true); !twice {
			arrived.Add(1)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := counts.Subscribe("ready", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		service, asks, publishes := connect(t, s.ClientURL()), connect(t, s.ClientURL()), connect(t, s.ClientURL())
		if _, err := service.QueueSubscribe("service", "q", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
			t.Fatal(err)
		}
		if err := service.Flush(); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the subscriptions are known at "+s.Name(), func() bool {
			_, err := publishes.Request("ready", nil, time.Second)
			return err == nil
		})
		all.Add(2)
		go func() {
			defer all.Done()
			for ctx.Err() == nil {
				if _, err := asks.Request("service", []byte("?"), 10*time.Second); err != nil {
					t.Errorf("a request failed: %v", err)
					return
				}
				asked.Add(1)
			}
		}()
		go func() {
			defer all.Done()
			tick := time.NewTicker(time.Millisecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				if err := publishes.Publish("count", binary.BigEndian.AppendUint64(nil, uint64(sent.Add(1)))); err != nil {
					t.Errorf("publishing failed: %v", err)
					return
				}
				<-tick.C
			}
			if err := publishes.FlushTimeout(10 * time.Second); err != nil {
				t.Errorf("flushing failed: %v", err)
			}
		}()
	}
	return func() {
		t.Helper()
		stop()
		all.Wait()
		testkit.Within(testkit.Patience, func() bool { return arrived.Load() == sent.Load() })
		if n := arrived.Load(); n != sent.Load() {
			t.Errorf("%d of %d messages arrived", n, sent.Load())
		}
		t.Logf("%d requests were answered, %d messages arrived", asked.Load(), arrived.Load())
	}
}

// TestClientsSpreadToNewServers: two servers join a cluster of three, and soon have their share of the clients. No
// request or message is lost.
func TestClientsSpreadToNewServers(t *testing.T) {
	short.Skip(t, "it keeps clients busy for half a minute")
	var g grown
	for range 3 {
		g.add(t, -1)
	}
	g.idle(t, 100)
	end := busy(t, g)
	g.add(t, -1)
	g.add(t, -1)
	g.evens(t)
	end()
}

// TestClientsComeBackAfterARestart: a server that has restarted gets its share of the clients again.
func TestClientsComeBackAfterARestart(t *testing.T) {
	short.Skip(t, "it keeps clients busy for half a minute")
	var g grown
	for range 3 {
		g.add(t, -1)
	}
	g.idle(t, 50)
	port := g[2].Addr().(interface{ AddrPort() netip.AddrPort }).AddrPort().Port()
	g[2].Shutdown()
	g = g[:2]
	testkit.Eventually(t, "the clients are on the other servers", func() bool { return g[0].NumClients()+g[1].NumClients() == 150 })
	end := busy(t, g)
	g.add(t, int(port))
	g.evens(t)
	end()
}

// TestNearlyFullServersSendClients: servers close to max_connections accept no moved clients, but move theirs to a new
// server.
func TestNearlyFullServersSendClients(t *testing.T) {
	short.Skip(t, "it waits half a minute for clients to move")
	t.Parallel()
	var g grown
	g.addWith(t, &server.Options{Port: -1, MaxConn: 100})
	g.addWith(t, &server.Options{Port: -1, MaxConn: 100})
	g.idle(t, 95)
	g.addWith(t, &server.Options{Port: -1, MaxConn: 100})
	g.evens(t)
}

// TestBalanceClientsByReload: a server announces whether it takes part, and a reload can change that.
func TestBalanceClientsByReload(t *testing.T) {
	o := servertest.Local(&server.Options{ServerName: "n1"})
	o.Auth.Users = []*server.User{{Name: "admin", Password: "admin", Account: "$SYS"}}
	o.Cluster = server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, BalanceClients: true}
	s := servertest.Run(t, o)
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("admin", "admin"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	announces := func(want bool) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprint("the server announces balance_clients: ", want), func() bool {
			m, err := nc.Request("$SYS.REQ.SERVER.PING", nil, time.Second)
			return err == nil && strings.Contains(string(m.Data), `"balance_clients":true`) == want
		})
	}
	announces(true)
	o = o.Clone()
	o.Cluster.KeepClients = true
	if err := s.ReloadOptions(o); err != nil {
		t.Fatal(err)
	}
	announces(false)
}

// TestLameDuckLosesNothing: everything that clients publish while a server disconnects them still arrives.
func TestLameDuckLosesNothing(t *testing.T) {
	t.Parallel()
	var g grown
	g.add(t, -1)
	o := &server.Options{ServerName: "n2", LameDuckGracePeriod: 100 * time.Millisecond, LameDuckDuration: time.Second}
	o.Cluster = server.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Routes: []*url.URL{{Scheme: "nats", Host: g[0].ClusterAddr().String()}}}
	leaves := servertest.Run(t, o)
	counts := connect(t, g[0].ClientURL())
	var sent, arrived atomic.Int64
	room := make(chan struct{}, 10000) // messages in flight: fewer than the counting client can buffer
	if _, err := counts.Subscribe("count", func(*nats.Msg) {
		arrived.Add(1)
		<-room
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := counts.Subscribe("ready", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the subscriptions are known", func() bool {
		_, err := connect(t, leaves.ClientURL()).Request("ready", nil, time.Second)
		return err == nil
	})
	var all sync.WaitGroup
	for range 20 {
		// When their connection ends, client libraries lose data that they have not written yet.
		c := testkit.Join(t, leaves.Addr().String(), "")
		ended := make(chan struct{})
		all.Go(func() {
			_, _ = io.Copy(io.Discard, c.Conn) // until the server announces the end
			close(ended)
		})
		all.Go(func() {
			defer c.Close()
			for {
				select {
				case <-ended:
					return
				case room <- struct{}{}:
				}
				if _, err := c.Write([]byte("PUB count 3\r\none\r\n")); err != nil {
					t.Errorf("publishing failed: %v", err)
					return
				}
				sent.Add(1)
			}
		})
	}
	leaves.LameDuckShutdown()
	all.Wait()
	testkit.Within(testkit.Patience, func() bool { return arrived.Load() >= sent.Load() })
	if arrived.Load() != sent.Load() {
		t.Errorf("%d of %d messages arrived", arrived.Load(), sent.Load())
	}
}
