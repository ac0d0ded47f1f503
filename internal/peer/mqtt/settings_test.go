package mqtt_test

import (
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestQoS2Settings: reject_qos2_publish and downgrade_qos2_subscribe apply after a reload, also to connected clients.
func TestQoS2Settings(t *testing.T) {
	s := startLimited(t, nil, func(o *server.Options) { o.Auth.NoAuthUser = "admin" })
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	s.reload(func(o *server.Options) { o.MQTT.RejectQoS2Publish, o.MQTT.DowngradeQoS2Subscribe = true, true })
	m.Send(0x82, 0, 1, "a", 2, "b", 0)
	m.Want(0x90, 0, 1, 1, 0)
	m.Send(0x34, "t", 0, 1, []byte("x"))
	m.Closed()
	m = testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 0x16, 0, 0, "m", "will", "gone")
	m.Want(0x20, 0, 0x10)
	if got := connackProperty(t, s.Server, mqttwire.MaxQoS); got != 1 {
		t.Errorf("the maximum QoS is %d", got)
	}
}

// TestMaxAckPending: the limit holds, and a higher one lets waiting messages go at once.
func TestMaxAckPending(t *testing.T) {
	s := startLimited(t, nil, func(o *server.Options) { o.Auth.NoAuthUser, o.MQTT.MaxAckPending = "admin", 1 })
	m, p := testkit.JoinMQTT(t, s.MQTTAddr(), "m"), join5(t, s.MQTTAddr())
	m.Send(0x82, 0, 1, "t", 1)
	m.Want(0x90, 0, 1, 1)
	for _, payload := range []string{"a", "b", "c"} {
		publish5(p, 2, "t", payload)
	}
	expect(t, m, 4, "a")
	m.Sync()
	s.reload(func(o *server.Options) { o.MQTT.MaxAckPending = 2 })
	expect(t, m, 4, "b")
	m.Sync()
}

// TestAckWait: each packet that waits for an acknowledgement is repeated, but not in MQTT 5.
func TestAckWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		p := c.connect(1, "MQTT", 5, cleanSession, 0, 0, 0, "p")
		for i, filter := range []string{"live", "$share/g/shared", "retained"} {
			topic := strings.TrimPrefix(filter, "$share/g/")
			m := c.connect(2, "MQTT", 4, i%2*cleanSession, 0, 0, filter)
			if topic == "retained" {
				publish5(p, 5, topic, "x")
			}
			m.Send(0x82, 0, 1, filter, 2)
			m.Want(0x90, 0, 1, 2)
			if topic != "retained" {
				publish5(p, 4, topic, "x")
			}
			first := expect(t, m, 4, "x")
			await := func() {
				time.Sleep(29 * time.Second)
				m.Sync()
			}
			await()
			if again := expect(t, m, 4, "x"); !again.Dup || again.ID != first.ID || again.QoS != 2 || again.Retain != first.Retain {
				t.Errorf("%s: %+v is repeated as %+v", filter, first, again)
			}
			m.Send(0x50, idOf(first))
			m.Want(0x62, idOf(first))
			await()
			m.Want(0x62, idOf(first))
			m.Send(0x70, idOf(first))
			await()
			await()
		}
		p.Send(0x82, 0, 1, 0, "retained", 1)
		p.Want(0x90, 0, 1, 0, 1)
		expect(t, p, 5, "x")
		time.Sleep(time.Minute)
		p.Sync()
	})
}

// TestDomain: a server without streams uses those of the domain that js_domain names, and no others.
func TestDomain(t *testing.T) {
	t.Parallel()
	hub := topo.StartHub(t, "hub", func(o *server.Options) { o.JetStream, o.StoreDir, o.Streams.Domain = true, t.TempDir(), "hub" })
	start := func(domain string) *testkit.Server {
		leaf := topo.StartLeaf(t, "to-"+domain, func(o *server.Options) {
			o.MQTT = server.MQTT{Host: "127.0.0.1", Port: -1, Domain: domain}
			o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String()}}}}
		})
		nc := testkit.Connect(t, leaf)
		testkit.Eventually(t, "the hub answers", func() bool {
			_, err := nc.Request("$JS.hub.API.INFO", nil, testkit.Patience)
			return err == nil
		})
		return leaf
	}
	if got := connackProperty(t, start("other"), mqttwire.MaxQoS); got != 0 {
		t.Errorf("with a domain that does not exist, the maximum QoS is %d", got)
	}
	leaf := start("hub")
	m := lasting(t, leaf, "m", 0)
	m.Send(0x82, 0, 1, "home/lamp", 1, "$share/g/home/lamp", 1)
	m.Want(0x90, 0, 1, 1, 1)
	leave(m)
	login{}.publish(t, leaf, "on")
	m = lasting(t, leaf, "m", 1)
	expect(t, m, 4, "on")
	expect(t, m, 4, "on")
}

// TestShorterAckWait: after a reload, it also applies to the messages that have been sent.
func TestShorterAckWait(t *testing.T) {
	s := startLimited(t, nil, func(o *server.Options) { o.Auth.NoAuthUser, o.MQTT.AckWait = "admin", time.Hour })
	m := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "m"), "t", 1)
	publish5(join5(t, s.MQTTAddr()), 2, "t", "x")
	id := idOf(expect(t, m, 4, "x"))
	s.reload(func(o *server.Options) { o.MQTT.AckWait = 10 * time.Millisecond })
	m.Want(0x3a, "t", id, []byte("x"))
}

// TestReplicasAfterReload: a number of replicas that the server cannot provide can be corrected without a restart.
func TestReplicasAfterReload(t *testing.T) {
	s := startLimited(t, nil, func(o *server.Options) { o.Auth.NoAuthUser, o.MQTT.Replicas = "admin", 3 })
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, cleanSession, 0, 0, "m")
	m.Want(0x20, 0, 3)
	s.reload(func(o *server.Options) { o.MQTT.Replicas = 1 })
	lasting(t, s.Server, "m", 0)
}
