package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

func monitored(o *server.Options) { o.HTTPPort = -1 }

// wantPanics checks that s has logged and counted n panics of connections.
func wantPanics(t *testing.T, s *testkit.Server, n int) {
	t.Helper()
	s.Log.Wait(t, "Internal error; the connection is closed", `"trapped"`, "trap.Deliver (export_test.go:")
	if want := fmt.Sprintf("dunlin_panics_total{scope=\"connection\"} %d\n", n); !strings.Contains(s.Text(t, "/metrics"), want) {
		t.Errorf("/metrics lacks %s", want)
	}
}

// watch returns a client of s that has subscribed to "before".
func watch(t *testing.T, s *testkit.Server) *testkit.Client {
	c := testkit.Join(t, s.Address(), "")
	c.Send("SUB before 1\r\n")
	c.Sync()
	return c
}

// trapped is one write. The first message is in its subscriber's queue, but not flushed, when the second one panics.
const trapped = "PUB before 2\r\nhi\r\nPUB trap 0\r\n\r\nPUB before 4\r\nlate\r\n"

func TestPanicClosesOnlyThatClient(t *testing.T) {
	o := testkit.WebSocketOptions()
	monitored(o)
	s := testkit.Start(t, o)
	s.Trap("trap")
	bystander := watch(t, s)
	browser := testkit.On(t, testkit.Browse(t, s, ""))
	browser.ReadInfo()
	browser.Login("")
	for i, c := range []*testkit.Client{testkit.Join(t, s.Address(), ""), browser} {
		c.Send("SUB own 1\r\n" + trapped)
		if said := c.Rest(); len(said) > 0 { // after an unknown -ERR, clients would not reconnect
			t.Errorf("the client was sent %q", said)
		}
		bystander.Want("MSG before 1 2", "hi") // without a PING that would flush it
		if more := bystander.Sync(); len(more) > 0 {
			t.Errorf("the bystander also got %q", more)
		}
		wantPanics(t, s, i+1)
	}
	testkit.Eventually(t, "both are listed as closed", func() bool {
		return len(slices.DeleteFunc(closedConns(t, s), func(c closedConn) bool { return c.Reason != "Internal Error" })) == 2
	})
	if subs := s.Text(t, "/subsz?subs=1"); strings.Contains(subs, `"own"`) {
		t.Errorf("a subscription is left: %s", subs)
	}
}

func TestPanicClosesOnlyThatMQTTClient(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	s.Trap("trap")
	bystander := testkit.JoinMQTT(t, s.MQTTAddr(), "bystander")
	for i, send := range []func(*testkit.MQTT){
		func(m *testkit.MQTT) { m.Send(0x30, "trap") },
		func(m *testkit.MQTT) { m.Send(0x32, "trap", 0, 1) },
	} {
		m := testkit.JoinMQTT(t, s.MQTTAddr(), "same")
		send(m)
		m.Closed()
		wantPanics(t, s, i+1)
	}
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 6, 0, 0, "same", "trap", "will")
	m.Want(0x20, 0, 0)
	m.Send(0xf0) // not a packet, so the will is published
	m.Closed()
	testkit.JoinMQTT(t, s.MQTTAddr(), "same").Sync() // the session was released
	wantPanics(t, s, 3)
	bystander.Sync()
}

// A message that panics where it arrives costs the link, which is then made again.
func TestPanicClosesOnlyThatLink(t *testing.T) {
	for name, start := range map[string]func(*testing.T) (from, to *testkit.Server){
		"route": func(t *testing.T) (from, to *testkit.Server) {
			c := topo.StartCluster(t, 2, func(_ int, o *server.Options) { monitored(o) })
			return c[0], c[1]
		},
		"gateway": func(t *testing.T) (from, to *testkit.Server) {
			u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { monitored(o) })
			return u[0][0], u[1][0]
		},
		"leaf node": func(t *testing.T) (from, to *testkit.Server) {
			hub := topo.StartHub(t, "hub", monitored)
			return topo.StartLeaf(t, "leaf", nil, hub), hub
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from, to := start(t)
			to.Trap("trap")
			bystander, sender := watch(t, to), testkit.Join(t, from.Address(), "")
			sender.Reached(bystander, "before")
			sender.Send(trapped)
			bystander.Want("MSG before 1 2", "hi")
			wantPanics(t, to, 1)
			to.Log.Wait(t, "connection closed: Internal Error")
			sender.Reached(bystander, "before")
		})
	}
}
