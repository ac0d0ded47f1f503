package mqtt_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
	"dunlin/servertest"
)

// TestMQTTCluster: a session goes from server to server, and a client id has one connection in the whole cluster.
func TestMQTTCluster(t *testing.T) {
	t.Parallel()
	var n []*testkit.Server
	for _, s := range servertest.RunCluster(t, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}}) {
		n = append(n, &testkit.Server{Server: s})
	}
	sub := lasting(t, n[0], "sub", 0)
	sub.Send(0x82, 0, 1, "q/+", 1)
	sub.Want(0x90, 0, 1, 1)
	p := testkit.JoinMQTT(t, n[1].MQTTAddr(), "pub")
	publish := func(payload string) {
		t.Helper()
		p.Send(0x32, "q/x", 0, 3, []byte(payload))
		p.Want(0x40, 0, 3)
	}
	got := func(payload string) {
		t.Helper()
		m := sub.Read()
		if len(m) < 9 || string(m[9:]) != payload {
			t.Fatalf("got % x, expected %q", m, payload)
		}
		sub.Send(0x40, m[7:9])
	}
	publish("one")
	got("one")
	sub.Sync()
	old := sub
	sub = lasting(t, n[2], "sub", 1)
	old.Closed()
	publish("two")
	got("two")
	sub.Sync() // otherwise the next connection could take over before the acknowledgement is read
	sub.Close()
	publish("three")
	sub = lasting(t, n[1], "sub", 1)
	got("three")
}

// TestMQTTClusterLosesALeader: what is acknowledged arrives, although the server that decides about the messages leaves meanwhile.
func TestMQTTClusterLosesALeader(t *testing.T) {
	t.Parallel()
	var n []*testkit.Server
	for _, s := range servertest.RunCluster(t, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}}) {
		n = append(n, &testkit.Server{Server: s})
	}
	lasting(t, n[0], "first", 0).Sync() // so that the streams are there
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(n[0].ClientURL()))
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	leader := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().Cluster.Leader
	nc.Close()
	leads := slices.IndexFunc(n, func(s *testkit.Server) bool { return s.Name() == leader })
	here, there := n[(leads+1)%3], n[(leads+2)%3]
	sub := lasting(t, here, "sub", 0)
	sub.Send(0x82, 0, 1, "q", 1)
	sub.Want(0x90, 0, 1, 1)
	p := lasting(t, there, "pub", 0)
	const count = 200
	gone := make(chan struct{})
	for i := range count {
		if i == count/2 {
			go func() {
				n[leads].Shutdown()
				close(gone)
			}()
		}
		for {
			p.Send(0x32, "q", 0, 1, []byte{byte(i)})
			if p.Acked(0x40, 0, 1) {
				break
			}
			p = resume(t, there, "pub") // it publishes again what was not acknowledged
		}
	}
	<-gone
	for next := byte(0); next < count; {
		got := sub.Read()
		sub.Send(0x40, got[5:7])
		if payload := got[7]; payload == next {
			next++
		} else if payload > next {
			t.Fatalf("got message %d, expected %d", payload, next)
		}
	}
}

// resume connects to an existing session. The server is unavailable while the stream of sessions has no leader.
func resume(t *testing.T, s *testkit.Server, id string) (m *testkit.MQTT) {
	t.Helper()
	testkit.Eventually(t, "the session of "+id+" is available", func() bool {
		m = testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 4, 0, 0, 0, id)
		got := string(m.Read())
		if got == string(testkit.Packet(0x20, 0, 3)) {
			m.Close()
			return false
		}
		if got != string(testkit.Packet(0x20, 1, 0)) {
			t.Fatalf("the answer to CONNECT is % x", got)
		}
		return true
	})
	return m
}

// TestMQTTLameDuck: an MQTT 5 client learns which server it can go to.
func TestMQTTLameDuck(t *testing.T) {
	t.Parallel()
	var n []*testkit.Server
	for _, s := range servertest.RunCluster(t, &server.Options{
		MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, LameDuckGracePeriod: time.Millisecond, LameDuckDuration: 10 * time.Millisecond,
	}) {
		n = append(n, &testkit.Server{Server: s})
	}
	m := testkit.OpenMQTT(t, n[0].MQTTAddr())
	m.Send(0x10, "MQTT", 5, 2, 0, 0, 0, "m")
	if got := m.Read(); got[0] != 0x20 || got[3] != 0 {
		t.Fatalf("got % x", got)
	}
	done := make(chan struct{})
	go func() {
		n[0].LameDuckShutdown()
		close(done)
	}()
	got := string(m.Read())
	one, other := n[1].MQTTAddr().String(), n[2].MQTTAddr().String()
	if got != string(testkit.Packet(0xe0, 0x9c, 3+len(one), 0x1c, one)) && got != string(testkit.Packet(0xe0, 0x9c, 3+len(other), 0x1c, other)) {
		t.Errorf("got %q, expected to be sent to %s or %s", got, one, other)
	}
	m.Closed()
	<-done
}

// TestPublishDuringHandOver: while the streams change their leaders on purpose, as in a rolling restart, a publisher
// keeps its connection, and each message is stored once and in order.
func TestPublishDuringHandOver(t *testing.T) {
	t.Parallel()
	n := servertest.RunCluster(t, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}})
	s := &testkit.Server{Server: n[0]}
	sub := subscribe(lasting(t, s, "sub", 0), "q", 1)
	p, nc := lasting(t, s, "pub", 0), testkit.Connect(t, s)
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	sent := 0
	for _, name := range []string{"$MQTT_msgs", "$MQTT_rmsgs", "$MQTT_sess", "$MQTT_msgs", "$MQTT_sess"} {
		leader := func() string {
			return testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), name)).CachedInfo().Cluster.Leader
		}
		before := leader()
		if err := nc.PublishRequest("$JS.API.STREAM.LEADER.STEPDOWN."+name, "ignored", nil); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, name+" has another leader", func() bool {
			for range 20 {
				sent++
				p.Send(0x35, "q", 0, 1, fmt.Append(nil, sent))
				p.Want(0x50, 0, 1)
				p.Send(0x62, 0, 1)
				p.Want(0x70, 0, 1)
				sub.Send(0x40, idOf(expect(t, sub, 4, fmt.Sprint(sent))))
			}
			return leader() != before
		})
	}
}
