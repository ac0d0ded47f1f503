package mqtt_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
)

// streamOf returns one of the streams of MQTT.
func streamOf(t *testing.T, s *testkit.Server, name string) jetstream.Stream {
	t.Helper()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(testkit.Connect(t, s)))
	return testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), name))
}

// TestPacketIDIsReused: after PUBCOMP, a packet ID means a new message, even if that has the same content and its first
// transmission was lost.
func TestPacketIDIsReused(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	lamp := testkit.JoinMQTT(t, s.MQTTAddr(), "lamp")
	lamp.Send(0x82, 0, 1, "home/lamp", 1)
	lamp.Want(0x90, 0, 1, 1)
	for i, head := range []int{0x34, 0x3c, 0x3c} {
		p := lasting(t, s, "switch", min(i, 1))
		p.Send(head, "home/lamp", 0, 1, []byte("on"))
		p.Want(0x50, 0, 1)
		p.Send(0x62, 0, 1)
		p.Want(0x70, 0, 1)
		p.Close()
		receive(t, lamp, "on")
	}
}

// TestReleaseIsNotRefused: a message that the log cannot store after its PUBREC stays in the session, also in MQTT 5.
func TestReleaseIsNotRefused(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	lamp := testkit.JoinMQTT(t, s.MQTTAddr(), "lamp")
	lamp.Send(0x82, 0, 1, "home/lamp", 1)
	lamp.Want(0x90, 0, 1, 1)
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(testkit.Connect(t, s)))
	config := streamOf(t, s, "$MQTT_msgs").CachedInfo().Config
	limit := func(size int32) {
		config.MaxMsgSize = size
		testkit.Must[jetstream.Stream](t)(js.UpdateStream(t.Context(), config))
	}
	limit(1)
	p, _ := login{}.connect5(t, s, "switch", 0)
	p.Send(0x34, "home/lamp", 0, 1, 0, []byte("on"))
	p.Want(0x50, 0, 1)
	p.Send(0x62, 0, 1)
	p.Closed()
	limit(-1)
	p, _ = login{}.connect5(t, s, "switch", 0)
	p.Send(0x62, 0, 1)
	p.Want(0x70, 0, 1)
	receive(t, lamp, "on")
}

// TestUnreleasedEndWithSession: the stream does not keep a QoS 2 message that no client can release any more.
func TestUnreleasedEndWithSession(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	for name, c := range map[string]struct {
		flags int
		end   func()
	}{
		"disconnect":  {cleanSession, func() {}},
		"clean start": {keepSession, func() { testkit.JoinMQTT(t, s.MQTTAddr(), "clean start") }},
		"removal": {keepSession, func() {
			testkit.Must[*nats.Msg](t)(testkit.Connect(t, s).Request("$MQTT.API.SESSION.REMOVE", []byte(`{"client":"removal"}`), testkit.Patience))
		}},
	} {
		p := testkit.OpenMQTT(t, s.MQTTAddr())
		p.Send(0x10, "MQTT", 4, c.flags, 0, 0, name)
		p.Want(0x20, 0, 0)
		p.Send(0x34, "home/lamp", 0, 1, []byte("on"))
		p.Want(0x50, 0, 1)
		hangUp(t, p)
		c.end()
		sessions := streamOf(t, s, "$MQTT_sess")
		testkit.Eventually(t, "the message is removed after the "+name, func() bool {
			m, err := sessions.GetLastMsgForSubject(t.Context(), "$MQTT.qos2.in.>")
			return err == nil && len(m.Data) == 0
		})
	}
}
