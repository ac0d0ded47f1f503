package mqtt_test

import (
	"encoding/binary"
	"testing"
	"time"

	"dunlin/internal/testkit"
)

// TestSparkplug: births are certified, live and retained, and a will gets the time of its delivery.
func TestSparkplug(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	const birth, death, certificates = "spBv1.0/g/NBIRTH/n", "spBv1.0/g/NDEATH/n", "$sparkplug/certificates/"
	host := subscribe(subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "host"), certificates+"#", 0), death, 1)
	node := testkit.OpenMQTT(t, s.MQTTAddr())
	node.Send(0x10, "MQTT", 4, 0x0e, 0, 0, "node", death, "\x08\x01")
	node.Want(0x20, 0, 0)
	if _, err := node.Write(append(testkit.Packet(0x30, birth, []byte("1")), testkit.Packet(0x30, birth, []byte("2"))...)); err != nil {
		t.Fatal(err)
	}
	for got := ""; got != "2"; { // the scan for retained messages may repeat one
		m := next(t, host, 4)
		if got = string(m.Payload); string(m.Topic) != certificates+birth || !m.Retain {
			t.Fatalf("got %+v", m)
		}
	}
	late := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "late"), certificates+"#", 1)
	late.Want(0x31, certificates+birth, []byte("2"))
	subscribe(late, death, 1)
	before := time.Now().UnixMilli()
	node.Close()
	if at, _ := binary.Uvarint(next(t, late, 4).Payload[1:]); int64(at) < before {
		t.Errorf("the death has the time %d", at)
	}
}
