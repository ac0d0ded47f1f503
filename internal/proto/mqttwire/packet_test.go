package mqttwire

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
)

// read parses one packet as a server does, and returns what there is to tell of it.
func read(p Packet, version byte) (any, error) {
	switch p.Type {
	case Connect:
		var h Hello
		err := h.Parse(p)
		return h, err
	case Publish:
		var m Message
		err := m.Parse(p, version)
		return m, err
	case Subscribe, Unsubscribe:
		var r Request
		err := r.Parse(p, version)
		list := []Filter{}
		for f := (Filter{}); err == nil && r.Next(&f); {
			list = append(list, f)
		}
		return list, err
	case Disconnect:
		code, _, err := ParseDisconnect(p, version)
		return code, err
	}
	id, code, err := ParseAck(p, version)
	return [2]int{int(id), int(code)}, err
}

func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		packet string
		code   byte
	}{
		"reserved flag of CONNECT":      {"\x10\x0e\x00\x04MQTT\x04\x03\x00<\x00\x02c1", CodeMalformed},
		"will QoS 3":                    {"\x10\x14\x00\x04MQTT\x04\x1e\x00<\x00\x02c1\x00\x01t\x00\x01m", CodeMalformed},
		"options of a will without one": {"\x10\x0e\x00\x04MQTT\x04\x22\x00<\x00\x02c1", CodeMalformed},
		"password without user":         {"\x10\x11\x00\x04MQTT\x04\x42\x00<\x00\x02c1\x00\x01x", CodeMalformed},
		"version 6":                     {"\x10\x0e\x00\x04MQTT\x06\x02\x00<\x00\x02c1", CodeUnsupportedVersion},
		"bytes behind CONNECT":          {"\x10\x0f\x00\x04MQTT\x04\x02\x00<\x00\x02c1x", CodeMalformed},
		"length of five bytes":          {"\x10\xff\xff\xff\xff\x01", CodeMalformed},
		"too large":                     {"\x30\xff\xff\xff\x7f", CodePacketTooLarge},
		"PUBLISH with QoS 3":            {"\x36\x05\x00\x01a\x00\x01", CodeMalformed},
		"PUBLISH with id 0":             {"\x32\x06\x00\x01a\x00\x00x", CodeProtocolError},
		"PUBLISH without topic":         {"\x30\x03\x00\x00x", CodeProtocolError},
		"duplicate with QoS 0":          {"\x38\x04\x00\x01ax", CodeMalformed},
		"zero in the topic":             {"\x30\x06\x00\x03a\x00bx", CodeMalformed},
		"line break in the topic":       {"\x30\x07\x00\x04a\r\nbx", CodeMalformed},
		"UTF-8":                         {"\x30\x05\x00\x02\xff\xfex", CodeMalformed},
		"topic longer than the packet":  {"\x30\x04\x00\x09ax", CodeMalformed},
		"SUBSCRIBE with flags 0":        {"\x80\x06\x00\x01\x00\x01a\x00", CodeMalformed},
		"SUBSCRIBE without filter":      {"\x82\x02\x00\x01", CodeProtocolError},
		"SUBSCRIBE with QoS 3":          {"\x82\x06\x00\x01\x00\x01a\x03", CodeMalformed},
		"SUBSCRIBE with id 0":           {"\x82\x06\x00\x00\x00\x01a\x00", CodeProtocolError},
		"PUBREL with flags 0":           {"\x60\x02\x00\x01", CodeMalformed},
	} {
		p, _, err := Next([]byte(c.packet), 1000)
		if err == nil {
			_, err = read(p, V311)
		}
		var e *Error
		if !errors.As(err, &e) || e.Code != c.code {
			t.Errorf("%s: %v; expected code %#x", name, err, c.code)
		}
	}
	for _, first := range []string{"\x10\x0e\x00\x04MQTX\x04\x02\x00<\x00\x02c1", "\x30\x04\x00\x01xx"} {
		p, _, err := Next([]byte(first), 1000)
		if err != nil {
			t.Fatal(err)
		}
		if err := new(Hello).Parse(p); !errors.Is(err, ErrNotMQTT) {
			t.Errorf("%q: %v; expected that it is not MQTT", first, err)
		}
	}
}

