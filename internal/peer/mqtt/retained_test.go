package mqtt_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// retain publishes retained messages r/0, r/1 and so on.
func retain(t *testing.T, s *testkit.Server, qos, count int) {
	t.Helper()
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "keeper")
	for i := range count {
		p.Send(0x31|qos<<1, fmt.Sprint("r/", i), 0, 1+i, []byte{byte('0' + i)})
		if qos == 1 {
			p.Want(0x40, 0, 1+i)
			continue
		}
		p.Want(0x50, 0, 1+i)
		p.Send(0x62, 0, 1+i)
		p.Want(0x70, 0, 1+i)
	}
	p.Send(0xe0)
	p.Closed()
}

// TestMQTTRetainedAgain: what a client has not acknowledged of retained messages comes again, also after a restart of the server.
func TestMQTTRetainedAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *testkit.Server { return testkit.StartMQTT(t, func(o *server.Options) { o.StoreDir = dir }) }
	s := start()
	retain(t, s, 1, 3)
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "r/+", 1)
	sub.Want(0x90, 0, 1, 1)
	var ids [][]byte
	for i := range 3 {
		got := sub.Read()
		id := got[7:9]
		if want := testkit.Packet(0x33, fmt.Sprint("r/", i), id, []byte{byte('0' + i)}); string(got) != string(want) {
			t.Fatalf("got % x, expected % x", got, want)
		}
		ids = append(ids, id)
	}
	sub.Send(0x40, ids[1])
	sub.Sync()
	retain(t, s, 1, 1) // the first one is another now, which comes as any message does
	sub.Close()
	s.Shutdown()

	s = start()
	sub = lasting(t, s, "sub", 1)
	again := map[string]bool{}
	for range 2 {
		got := sub.Read()
		again[string(got)] = true
		sub.Send(0x40, got[7:9])
	}
	if len(again) != 2 || !again[string(testkit.Packet(0x3b, "r/2", ids[2], []byte("2")))] {
		t.Errorf("what was not acknowledged did not come again, but %v", again)
	}
	sub.Sync()
	sub.Close()
	sub = lasting(t, s, "sub", 1)
	sub.Sync() // nothing is left
}

// TestMQTTRetainedOnce: with QoS 2, what the client has is not sent again.
func TestMQTTRetainedOnce(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	retain(t, s, 2, 2)
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "r/#", 2)
	sub.Want(0x90, 0, 1, 2)
	first, second := sub.Read()[7:9], sub.Read()[7:9]
	sub.Send(0x50, first)
	sub.Want(0x62, first)
	sub.Close()
	sub = lasting(t, s, "sub", 1)
	sub.Want(0x62, first)
	sub.Want(0x3d, "r/1", second, []byte("1"))
	sub.Send(0x70, first)
	sub.Send(0x50, second)
	sub.Want(0x62, second)
	sub.Send(0x70, second)
	sub.Sync()
}

// TestMQTTRetainedWindow: a client gets no more retained messages than it takes unacknowledged.
func TestMQTTRetainedWindow(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	retain(t, s, 1, 5)
	sub := testkit.OpenMQTT(t, s.MQTTAddr())
	sub.Send(0x10, "MQTT", 5, 2, 0, 0, 3, 0x21, 0, 2, "sub")
	if got := sub.Read(); got[0] != 0x20 || got[3] != 0 {
		t.Fatalf("got % x", got)
	}
	sub.Send(0x82, 0, 1, 0, "r/+", 1, "r/0", 0)
	sub.Want(0x90, 0, 1, 0, 1, 0)
	sub.Want(0x31, "r/0", 0, []byte("0")) // for the second subscription
	for i := 0; i < 5; i += 2 {
		var ids []byte
		for j := i; j < min(i+2, 5); j++ {
			got := sub.Read()
			ids = append(ids, got[7:9]...)
			if want := testkit.Packet(0x33, fmt.Sprint("r/", j), got[7:9], 0, []byte{byte('0' + j)}); string(got) != string(want) {
				t.Fatalf("got % x, expected % x", got, want)
			}
		}
		sub.Sync() // no third one
		for ; len(ids) > 0; ids = ids[2:] {
			sub.Send(0x40, ids[:2])
		}
	}
	sub.Sync()
}

// TestMQTTRetainedUnsubscribed: a client that leaves one retained message unacknowledged, and subscribes to ever new filters for a moment, does not
// make its session grow.
func TestMQTTRetainedUnsubscribed(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	retain(t, s, 1, 1)
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "r/+", 1)
	sub.Want(0x90, 0, 1, 1)
	first := sub.Read()
	sub.Send(0x82, 0, 2, "r/0", 1) // stays, and comes after the first one
	sub.Want(0x90, 0, 2, 1)
	for i := range 20 {
		filter := fmt.Sprint("new/", i)
		sub.Send(0x82, 0, 3, filter, 1)
		sub.Want(0x90, 0, 3, 1)
		sub.Send(0xa2, 0, 4, filter)
		sub.Want(0xb0, 0, 4)
	}
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(testkit.Connect(t, s)))
	sessions := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_sess"))
	var stored struct{ Retained []struct{ Filter string } }
	if err := json.Unmarshal(testkit.Must[*jetstream.RawStreamMsg](t)(sessions.GetLastMsgForSubject(t.Context(), "$MQTT.sess.*")).Data, &stored); err != nil {
		t.Fatal(err)
	}
	if len(stored.Retained) != 2 || stored.Retained[1].Filter != "r/0" {
		t.Errorf("the session waits for the retained messages of %v", stored.Retained)
	}
	sub.Send(0x40, first[7:9])
	got := sub.Read()
	if want := testkit.Packet(0x33, "r/0", got[7:9], []byte("0")); string(got) != string(want) {
		t.Errorf("got % x, expected % x", got, want)
	}
}

// TestRetainedWithQoS0: it keeps its response topic, and does not come again when a replay is resumed.
func TestRetainedWithQoS0(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := join5(t, s.MQTTAddr())
	publish5(p, 3, "r/1", "first")
	publish5(p, 1, "r/2", "once", 0x08, "responses")
	publish5(p, 3, "r/3", "last")
	m, _ := login{}.connect5(t, s, "m", 0)
	m.Send(0x82, 0, 1, 0, "r/+", 1)
	m.Want(0x90, 0, 1, 0, 1)
	expect(t, m, 5, "first")
	if got := expect(t, m, 5, "once"); string(got.Props) != string(testkit.Pack(0x08, "responses")) {
		t.Errorf("the properties are %q", got.Props)
	}
	expect(t, m, 5, "last")
	m, _ = login{}.connect5(t, s, "m", 0)
	expect(t, m, 5, "first")
	expect(t, m, 5, "last")
}
