package account_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestSlowedLeafNode: messages from a leaf node count towards the limits of its account. Nothing is lost, and the
// connection stays open.
func TestSlowedLeafNode(t *testing.T) {
	testkit.NothingLeft(t)
	const count = 3000
	o := shared(server.RateLimits{Rates: server.Rates{Messages: 1}})
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	got := make(chan *nats.Msg, count)
	amy := joins(t, hub, "amy")
	if _, err := amy.ChanSubscribe("x", got); err != nil || amy.Flush() != nil {
		t.Fatal(err)
	}
	edge := testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String(), User: url.UserPassword("ann", "ann")}},
	}}}})
	there := testkit.Connect(t, edge)
	testkit.Eventually(t, "interest of the hub", func() bool {
		testkit.Publish(t, there, "x", "first")
		return len(got) > 0
	})
	before := len(got)
	for range count - before {
		testkit.Publish(t, there, "x", "0123456789")
	}
	testkit.Eventually(t, "a pause", func() bool { return throttledIn(t, hub, "A").Pauses > 0 })
	if bob := joins(t, hub, "bob"); bob.Publish("x", nil) != nil || bob.Flush() != nil {
		t.Error("another account is slowed down, too")
	}
	if len(got) == count {
		t.Error("everything has passed in spite of the limit")
	}
	o = shared(server.RateLimits{})
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	if err := hub.ReloadOptions(testkit.Local(o)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "all messages", func() bool { return len(got) == count })
	if n := edge.Log.Count("Leafnode connection closed"); n != 0 {
		t.Errorf("the leaf node lost its connection %d times", n)
	}
}

// TestSlowedDialedLeafNode: a leaf node that the hub has dialled is also slowed down.
func TestSlowedDialedLeafNode(t *testing.T) {
	testkit.NothingLeft(t)
	edge := testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Host: "127.0.0.1", Port: -1}})
	o := shared(server.RateLimits{Rates: server.Rates{Messages: 1}, Users: server.Rates{Messages: 1}})
	o.LeafNodes.Remotes = []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: edge.LeafNodeAddr().String()}}, Account: "A", Hub: true,
	}}
	hub := testkit.Start(t, o)
	next := testkit.Receive(t, joins(t, hub, "amy"), "x")
	there := testkit.Connect(t, edge)
	testkit.Eventually(t, "a pause", func() bool {
		testkit.Publish(t, there, "x", "hello")
		return throttledIn(t, hub, "A").Pauses > 0
	})
	if got := next(testkit.Patience); got != "x hello" {
		t.Errorf("the hub gets %q", got)
	}
}

// TestPingBehindMessages: PINGs from a leaf node that is slowed down are answered, even if they are queued behind
// messages.
func TestPingBehindMessages(t *testing.T) {
	testkit.NothingLeft(t)
	o := shared(server.RateLimits{Rates: server.Rates{Bytes: 1}})
	o.LeafNodes.Host, o.LeafNodes.Port, o.PingInterval = "127.0.0.1", -1, time.Second
	hub := testkit.Start(t, o)
	c := testkit.Dial(t, hub.LeafNodeAddr().String())
	c.Send("CONNECT {\"server_id\":\"N1\",\"name\":\"raw\",\"user\":\"ann\",\"pass\":\"ann\"}\r\nPING\r\n")
	pong := func() {
		t.Helper()
		for line := c.Line(); line != "PONG"; line = c.Line() {
			if strings.HasPrefix(line, "-ERR") {
				t.Fatal(line)
			}
		}
	}
	pong()
	const size = 1000 // each causes the longest possible pause
	c.Send("%sPING\r\n", strings.Repeat(fmt.Sprintf("LMSG x %d\r\n%s\r\n", size, strings.Repeat("x", size)), 1000))
	pong()
	pong()
}

// TestAcknowledgementsAreFree: the limits of an account do not delay acknowledgements to its consumers.
func TestAcknowledgementsAreFree(t *testing.T) {
	testkit.NothingLeft(t)
	const count = 50
	options := func(limits server.RateLimits) *server.Options {
		o := shared(limits)
		o.JetStream, o.Accounts[0].JetStream = true, &server.AccountStreams{}
		return o
	}
	o := options(server.RateLimits{})
	o.StoreDir = t.TempDir()
	s := testkit.Start(t, o)
	js, err := joins(t, s, "ann").JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
		t.Fatal(err)
	}
	got := make(chan *nats.Msg, count)
	if _, err := js.ChanSubscribe("s", got, nats.ManualAck()); err != nil {
		t.Fatal(err)
	}
	for range count {
		if _, err := js.Publish("s", nil); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "all messages", func() bool { return len(got) == count })
	limited := options(server.RateLimits{Rates: server.Rates{Messages: 1}})
	limited.StoreDir = o.StoreDir
	if err := s.ReloadOptions(testkit.Local(limited)); err != nil {
		t.Fatal(err)
	}
	for range count {
		if err := (<-got).AckSync(); err != nil {
			t.Fatal(err)
		}
	}
	if st := throttledIn(t, s, "A"); st.Pauses != 0 {
		t.Errorf("acknowledgements had to wait %d times", st.Pauses)
	}
	for range 2 { // other messages are delayed
		if _, err := js.Publish("s", nil); err != nil {
			t.Fatal(err)
		}
	}
	if st := throttledIn(t, s, "A"); st.Pauses == 0 {
		t.Error("a message did not wait")
	}
}

// TestOnlyAcknowledgementsAreFree: if messages require no acknowledgement, everything that their recipient publishes
// counts, whatever the subject.
func TestOnlyAcknowledgementsAreFree(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, shared(server.RateLimits{}))
	amy := joins(t, s, "amy")
	next := testkit.Receive(t, amy, "x")
	const count = 50
	for range count {
		testkit.Publish(t, amy, "x", "hello")
	}
	for range count {
		if got := next(testkit.Patience); got != "x hello" {
			t.Fatal(got)
		}
	}
	if err := s.ReloadOptions(testkit.Local(shared(server.RateLimits{Rates: server.Rates{Messages: 1}}))); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		testkit.Publish(t, amy, "$JS.ACK.no", "")
	}
	if st := throttledIn(t, s, "A"); st.Pauses == 0 {
		t.Error("the messages did not wait")
	}
}

// TestWillOfSlowedClient: the will of an MQTT client is published even if the client has exceeded the limits of its
// account.
func TestWillOfSlowedClient(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.RateLimits = server.RateLimits{Rates: server.Rates{Messages: 1}} })
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB will 1\r\n")
	n.Sync()
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 6, 0, 60, "w", "will", "gone")
	m.Want(0x20, 0, 0)
	testkit.Eventually(t, "a pause", func() bool {
		m.Send(0x30, "x", []byte("hello"))
		return throttledIn(t, s, "$G").Pauses > 0
	})
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	n.Want("HMSG will 1 25 29", "NATS/1.0", "Nmqtt-Pub:0", "", "gone")
}
