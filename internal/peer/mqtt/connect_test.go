package mqtt_test

import (
	"testing"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/testkit"
)

// TestMQTT31: its CONNACK has no flags, and it marks every repeated packet as a duplicate.
func TestMQTT31(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	connect := func() *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQIsdp", 3, keepSession, 0, 0, "old")
		m.Want(0x20, 0, 0)
		return m
	}
	m := connect()
	m.Send(0x8a, 0, 1, "home/lamp", 1)
	m.Want(0x90, 0, 1, 1)
	m.Send(0x34, "other", 0, 2, []byte("x"))
	m.Want(0x50, 0, 2)
	m.Send(0x6a, 0, 2)
	m.Want(0x70, 0, 2)
	leave(m)
	login{}.publish(t, s, "on")
	receive(t, connect(), "on")
}

// connackProperty returns a numeric property of the CONNACK that a new MQTT 5 client gets, or -1.
func connackProperty(t *testing.T, s *testkit.Server, id mqttwire.PropertyID) int {
	t.Helper()
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 5, 2, 0, 0, 0, "curious")
	if p, ok := mqttwire.Properties(m.Read()[5:]).Get(id); ok {
		return int(p.Num)
	}
	return -1
}

func TestReceiveMaxIsAnnounced(t *testing.T) {
	if got := connackProperty(t, testkit.StartMQTT(t, nil), mqttwire.ReceiveMax); got != 1024 {
		t.Errorf("the receive maximum is %d", got)
	}
}
