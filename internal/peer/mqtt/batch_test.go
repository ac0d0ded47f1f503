package mqtt_test

import (
	"bytes"
	"fmt"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestMQTTManyAtOnce: messages that are read together reach everybody as if each had come by itself, whatever repeats the one before.
func TestMQTTManyAtOnce(t *testing.T) {
	// between is what stands between topic and payload in a PUBLISH with QoS 0.
	join := func(t *testing.T, s *testkit.Server, version int, id string) (m *testkit.MQTT, between []byte) {
		if version == 4 {
			return testkit.JoinMQTT(t, s.MQTTAddr(), id), nil
		}
		m = testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 5, 2, 0, 0, 0, id)
		if p := m.Read(); p[0] != 0x20 {
			t.Fatalf("the client was refused: % x", p)
		}
		return m, []byte{0}
	}
	for _, version := range []int{4, 5} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			s := testkit.StartMQTT(t, nil)
			old, _ := join(t, s, 4, "old")
			every, _ := join(t, s, 4, "every")
			latest, none := join(t, s, 5, "new")
			n := testkit.Join(t, s.Address(), "")
			old.Send(0x82, 0, 1, "t/#", 0)
			old.Want(0x90, 0, 1, 0)
			every.Send(0x82, 0, 1, "#", 0)
			every.Want(0x90, 0, 1, 0)
			latest.Send(0x82, 0, 1, 0, "t/#", 0)
			latest.Want(0x90, 0, 1, 0, 0)
			n.Send("SUB t.> 1\r\n")
			n.Sync()

			p, between := join(t, s, version, "p")
			type message struct {
				topic   string
				payload []byte
				retain  bool
			}
			var all []byte
			var want []message
			for i := range 300 {
				topic, payload := "t/a b", bytes.Repeat([]byte{byte('a' + i%26)}, i%7*40)
				head, id := 0x30, []byte(nil)
				switch {
				case i%50 > 44:
					topic = fmt.Sprint("t/", i)
				case i%50 == 30:
					topic = "t/a"
				case i%50 == 31:
					head, id = 0x32, []byte{1, byte(i)}
				case i%50 == 32:
					head = 0x31
				}
				all = append(all, testkit.Packet(head, topic, id, between, payload)...)
				want = append(want, message{topic, payload, head == 0x31})
			}
			if _, err := p.Write(all); err != nil {
				t.Fatal(err)
			}
			for _, m := range want {
				old.Want(0x30, m.topic, m.payload)
				every.Want(0x30, m.topic, m.payload)
				latest.Want(0x30, m.topic, none, m.payload)
				subj := map[bool]string{true: "t.a/_b", false: "t." + m.topic[2:]}[m.topic == "t/a b"]
				header := map[bool]int{false: 25, true: 41}[m.retain]
				n.Want(fmt.Sprintf("HMSG %s 1 %d %d", subj, header, header+len(m.payload)), "NATS/1.0")
				if qos := n.Line(); qos != "Nmqtt-Pub:0" && qos != "Nmqtt-Pub:1" {
					t.Fatalf("the header has %q", qos)
				}
				if m.retain {
					n.Want("Nmqtt-Retain:1")
				}
				n.Want("", string(m.payload))
			}
		})
	}
}

// TestMQTTInBetween: a message that repeats the one before is for those who have subscribed by then, and is not larger than allowed.
func TestMQTTInBetween(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.MaxPayload = 500 })
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	one := func(payload string) []byte { return testkit.Packet(0x30, "own", []byte(payload)) }
	if _, err := m.Write(bytes.Join([][]byte{
		one("1"), one("2"), testkit.Packet(0x82, 0, 1, "own", 0), one("3"), one("4"), testkit.Packet(0xa2, 0, 2, "own"), one("5"), one("6"),
	}, nil)); err != nil {
		t.Fatal(err)
	}
	m.Want(0x90, 0, 1, 0)
	m.Want(0x30, "own", []byte("3"))
	m.Want(0x30, "own", []byte("4"))
	m.Want(0xb0, 0, 2)
	m.Sync()
	if _, err := m.Write(append(one("7"), one(string(make([]byte, 501)))...)); err != nil {
		t.Fatal(err)
	}
	m.Closed()
}
