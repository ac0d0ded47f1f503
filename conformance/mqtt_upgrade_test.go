package conformance

import (
	"fmt"
	"net"
	"regexp"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

// TestMQTTSessionDuringUpgrade: a device whose identity is not the name in its CONNECT begins a session on an upgraded
// server, and moves to one of the last release in the middle of a QoS 2 exchange. The message is published.
func TestMQTTSessionDuringUpgrade(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	c := serveCluster(t, "ddo", setup{seedAll: true, node: withStreams + `
		mqtt { listen: "127.0.0.1:-1" }
		authorization { users: [{user: devices, password: secret}] }
		no_auth_user: devices`})
	streamsAt(t, c, 0)
	c.healthy()
	nc := c.dial(2)
	arrived, err := nc.SubscribeSync("meter.reading")
	must(t, err)
	must(t, nc.Flush())

	conn, _ := resumeSession(t, c.nodes[0], "meter")
	publish := packets.NewControlPacket(packets.Publish).(*packets.PublishPacket)
	publish.Qos, publish.MessageID, publish.TopicName, publish.Payload = 2, 7, "meter/reading", []byte("42")
	exchange[*packets.PubrecPacket](t, conn, publish)
	must(t, conn.Close())

	conn, present := resumeSession(t, c.nodes[2], "meter")
	if !present {
		t.Fatal("the old server does not find the session")
	}
	release := packets.NewControlPacket(packets.Pubrel).(*packets.PubrelPacket)
	release.MessageID = 7
	exchange[*packets.PubcompPacket](t, conn, release)
	m, err := arrived.NextMsg(formed)
	must(t, err)
	got(t, "the released message", string(m.Data), "42")
	if _, present = resumeSession(t, c.nodes[1], "meter"); !present {
		t.Error("an upgraded server does not find the session")
	}
}

var mqttAddress = regexp.MustCompile(`Listening for MQTT clients on (\S+)`)

// resumeSession connects without credentials and with a persistent session, and reports whether that existed.
func resumeSession(t *testing.T, s *served, id string) (conn net.Conn, present bool) {
	t.Helper()
	addr := mqttAddress.FindStringSubmatch(s.Log())
	if addr == nil {
		t.Fatal("the log names no MQTT port")
	}
	conn, err := net.Dial("tcp", addr[1])
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(formed)))
	hello := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
	hello.ProtocolName, hello.ProtocolVersion, hello.ClientIdentifier = "MQTT", 4, id
	ack := exchange[*packets.ConnackPacket](t, conn, hello)
	got(t, "the code in CONNACK", fmt.Sprint(ack.ReturnCode), "0")
	return conn, ack.SessionPresent
}

// exchange sends a packet and returns the response, which must be a T.
func exchange[T packets.ControlPacket](t *testing.T, conn net.Conn, p packets.ControlPacket) T {
	t.Helper()
	must(t, p.Write(conn))
	response, err := packets.ReadPacket(conn)
	must(t, err)
	wanted, ok := response.(T)
	if !ok {
		t.Fatalf("the response to %v is %v", p, response)
	}
	return wanted
}
