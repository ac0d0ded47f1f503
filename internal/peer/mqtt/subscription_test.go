package mqtt_test

import (
	"encoding/binary"
	"fmt"
	"testing"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/testkit"
)

// next returns the next packet, which must be a PUBLISH.
func next(t *testing.T, m *testkit.MQTT, version byte) *mqttwire.Message {
	t.Helper()
	got := m.Read()
	p, _, err := mqttwire.Next(got, len(got))
	if err != nil || p.Type != mqttwire.Publish {
		t.Fatalf("got % x, expected a message", got)
	}
	// The parser is for the packets of clients, which have no subscription identifiers.
	msg := new(mqttwire.Message)
	if err := msg.Parse(p, mqttwire.V311); err != nil {
		t.Fatal(err)
	}
	if version == mqttwire.V5 {
		size := 1 + int(msg.Payload[0])
		msg.Props, msg.Payload = msg.Payload[1:size], msg.Payload[size:]
	}
	return msg
}

// expect is next for a message with a payload.
func expect(t *testing.T, m *testkit.MQTT, version byte, payload string) *mqttwire.Message {
	t.Helper()
	msg := next(t, m, version)
	if string(msg.Payload) != payload {
		t.Fatalf("got the message %q on %s, expected %q", msg.Payload, msg.Topic, payload)
	}
	return msg
}

// idOf returns the packet ID of a message as a part of a packet.
func idOf(m *mqttwire.Message) []byte { return binary.BigEndian.AppendUint16(nil, m.ID) }

// publish5 completes the exchange for a message of an MQTT 5 client. flags has its QoS and retain flag.
func publish5(m *testkit.MQTT, flags int, topic, payload string, props ...any) {
	if flags&6 == 0 {
		m.Send(0x30|flags, topic, properties(props...), []byte(payload))
		m.Sync()
		return
	}
	m.Send(0x30|flags, topic, 0, 1, properties(props...), []byte(payload))
	if flags&2 != 0 {
		m.Want(0x40, 0, 1)
		return
	}
	m.Want(0x50, 0, 1)
	m.Send(0x62, 0, 1)
	m.Want(0x70, 0, 1)
}

// Options of a subscription.
const noLocal, retainAsPublished = 4, 8

// TestNoLocal: a client does not get its own messages with any QoS, neither at once nor after a reconnect.
func TestNoLocal(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	other := join5(t, s.MQTTAddr())
	for qos := range 3 {
		topic := fmt.Sprint("site/", qos)
		bridge, _ := login{}.connect5(t, s, topic, 0)
		bridge.Send(0x82, 0, 1, 0, topic, qos|noLocal)
		bridge.Want(0x90, 0, 1, 0, qos)
		publish5(other, qos<<1, topic, "first") // it stays unacknowledged, so the session is read from there
		expect(t, bridge, 5, "first")
		publish5(bridge, qos<<1, topic, "own")
		publish5(other, qos<<1, topic, "last")
		expect(t, bridge, 5, "last")
		if qos > 0 {
			bridge, _ = login{}.connect5(t, s, topic, 0)
			expect(t, bridge, 5, "first")
			expect(t, bridge, 5, "last")
		}
	}
}

// TestRetainAsPublished: only a subscription with the option sees the retain flag of a live message.
func TestRetainAsPublished(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := join5(t, s.MQTTAddr())
	for i, filter := range []string{"", "$share/g/"} {
		for qos := range 3 {
			for _, option := range []int{0, retainAsPublished} {
				topic := fmt.Sprint("t/", i, qos, option)
				m := join5(t, s.MQTTAddr())
				m.Send(0x82, 0, 1, 0, filter+topic, qos|option)
				m.Want(0x90, 0, 1, 0, qos)
				for _, retain := range []int{1, 0} {
					publish5(p, qos<<1|retain, topic, "x")
					if got := expect(t, m, 5, "x"); got.Retain != (retain == 1 && option != 0) || len(got.Props) > 0 {
						t.Errorf("%s%s got retain %d as %v, with the properties %q", filter, topic, retain, got.Retain, got.Props)
					}
				}
			}
		}
	}
}

// TestBridgeOfMosquitto: the bridge bit of MQTT 3.1.1 stands for both options.
func TestBridgeOfMosquitto(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	bridge := testkit.OpenMQTT(t, s.MQTTAddr())
	bridge.Send(0x10, "MQTT", 0x84, 2, 0, 0, "bridge")
	bridge.Want(0x20, 0, 0)
	bridge.Send(0x82, 0, 1, "t", 0)
	bridge.Want(0x90, 0, 1, 0)
	bridge.Send(0x30, "t", []byte("own"))
	bridge.Sync()
	publish5(join5(t, s.MQTTAddr()), 1, "t", "other")
	bridge.Want(0x31, "t", []byte("other"))
}

