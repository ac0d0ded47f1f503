package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestGatewayHeals: connections are lost while clients subscribe and unsubscribe. In the end, each server knows exactly
// the subscriptions in the other cluster.
func TestGatewayHeals(t *testing.T) {
	t.Parallel()
	relays := map[string]*topo.Relay{}
	for _, name := range []string{"A0", "A1", "B0", "B1", "routeA", "routeB"} {
		relays[name] = topo.NewRelay(t)
	}
	u := topo.StartSupercluster(t, 2, 2, func(c, i int, o *server.Options) {
		name := string(rune('A' + c))
		o.Gateway.Advertise = fmt.Sprint("127.0.0.1:", relays[o.ServerName].Port())
		if c > 0 {
			o.Gateway.Remotes = []*config.RemoteGateway{{Name: "A", URLs: []*url.URL{{Host: relays["A0"].Addr().String()}, {Host: relays["A1"].Addr().String()}}}}
		}
		if i == 1 {
			o.Cluster.Routes = []*url.URL{{Host: relays["route"+name].Addr().String()}}
		}
		o.Cluster.NoAdvertise = true
	})
	for c, n := range u {
		relays["route"+string(rune('A'+c))].Aim(n[0].ClusterAddr())
		for _, s := range n {
			relays[s.Name()].Aim(s.GatewayAddr())
		}
	}
	u.WaitForGateways(t)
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
			relays[names[rnd.IntN(len(names))]].Cut()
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
			ok := testkit.Within(testkit.Patience, func() bool { got = topo.GatewayInterest(t, s, cluster); return slices.Equal(got, want) })
			if !ok {
				t.Errorf("%s takes cluster %s to want\n%q; it wants\n%q", s.Name(), cluster, got, want)
			}
		}
	}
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
	silent := topo.NewRelay(t) // without a target, it accepts connections but sends nothing
	u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
		if c > 0 {
			r := o.Gateway.Remotes[0]
			r.URLs = append(r.URLs, &url.URL{Host: silent.Addr().String()})
		}
	})
	u.WaitForGateways(t)
}

// TestSlowClusterHoldsNobodyUp: if a cluster stops reading, local subscribers still get their messages, and the memory
// for the queue is limited.
func TestSlowClusterHoldsNobodyUp(t *testing.T) {
	const msgs, batch, size = 3000, 10, 8 << 10
	r := topo.NewRelay(t)
	u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
		o.MaxPending, o.MaxPayload = 1<<20, 1<<20
		o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
		if c > 0 {
			o.Gateway.Advertise = r.Addr().String()
		}
	})
	r.Aim(u[1][0].GatewayAddr())
	u.WaitForGateways(t)
	far, near := testkit.Join(t, u[1][0].Address(), ""), testkit.Join(t, u[0][0].Address(), "")
	far.Send("SUB x 1\r\n")
	far.Sync()
	testkit.Eventually(t, "A knows of the subscription", func() bool { return len(topo.GatewayInterest(t, u[0][0], "B")) == 1 })
	near.Send("SUB x 1\r\n")
	near.Sync()
	resume := r.StallTarget()
	defer resume()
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

// TestSlowClusterAndMQTT: a device gets every QoS 1 message, also if the queue of a gateway was full on the way.
func TestSlowClusterAndMQTT(t *testing.T) {
	const count, size = 600, 32 << 10 // more than all buffers on the way
	r := topo.NewRelay(t)
	u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
		o.MQTT, o.HTTPHost, o.HTTPPort = server.MQTT{Host: "127.0.0.1", Port: -1}, "127.0.0.1", -1
		if c == 0 {
			o.JetStream, o.StoreDir, o.MaxPending, o.MaxPayload = true, t.TempDir(), 256<<10, 2*size
		} else {
			o.Gateway.Advertise = r.Addr().String()
		}
	})
	r.Aim(u[1][0].GatewayAddr())
	u.WaitForGateways(t)
	sensor := testkit.JoinMQTT(t, u[0][0].MQTTAddr(), "sensor")
	device := testkit.JoinMQTT(t, u[1][0].MQTTAddr(), "device")
	device.Send(0x82, 0, 1, "q", 1)
	device.Want(0x90, 0, 1, 1)
	publish := func(n int) {
		sensor.Send(0x32, "q", 0, 1, fmt.Appendf(nil, "%0*d", size, n))
		sensor.Want(0x40, 0, 1)
	}
	receive := func(n int) {
		got := device.Read()
		if len(got) < size+2 || string(got[len(got)-size:]) != fmt.Sprintf("%0*d", size, n) {
			t.Fatalf("got a message that ends in %q, want number %d", got[max(0, len(got)-8):], n)
		}
		device.Send(0x40, got[len(got)-size-2:len(got)-size])
	}
	publish(0)
	receive(0)
	resume := r.StallTarget()
	for n := 1; n < count; n++ {
		publish(n)
	}
	resume()
	testkit.Eventually(t, "the queue is empty", func() bool {
		var page sysapi.Gatewayz
		u[0][0].Page(t, "/gatewayz", &page)
		return page.Outbound["B"] != nil && page.Outbound["B"].Connection.PendingBytes == 0
	})
	publish(count) // it must not move the session past the missing ones
	for n := 1; n <= count; n++ {
		receive(n)
	}
}
