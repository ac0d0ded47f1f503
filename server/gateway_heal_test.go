package server_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// relay forwards connections to a port, and can interrupt all of them.
type relay struct {
	net.Listener
	mu     sync.Mutex
	target string
	conns  []net.Conn
	near   []net.Conn    // those that have dialled the relay
	orphan bool          // the end of these connections is not passed on
	silent bool          // accepts connections but sends nothing
	stuck  chan struct{} // unless nil, nothing is sent to the target until it is closed
	mute   chan struct{} // the same for data from the target
}

// delayed reads from a connection only while its gate is nil.
type delayed struct {
	net.Conn
	r    *relay
	gate *chan struct{}
}

func (h delayed) Read(p []byte) (int, error) {
	h.r.mu.Lock()
	stuck := *h.gate
	h.r.mu.Unlock()
	if stuck != nil {
		<-stuck
	}
	return h.Conn.Read(p)
}

func newRelay(t *testing.T) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{Listener: l}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { r.serve(in) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		r.cut()
		all.Wait()
	})
	return r
}

func (r *relay) serve(in net.Conn) {
	r.mu.Lock()
	target, silent := r.target, r.silent
	r.conns, r.near = append(r.conns, in), append(r.near, in)
	r.mu.Unlock()
	if silent || target == "" {
		return // until it is interrupted
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		_ = in.Close()
		return
	}
	r.mu.Lock()
	r.conns = append(r.conns, out)
	r.mu.Unlock()
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{in, delayed{out, r, &r.mute}}, {out, delayed{in, r, &r.stuck}}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // ends with either side
			r.mu.Lock()
			orphan := r.orphan
			r.mu.Unlock()
			if !orphan {
				_, _ = way[0].Close(), way[1].Close()
			}
		})
	}
	both.Wait()
}

func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}

// loseNear closes the connections of servers that have dialled the relay. The target does not notice, and nothing can
// connect again.
func (r *relay) loseNear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.orphan = true
	for _, c := range r.near {
		_ = c.Close()
	}
	_ = r.Close()
}

// hold stops all traffic without closing connections. release resumes it.
func (r *relay) hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stuck, r.mute = make(chan struct{}), make(chan struct{})
}

func (r *relay) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.stuck)
	close(r.mute)
	r.stuck, r.mute = nil, nil
}

func (r *relay) port() int { return r.Addr().(*net.TCPAddr).Port }

