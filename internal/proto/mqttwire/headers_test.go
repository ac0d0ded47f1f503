package mqttwire

import (
	"bytes"
	"testing"

	"dunlin/internal/proto/wire"
)

// TestPropertiesOfOddHeaders: whatever a NATS client writes, MQTT clients get a valid packet.
func TestPropertiesOfOddHeaders(t *testing.T) {
	header := []byte("NATS/1.0\r\nNmqtt-Pub:9\r\n" +
		"Nmqtt-Response-Topic:\r\nNmqtt-Response-Topic:a/#\r\nNmqtt-Response-Topic:first\r\nNmqtt-Response-Topic:second\r\n" +
		"Nmqtt-Correlation-Data:AA==\r\nNmqtt-Content-Type:a\r\nNmqtt-Content-Type:b\r\nA:1\r\nA:2\r\n\r\n")
	own := Property{ID: CorrelationData, Data: []byte("own")}
	var want []byte
	for _, p := range []Property{
		own, {ID: ResponseTopic, Data: []byte("first")}, {ID: ContentType, Data: []byte("a")},
		{ID: UserProperty, Data: []byte("A"), Value: []byte("1")}, {ID: UserProperty, Data: []byte("A"), Value: []byte("2")},
	} {
		want = AppendProperty(want, &p)
	}
	if got, _ := AppendProperties(AppendProperty(nil, &own), header, 0); !bytes.Equal(got, want) {
		t.Errorf("the properties are %q, expected %q", got, want)
	}
	if qos, ok := PublishedQoS(header); ok {
		t.Errorf("the message counts as published with QoS %d", qos)
	}
}

// TestUserPropertiesAreFields: each becomes one valid field, and never one that a server acts on.
func TestUserPropertiesAreFields(t *testing.T) {
	for _, name := range []string{"", "a b", "a:b", "é", "Nats-Trace-Dest", "nats-msg-id", "Nmqtt-Pub", "Dunlin-Denied", "plain"} {
		props := AppendProperty(nil, &Property{ID: UserProperty, Data: []byte(name), Value: []byte("x: y")})
		line := AppendHeader(nil, 0, props)[len(PlainHeader(0))-len(crlf):]
		field, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte(crlf+crlf)), []byte(":"))
		if !wire.ValidField(field, value) || (string(field) == fieldUserProperty) == (name == "plain") {
			t.Errorf("the property %q becomes %q", name, line)
		}
	}
}