// TestNewFilterGetsNothingOlder: that also holds if the client is behind, subscribes again, or reconnects.
func TestNewFilterGetsNothingOlder(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p, watcher := join5(t, s.MQTTAddr()), join5(t, s.MQTTAddr())
	watcher.Send(0x82, 0, 1, 0, "#", 1)
	watcher.Want(0x90, 0, 1, 0, 1)
	for _, expiry := range []int{0, 100} {
		connect := func() *testkit.MQTT {
			m := testkit.OpenMQTT(t, s.MQTTAddr()) // it takes one message at a time
			m.Send(0x10, "MQTT", 5, 0, 0, 0, properties(0x21, 0, 1, 0x11, 0, 0, 0, expiry), "m")
			m.Read()
			return m
		}
		m := connect()
		subscribe := func(filter string) {
			m.Send(0x82, 0, 1, 0, filter, 1)
			m.Want(0x90, 0, 1, 0, 1)
		}
		subscribe("a")
		publish5(p, 2, "a", "first")
		first := expect(t, m, 5, "first")
		publish5(p, 2, "b", "older")
		subscribe("b")
		subscribe("b")
		publish5(p, 2, "b", "newer")
		if expiry > 0 {
			m = connect()
			expect(t, m, 5, "first")
		}
		m.Send(0x40, idOf(first))
		expect(t, m, 5, "newer")
	}
}

// TestAllSubscriptionIDs: a message that several filters match comes once, with the identifiers of all.
func TestAllSubscriptionIDs(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m := join5(t, s.MQTTAddr())
	for i, filter := range []string{"a/+", "a/#", "b"} {
		m.Send(0x82, 0, 1, properties(0x0b, 1+i), filter, 1+i%2)
		m.Want(0x90, 0, 1, 0, 1+i%2)
	}
	publish5(join5(t, s.MQTTAddr()), 4, "a/b", "x")
	if got := expect(t, m, 5, "x"); got.QoS != 2 || string(got.Props) != "\x0b\x02\x0b\x01" {
		t.Errorf("got QoS %d and the properties % x", got.QoS, got.Props)
	}
}

// TestFilterWithControlCharacter: before MQTT 5, only that filter is refused.
func TestFilterWithControlCharacter(t *testing.T) {
	m := testkit.JoinMQTT(t, testkit.StartMQTT(t, nil).MQTTAddr(), "m")
	m.Send(0x82, 0, 1, "a\r\nb", 0, "$share/g\x01/a", 0, "a", 0)
	m.Want(0x90, 0, 1, 0x80, 0x80, 0)
}

// TestWildcardMatchesParent: +/x/# matches r/x, also among several filters.
func TestWildcardMatchesParent(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	m.Send(0x82, 0, 1, "+/x/#", 1, "other", 1)
	m.Want(0x90, 0, 1, 1, 1)
	publish5(join5(t, s.MQTTAddr()), 2, "r/x", "x")
	expect(t, m, 4, "x")
}

// TestDeliveryOutlastsFilter: an unacknowledged message comes again as it was, whatever has become of its filter.
func TestDeliveryOutlastsFilter(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := join5(t, s.MQTTAddr())
	for name, c := range map[string]struct{ packet, ack []byte }{
		"ended": {testkit.Packet(0xa2, 0, 2, "ended"), testkit.Packet(0xb0, 0, 2)},
		"qos0":  {testkit.Packet(0x82, 0, 2, "qos0", 0), testkit.Packet(0x90, 0, 2, 0)},
		"qos1":  {testkit.Packet(0x82, 0, 2, "qos1", 1), testkit.Packet(0x90, 0, 2, 1)},
	} {
		m := lasting(t, s, name, 0)
		m.Send(0x82, 0, 1, name, 2)
		m.Want(0x90, 0, 1, 2)
		publish5(p, 4, name, "x")
		id := idOf(expect(t, m, 4, "x"))
		m.Send(int(c.packet[0]), c.packet[2:])
		m.Want(int(c.ack[0]), c.ack[2:])
		lasting(t, s, name, 1).Want(0x3c, name, id, []byte("x"))
	}
}

// TestSubscribeAfterFirstTick: the first tick has every client read the log, which one without filters has to put off.
func TestSubscribeAfterFirstTick(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	m := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "m"), "home/other", 0)
	next(t, subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "watcher"), "$SYS/broker/uptime", 0), 4)
	subscribe(m, "home/lamp", 1)
	login{}.publish(t, s, "on")
	receive(t, m, "on")
}