func TestProperties(t *testing.T) {
	properties := func(list ...Property) (b []byte) {
		for i := range list {
			b = AppendProperty(b, &list[i])
		}
		return b
	}
	m := Message{Topic: []byte("a"), Payload: []byte("x"), QoS: 1, ID: 7, Props: properties(
		Property{ID: PayloadFormat, Num: 1}, Property{ID: MessageExpiry, Num: 60}, Property{ID: ContentType, Data: []byte("text/plain")},
		Property{ID: CorrelationData, Data: []byte{0, 1, '\n'}}, Property{ID: UserProperty, Data: []byte("k"), Value: []byte("v")},
		Property{ID: UserProperty, Data: []byte("a: b"), Value: []byte(" v ")}, Property{ID: UserProperty, Data: []byte("k"), Value: []byte("")},
		Property{ID: UserProperty, Data: []byte("nats-Rollup"), Value: []byte("all")},
	)}
	p, size, err := Next(AppendPublish(nil, &m, V5), 1000)
	if err != nil || size != PublishSize(&m, V5) {
		t.Fatalf("size %d, %v; expected %d", size, err, PublishSize(&m, V5))
	}
	var back Message
	if err := back.Parse(p, V5); err != nil || !reflect.DeepEqual(back, m) {
		t.Fatalf("%+v, %v; expected %+v", back, err, m)
	}
	header := AppendHeader(nil, 1, m.Props)
	const want = "NATS/1.0\r\nNmqtt-Pub:1\r\nNmqtt-Payload-Format:1\r\nNmqtt-Message-Expiry:60\r\nNmqtt-Content-Type:text/plain\r\n" +
		"Nmqtt-Correlation-Data:AAEK\r\nk:v\r\nNmqtt-User-Property:a%3A+b=+v+\r\nk:\r\nNmqtt-User-Property:nats-Rollup=all\r\n\r\n"
	if string(header) != want {
		t.Errorf("the header is\n%s, expected\n%s", header, want)
	}
	if qos, ok := PublishedQoS(header); qos != 1 || !ok {
		t.Errorf("published with QoS %d, %v", qos, ok)
	}
	if props, fresh := AppendProperties(nil, header, 0); !fresh || string(props) != string(m.Props) {
		t.Errorf("the properties came back as %q, expected %q", props, m.Props)
	}
	if _, fresh := AppendProperties(nil, header, 60); fresh {
		t.Error("a message has not expired after its 60 s")
	}
	for name, props := range map[string][]byte{
		"twice":        properties(Property{ID: PayloadFormat}, Property{ID: PayloadFormat}),
		"of CONNECT":   properties(Property{ID: ReceiveMax, Num: 1}),
		"alias 0":      properties(Property{ID: TopicAlias}),
		"format 2":     properties(Property{ID: PayloadFormat, Num: 2}),
		"unknown":      {0x7f, 1},
		"cut":          {byte(MessageExpiry), 0},
		"not a string": properties(Property{ID: ContentType, Data: []byte{0xff}}),
	} {
		p, _, err := Next(AppendPublish(nil, &Message{Topic: []byte("a"), Props: props}, V5), 1000)
		if err != nil {
			t.Fatal(err)
		}
		if err := new(Message).Parse(p, V5); err == nil {
			t.Errorf("a property %s was accepted", name)
		}
	}
}

// FuzzPackets holds that no input panics, that a packet is found where it ends however the bytes are cut, and that what is accepted has
// only text that may reach other connections.
func FuzzPackets(f *testing.F) {
	for _, s := range []string{
		"\x10\x0e\x00\x04MQTT\x04\x02\x00<\x00\x02c1", "\x10\x1c\x00\x04MQTT\x04\x0e\x00<\x00\x02w1\x00\x06will/t\x00\x04gone",
		"\x10\x10\x00\x04MQTT\x05\x02\x00<\x03\x21\x00\x05\x00\x00", "\x30\x0d\x00\x07foo/barzero", "\x82\x10\x00\x02\x00\x04q1/+\x01\x00\x04q2/#\x02",
		"\xa2\x0b\x00\x01\x00\x07foo/bar", "\x62\x02\x00\x04", "\xe0\x00", "\x32\x0c\x00\x01a\x00\x01\x05\x26\x00\x00\x00\x00x",
	} {
		f.Add([]byte(s), byte(V311))
		f.Add([]byte(s), byte(V5))
	}
	f.Fuzz(func(t *testing.T, buf []byte, version byte) {
		p, size, err := Next(buf, 1000)
		for cut := range buf {
			part, n, cutErr := Next(buf[:cut], 1000)
			if part.Type != 0 && (size == 0 || cut < size) || n != 0 && n != size || cutErr != nil && fmt.Sprint(cutErr) != fmt.Sprint(err) {
				t.Fatalf("the first %d bytes of %q: size %d, %v; all: %d, %v", cut, buf, n, cutErr, size, err)
			}
		}
		if err != nil || size == 0 || size > len(buf) {
			return
		}
		got, err := read(p, version)
		if err != nil {
			return
		}
		if m, ok := got.(Message); ok && !validText(m.Topic) {
			t.Fatalf("the topic %q was accepted", m.Topic)
		}
		if m, ok := got.(Message); ok {
			AppendProperties(nil, AppendHeader(nil, m.QoS, m.Props), 0)
		}
	})
}

func BenchmarkPublish(b *testing.B) {
	packet := AppendPublish(nil, &Message{Topic: []byte("sensors/kitchen/temperature"), Payload: make([]byte, 128)}, V311)
	var m Message
	b.ReportAllocs()
	for b.Loop() {
		p, _, err := Next(packet, 1000)
		if err == nil {
			err = m.Parse(p, V311)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
