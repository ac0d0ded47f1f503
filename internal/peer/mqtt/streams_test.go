package mqtt_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
)

// storeForeign creates streams and a consumer as nats-server has them, with a session, its message and a retained
// message in the oldest format.
func storeForeign(t *testing.T, nc *nats.Conn) jetstream.JetStream {
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	for _, c := range []jetstream.StreamConfig{
		{Name: "$MQTT_msgs", Subjects: []string{"$MQTT.msgs.>"}, Retention: jetstream.InterestPolicy},
		{Name: "$MQTT_rmsgs", Subjects: []string{"$MQTT.rmsgs.>"}, MaxMsgsPerSubject: 1},
		{Name: "$MQTT_sess", Subjects: []string{"$MQTT.sess.>"}, MaxMsgsPerSubject: 1},
		{Name: "$MQTT_qos2in", Subjects: []string{"$MQTT.qos2.in.>"}, MaxMsgsPerSubject: 1},
	} {
		testkit.Must[jetstream.Stream](t)(js.CreateStream(t.Context(), c))
	}
	testkit.Must[jetstream.PushConsumer](t)(js.CreatePushConsumer(t.Context(), "$MQTT_msgs",
		jetstream.ConsumerConfig{Durable: "C", DeliverSubject: "$MQTT.sub.C", FilterSubject: "$MQTT.msgs.home.*"}))
	for subj, body := range map[string]string{
		"$MQTT.sess.HASH":      `{"origin":"S","id":"lamp","subs":{"home.*":1},"cons":{"home.*":{"durable_name":"C"}}}`,
		"$MQTT.msgs.home.lamp": "on",
		"$MQTT.rmsgs.state":    `{"origin":"S","subject":"state","topic":"state","msg":"b2xk","flags":3}`,
	} {
		testkit.Must[*jetstream.PubAck](t)(js.Publish(t.Context(), subj, []byte(body)))
	}
	return js
}

// TestStreamsOfNATSServer: they are converted. A session goes to the first client that may have all of its filters.
func TestStreamsOfNATSServer(t *testing.T) {
	s := startLimited(t, denying("home.*"), nil)
	js := storeForeign(t, testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin")))
	annLogin.connect(t, s.Server, "lamp", keepSession, 0)
	m := admin.connect(t, s.Server, "lamp", keepSession, 1)
	receive(t, m, "on")
	if got := expect(t, subscribe(m, "state", 1), 4, "old"); got.QoS != 1 {
		t.Errorf("the retained message has QoS %d", got.QoS)
	}
	if _, err := js.PushConsumer(t.Context(), "$MQTT_msgs", "C"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("the consumer of the session: %v", err)
	}
	admin.connect(t, s.Server, "lamp", cleanSession, 0)
	admin.connect(t, s.Server, "lamp", keepSession, 0)
}

// TestStreamsInUseByNATSServer: they stay as they are.
func TestStreamsInUseByNATSServer(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	nc := testkit.Connect(t, s)
	testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("$MQTT.JSA.SERVER.>"))
	storeForeign(t, nc)
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, cleanSession, 0, 0, "m")
	m.Want(0x20, 0, 3)
}

// TestLogIsReplaced: after the log has been removed, sessions get the messages of the new one, whose sequences are lower.
func TestLogIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		connect := func(id string) *testkit.MQTT { return c.connect(1, "MQTT", 4, keepSession, 0, 0, id) }
		publish := func(payload string) {
			publish5(c.connect(2, "MQTT", 5, cleanSession, 0, 0, 0, "p"), 2, "home/lamp", payload)
		}
		lamp := subscribe(connect("lamp"), "home/lamp", 1)
		for range 3 {
			publish("old")
			receive(t, lamp, "old")
		}
		time.Sleep(10 * time.Second)
		if err := testkit.Must[jetstream.JetStream](t)(jetstream.New(c.dial(1))).DeleteStream(t.Context(), "$MQTT_msgs"); err != nil {
			t.Fatal(err)
		}
		lamp.Closed()
		time.Sleep(10 * time.Second)
		publish("new")
		time.Sleep(20 * time.Second)
		receive(t, connect("lamp"), "new")
	})
}
