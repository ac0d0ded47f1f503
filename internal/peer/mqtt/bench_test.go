package mqtt_test

import (
	"bytes"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// BenchmarkPublish measures QoS 0 messages of an MQTT 5 client, without subscribers.
func BenchmarkPublish(b *testing.B) {
	payload := make([]byte, 128)
	for _, c := range []struct {
		name, second string
		props        []byte
	}{
		{"one topic", "home/kitchen/lamp", properties()},
		{"two topics", "home/kitchen/oven", properties()},
		{"requests", "home/kitchen/oven", properties(0x08, "responses/lamp")},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := testkit.Start(b, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}})
			m := testkit.OpenMQTT(b, s.MQTTAddr())
			m.Send(0x10, "MQTT", 5, 2, 0, 0, 0, "c")
			m.Read()
			const pairs = 100
			batch := bytes.Repeat(append(testkit.Packet(0x30, "home/kitchen/lamp", c.props, payload), testkit.Packet(0x30, c.second, c.props, payload)...), pairs)
			b.ReportAllocs()
			b.ResetTimer()
			for sent := 0; sent < b.N; sent += 2 * pairs {
				if _, err := m.Write(batch); err != nil {
					b.Fatal(err)
				}
			}
			m.Sync()
		})
	}
}
