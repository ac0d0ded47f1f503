package conformance

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// TestMQTTSessionDuringUpgrade: a device whose identity is not the name in its CONNECT begins a session on an upgraded
// server, and moves to one of the last release in the middle of a QoS 2 exchange. The message is published.
func TestMQTTSessionDuringUpgrade(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	c := upgradingWithCallout(t)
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

// TestMQTTStrangerDuringUpgrade: a user who gives another's name and client ID does not close that user's connection,
// even if it has no stored session that names its owner.
func TestMQTTStrangerDuringUpgrade(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	c := upgradingWithCallout(t)
	for i, node := range c.nodes[:2] {
		id := fmt.Sprint("lamp", i)
		ann, _ := connectMQTT(t, c.nodes[0], &packets.ConnectPacket{ClientIdentifier: id, Username: "ann", Password: []byte("ann"), CleanSession: true})
		publish := packets.NewControlPacket(packets.Publish).(*packets.PublishPacket)
		publish.Qos, publish.MessageID, publish.TopicName = 1, 1, "lamp"
		exchange[*packets.PubackPacket](t, ann, publish) // meanwhile, the other server learns of the connection
		for _, resumed := range []bool{false, true} {
			_, present := connectMQTT(t, node, &packets.ConnectPacket{ClientIdentifier: id, Username: "ann", Password: []byte("bob")})
			got(t, "the stranger has a session", fmt.Sprint(present), fmt.Sprint(resumed))
			exchange[*packets.PingrespPacket](t, ann, packets.NewControlPacket(packets.Pingreq))
		}
	}
}

// upgradingWithCallout starts two upgraded servers and one of the last release. A client's identity is its password.
func upgradingWithCallout(t *testing.T) *cluster {
	t.Helper()
	issuer, err := nkeys.CreateAccount()
	must(t, err)
	id, err := issuer.PublicKey()
	must(t, err)
	c := serveCluster(t, "ddo", setup{seedAll: true, user: "auth:auth", node: withStreams + fmt.Sprintf(`
		mqtt { listen: "127.0.0.1:-1" }
		authorization { users: [{user: auth, password: auth}], auth_callout { issuer: %s, auth_users: [auth] } }`, id)})
	streamsAt(t, c, 0)
	c.healthy()
	for i := range c.nodes {
		nameUsersByPassword(t, c.dial(i), issuer)
	}
	return c
}

// nameUsersByPassword runs a callout service that accepts everybody, under the name in the password.
func nameUsersByPassword(t *testing.T, nc *nats.Conn, issuer nkeys.KeyPair) {
	t.Helper()
	_, err := nc.QueueSubscribe("$SYS.REQ.USER.AUTH", "service", func(m *nats.Msg) {
		r, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			t.Error(err)
			return
		}
		user, response := jwt.NewUserClaims(r.UserNkey), jwt.NewAuthorizationResponseClaims(r.UserNkey)
		user.Name, user.Audience, response.Audience = r.ConnectOptions.Password, "$G", r.Server.ID
		response.Jwt, err = user.Encode(issuer)
		text, errResponse := response.Encode(issuer)
		if err = errors.Join(err, errResponse, m.Respond([]byte(text))); err != nil {
			t.Error(err)
		}
	})
	must(t, errors.Join(err, nc.Flush()))
}

var mqttAddress = regexp.MustCompile(`Listening for MQTT clients on (?:mqtt://)?(\S+)`)

// resumeSession connects as ann under the name "device", and reports whether her persistent session existed.
func resumeSession(t *testing.T, s *served, id string) (conn net.Conn, present bool) {
	t.Helper()
	return connectMQTT(t, s, &packets.ConnectPacket{ClientIdentifier: id, Username: "device", Password: []byte("ann")})
}

// connectMQTT completes hello for MQTT 3.1.1, connects with it, and reports whether the session existed.
func connectMQTT(t *testing.T, s *served, hello *packets.ConnectPacket) (conn net.Conn, present bool) {
	t.Helper()
	addr := mqttAddress.FindStringSubmatch(s.Log())
	if addr == nil {
		t.Fatal("the log names no MQTT port")
	}
	conn, err := net.Dial("tcp", addr[1])
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(formed)))
	hello.MessageType, hello.ProtocolName, hello.ProtocolVersion = packets.Connect, "MQTT", 4
	hello.UsernameFlag, hello.PasswordFlag = hello.Username != "", hello.Password != nil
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