// TestGatewayHeals: connections are lost while clients subscribe and unsubscribe. In the end, each server knows exactly
// the subscriptions in the other cluster.
func TestGatewayHeals(t *testing.T) {
	t.Parallel()
	relays := map[string]*relay{}
	for _, name := range []string{"A0", "A1", "B0", "B1", "routeA", "routeB"} {
		relays[name] = newRelay(t)
	}
	u := unite(t, 2, 2, func(c, i int, o *server.Options) {
		name := string(rune('A' + c))
		o.Gateway.Advertise = fmt.Sprint("127.0.0.1:", relays[o.ServerName].port())
		if c > 0 {
			o.Gateway.Remotes = []*config.RemoteGateway{{Name: "A", URLs: []*url.URL{{Host: relays["A0"].Addr().String()}, {Host: relays["A1"].Addr().String()}}}}
		}
		if i == 1 {
			o.Cluster.Routes = []*url.URL{{Host: relays["route"+name].Addr().String()}}
		}
		o.Cluster.NoAdvertise = true
	})
	for c, n := range u {
		relays["route"+string(rune('A'+c))].aim(n[0].ClusterAddr())
		for _, s := range n {
			relays[s.Name()].aim(s.GatewayAddr())
		}
	}
	u.settled(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	var clients [2][]*subscriber
	for c, n := range u {
		for _, s := range n {
			clients[c] = append(clients[c], &subscriber{Client: testkit.Join(t, s.Address(), ""), subs: map[string]string{}})
		}
	}
	names := []string{"A0", "A1", "B0", "B1", "routeA", "routeB"}
	for i := range 600 {
		clients[rnd.IntN(2)][rnd.IntN(2)].change(rnd)
		if i%40 == 39 {
			relays[names[rnd.IntN(len(names))]].cut()
		}
	}
	for c, list := range clients {
		var want []string
		for _, s := range list {
			s.Sync()
			for _, what := range s.subs {
				want = append(want, what)
			}
		}
		slices.Sort(want)
		want = slices.Compact(want)
		cluster := string(rune('A' + c))
		for _, s := range u[1-c] {
			var got []string
			ok := testkit.Within(testkit.Patience, func() bool { got = wantedBy(t, s, cluster); return slices.Equal(got, want) })
			if !ok {
				t.Errorf("%s takes cluster %s to want\n%q; it wants\n%q", s.Name(), cluster, got, want)
			}
		}
	}
}

func (r *relay) aim(at net.Addr) {
	r.mu.Lock()
	r.target = at.String()
	r.mu.Unlock()
	r.cut() // for connections that came too early
}

// wantedBy returns what s knows about the subscriptions in another cluster, as "subject queue".
func wantedBy(t *testing.T, s *testkit.Server, cluster string) (list []string) {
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

// subscriber records its subscriptions.
type subscriber struct {
	*testkit.Client
	subs map[string]string // by sid
	last int
}

func (s *subscriber) change(rnd *rand.Rand) {
	if len(s.subs) > 0 && rnd.IntN(2) == 0 {
		for sid := range s.subs {
			s.Send("UNSUB %s\r\n", sid)
			delete(s.subs, sid)
			return
		}
	}
	s.last++
	subj, queue := []string{"a", "b", "c.*", "d.>"}[rnd.IntN(4)], []string{"", "g", "h"}[rnd.IntN(3)]
	s.subs[fmt.Sprint(s.last)] = subj + " " + queue
	s.Send("SUB %s %s %d\r\n", subj, queue, s.last)
}

// TestGatewaySilentAddress: if an address accepts connections but sends nothing, the server still connects to the
// others.
func TestGatewaySilentAddress(t *testing.T) {
	silent := newRelay(t)
	silent.mu.Lock()
	silent.silent = true
	silent.mu.Unlock()
	u := unite(t, 2, 1, func(c, _ int, o *server.Options) {
		if c > 0 {
			r := o.Gateway.Remotes[0]
			r.URLs = append(r.URLs, &url.URL{Host: silent.Addr().String()})
		}
	})
	u.settled(t)
}

// TestSlowClusterHoldsNobodyUp: if a cluster stops reading, local subscribers still get their messages, and the memory
// for the queue is limited.
func TestSlowClusterHoldsNobodyUp(t *testing.T) {
	const msgs, batch, size = 3000, 10, 8 << 10
	r := newRelay(t)
	u := unite(t, 2, 1, func(c, _ int, o *server.Options) {
		o.MaxPending, o.MaxPayload = 1<<20, 1<<20
		o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
		if c > 0 {
			o.Gateway.Advertise = r.Addr().String()
		}
	})
	r.aim(u[1][0].GatewayAddr())
	u.settled(t)
	far, near := testkit.Join(t, u[1][0].Address(), ""), testkit.Join(t, u[0][0].Address(), "")
	far.Send("SUB x 1\r\n")
	far.Sync()
	testkit.Eventually(t, "A knows of the subscription", func() bool { return len(wantedBy(t, u[0][0], "B")) == 1 })
	near.Send("SUB x 1\r\n")
	near.Sync()
	stuck := make(chan struct{})
	r.mu.Lock()
	r.stuck = stuck
	r.mu.Unlock()
	defer close(stuck)
	from, body := testkit.Join(t, u[0][0].Address(), ""), strings.Repeat("x", size)
	for range msgs / batch { // in turns, because slow local readers would also be disconnected
		from.Send("%s", strings.Repeat(fmt.Sprintf("PUB x %d\r\n%s\r\n", size, body), batch))
		for range batch {
			near.Want(fmt.Sprintf("MSG x 1 %d", size), body)
		}
	}
	u[0][0].Log.Wait(t, "is too slow; dropping messages for it")
	var page sysapi.Gatewayz
	u[0][0].Page(t, "/gatewayz", &page)
	if out := page.Outbound["B"]; out == nil || out.Connection.PendingBytes > 5<<20 {
		t.Errorf("to B: %+v", out)
	}
}
