package mqtt_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestMQTTCleans: messages that all sessions have got are removed, and those that one still needs are not.
func TestMQTTCleans(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	stored := func() uint64 {
		return testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().State.Msgs
	}
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "a", 1)
	sub.Want(0x90, 0, 1, 1)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	for i := range 3 {
		p.Send(0x32, "a", 0, 1+i, []byte("x"))
		p.Want(0x40, 0, 1+i)
		if got := sub.Read(); i < 2 {
			sub.Send(0x40, got[5:7])
		}
	}
	testkit.Eventually(t, "two of three messages are removed", func() bool { return stored() == 1 })
	sub.Close()
	sub = lasting(t, s, "sub", 1)
	sub.Send(0x40, sub.Read()[5:7])
	testkit.Eventually(t, "the last message is removed", func() bool { return stored() == 0 })
}

// TestMQTTCleansAfterRestart: a session whose client does not come back after a restart keeps only the messages that it waits for.
func TestMQTTCleansAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *testkit.Server { return testkit.StartMQTT(t, func(o *server.Options) { o.StoreDir = dir }) }
	s := start()
	for _, topic := range []string{"a", "b", "c"} {
		m := lasting(t, s, topic, 0)
		m.Send(0x82, 0, 1, topic, 1)
		m.Want(0x90, 0, 1, 1)
		m.Close()
	}
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	for i, topic := range []string{"a", "b"} {
		p.Send(0x32, topic, 0, 1+i, []byte("x"))
		p.Want(0x40, 0, 1+i)
	}
	s.Shutdown()

	s = start()
	a := lasting(t, s, "a", 1)
	a.Send(0x40, a.Read()[5:7])
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	testkit.Eventually(t, "the message that only the first client wanted is removed", func() bool {
		return testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().State.Msgs == 1
	})
	b := lasting(t, s, "b", 1)
	if got := b.Read(); string(got[7:]) != "x" {
		t.Errorf("got % x", got)
	}
}

// TestMQTTSessionExpiry: a session of MQTT 3.1.1 ends when its client does not come back, and its messages with it.
func TestMQTTSessionExpiry(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, func(o *server.Options) { o.MQTT.SessionExpiry = time.Second })
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "a", 1)
	sub.Want(0x90, 0, 1, 1)
	sub.Close()
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	p.Send(0x32, "a", 0, 1, []byte("x"))
	p.Want(0x40, 0, 1)
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	for _, stream := range []string{"$MQTT_sess", "$MQTT_msgs"} {
		testkit.Eventually(t, stream+" is empty", func() bool {
			return testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), stream)).CachedInfo().State.Msgs == 0
		})
	}
	lasting(t, s, "sub", 0).Sync()
}
