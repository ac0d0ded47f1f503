package conformance

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

func subscribeQoS1(t *testing.T, conn net.Conn, filters ...string) {
	t.Helper()
	p := packets.NewControlPacket(packets.Subscribe).(*packets.SubscribePacket)
	p.MessageID, p.Topics, p.Qoss = 1, filters, bytes.Repeat([]byte{1}, len(filters))
	exchange[*packets.SubackPacket](t, conn, p)
}

// publishPacket returns a PUBLISH whose packet ID is its QoS.
func publishPacket(topic, payload string, qos byte, retain bool) *packets.PublishPacket {
	p := packets.NewControlPacket(packets.Publish).(*packets.PublishPacket)
	p.MessageID, p.TopicName, p.Payload, p.Qos, p.Retain = uint16(qos), topic, []byte(payload), qos, retain
	return p
}

// TestMQTTMigration: devices that move from nats-server find their sessions, waiting messages, unreleased messages and
// retained messages.
func TestMQTTMigration(t *testing.T) {
	t.Parallel()
	if *real {
		t.Skip("it is about a move to Dunlin")
	}
	config := func(domain string) string {
		return fmt.Sprintf("jetstream { store_dir: %q, domain: %s }\nmqtt { listen: \"127.0.0.1:-1\" }", t.TempDir(), domain)
	}
	theirs, ours := serveBy(t, have(t, reference), config("old")), serve(t, config("new"))
	connect := func(s *served, id string) (net.Conn, bool) {
		return connectMQTT(t, s, &packets.ConnectPacket{ClientIdentifier: id})
	}
	take := func(conn net.Conn, want string) {
		t.Helper()
		p, err := packets.ReadPacket(conn)
		must(t, err)
		m, ok := p.(*packets.PublishPacket)
		if !ok {
			t.Fatalf("got %v, expected %s", p, want)
		}
		got(t, "the message", fmt.Sprintf("%s %s %d %v", m.TopicName, m.Payload, m.Qos, m.Retain), want)
		ack := packets.NewControlPacket(packets.Puback).(*packets.PubackPacket)
		ack.MessageID = m.MessageID
		must(t, ack.Write(conn))
	}
	sync := func(conn net.Conn) {
		exchange[*packets.PingrespPacket](t, conn, packets.NewControlPacket(packets.Pingreq))
	}

	lamp, _ := connect(theirs, "lamp")
	subscribeQoS1(t, lamp, "home/#", "+/v1.2")
	slow, _ := connect(theirs, "slow") // it keeps the messages in the stream that the lamp has finished
	subscribeQoS1(t, slow, "#")
	must(t, slow.Close())
	sensor, _ := connect(theirs, "sensor")
	exchange[*packets.PubackPacket](t, sensor, publishPacket("home/a", "finished", 1, false))
	take(lamp, "home/a finished 1 false")
	sync(lamp)
	must(t, lamp.Close())
	for _, topic := range []string{"home/a", "home", "x/v1.2"} {
		exchange[*packets.PubackPacket](t, sensor, publishPacket(topic, "waiting", 1, false))
	}
	exchange[*packets.PubackPacket](t, sensor, publishPacket("state", "retained", 1, true))
	exchange[*packets.PubrecPacket](t, sensor, publishPacket("home/b", "unreleased", 2, false))
	must(t, sensor.Close())

	migrateBy(t, theirs, ours) // only copies, and an early device must not get in the way of the rest
	early, err := net.Dial("tcp", mqttAddress.FindStringSubmatch(ours.Log())[1])
	must(t, err)
	defer early.Close()
	hello := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
	hello.ProtocolName, hello.ProtocolVersion, hello.ClientIdentifier = "MQTT", 4, "lamp"
	got(t, "the code for an early device", fmt.Sprint(exchange[*packets.ConnackPacket](t, early, hello).ReturnCode), "3")
	if out := migrateBy(t, theirs, ours, "--switch"); !strings.Contains(out, "converts the MQTT sessions") {
		t.Errorf("dunlin migrate printed\n%s", out)
	}

	sensor, present := connect(ours, "sensor")
	got(t, "the sensor has its session", fmt.Sprint(present), "true")
	release := packets.NewControlPacket(packets.Pubrel).(*packets.PubrelPacket)
	release.MessageID = 2
	exchange[*packets.PubcompPacket](t, sensor, release)
	lamp, _ = connect(ours, "lamp")
	for _, want := range []string{"home/a waiting", "home waiting", "x/v1.2 waiting", "home/b unreleased"} {
		take(lamp, want+" 1 false")
	}
	subscribeQoS1(t, lamp, "state")
	take(lamp, "state retained 1 true")
	sync(lamp)
	lamp, present = connect(ours, "lamp")
	got(t, "the lamp still has its session", fmt.Sprint(present), "true")
	sync(lamp)
}
