package mqttdiffer

import (
	"fmt"
	"slices"
	"strings"
)

const (
	longSeconds  = 100_000 // for intervals that must not end during a case
	smallPackets = 400     // bytes; only a large message exceeds them
	clientAlias  = 2       // how many topic aliases a client accepts
	requestID    = 999     // the packet id of SUBSCRIBE and UNSUBSCRIBE
)

// padding makes a message large.
var padding = strings.Repeat("_", smallPackets)

// namespace keeps one play of a case apart from all others. It replaces the @ in topics, and begins client ids.
type namespace string

func (n namespace) expand(topic string) string { return strings.ReplaceAll(topic, "@", string(n)) }

func (n namespace) collapse(topic string) string { return strings.ReplaceAll(topic, string(n), "@") }

func (m *message) body() string {
	if m.large {
		return m.payload + padding
	}
	return m.payload
}

func (n namespace) connectPacket(s step) packet {
	flags, props := bit(s.clean, 2), []property{}
	if s.kept {
		props = append(props, property{id: sessionExpiry, number: longSeconds})
	}
	if s.window > 0 {
		props = append(props, property{id: receiveMax, number: s.window})
	}
	if s.small {
		props = append(props, property{id: packetSizeMax, number: smallPackets})
	}
	if s.aliases {
		props = append(props, property{id: aliasMax, number: clientAlias})
	}
	var will []byte
	if m := s.message; m != nil {
		flags |= 4 | m.qos<<3 | bit(m.retain, 32)
		list := slices.Clone(m.properties)
		if s.willDelay {
			list = append(list, property{id: willDelay, number: longSeconds})
		}
		will = appendText(appendText(appendProperties(nil, s.version, list...), n.expand(m.topic)), m.body())
	}
	protocol := "MQTT"
	if s.version == v31 {
		protocol = "MQIsdp"
	}
	body := appendProperties(append(appendText(nil, protocol), s.version, flags, 0, 0), s.version, props...)
	return packet{typeConnect, 0, append(appendText(body, string(n)+s.client), will...)}
}

// filtersPacket returns a SUBSCRIBE or an UNSUBSCRIBE.
func (n namespace) filtersPacket(s step, version byte) packet {
	var props []property
	if s.subID > 0 {
		props = append(props, property{id: subscriptionID, number: s.subID})
	}
	p := packet{typeUnsubscribe, 2, appendProperties(appendShort(nil, requestID), version, props...)}
	for _, f := range s.filters {
		p.body = appendText(p.body, n.expand(f.text))
		if s.verb == subscribe {
			p.kind, p.body = typeSubscribe, append(p.body, f.qos|bit(f.noLocal, 4)|bit(f.asPublished, 8)|f.handling<<4)
		}
	}
	return p
}

// publishPacket returns message i of a step's burst. The topic is empty if its alias stands for it.
func publishPacket(s step, version byte, topic string, i int) packet {
	m, body := *s.message, appendText(nil, topic)
	if m.qos > 0 {
		body = appendShort(body, s.id+100*i)
	}
	if s.alias > 0 {
		m.properties = append(slices.Clone(m.properties), property{id: topicAlias, number: s.alias})
	}
	if i > 0 {
		m.payload = fmt.Sprintf("%s.%d", m.payload, i)
	}
	body = append(appendProperties(body, version, m.properties...), m.body()...)
	return packet{typePublish, bit(s.dup, 8) | m.qos<<1 | bit(m.retain, 1), body}
}

func disconnectPacket(s step, version byte) packet {
	if version != v5 {
		return packet{kind: typeDisconnect}
	}
	var props []property
	if s.ends {
		props = append(props, property{id: sessionExpiry})
	}
	return packet{typeDisconnect, 0, appendProperties([]byte{bit(s.withWill, 4)}, version, props...)}
}

// violations are mistakes after which a server has to close the connection.
var violations = []string{"wildcard-topic", "qos-3", "packet-id-0", "no-filter", "second-connect"}

func (n namespace) violationPacket(s step, version byte) packet {
	bad := step{client: s.client, version: version, clean: true, message: &message{topic: "r/@/a", payload: "bad"}}
	switch s.violation {
	case "wildcard-topic":
		bad.message.topic = "r/@/+"
	case "qos-3":
		bad.message.qos, bad.id = 3, 1
	case "packet-id-0":
		bad.message.qos = 1
	case "no-filter":
		return n.filtersPacket(bad, version)
	default:
		bad.message = nil
		return n.connectPacket(bad)
	}
	return publishPacket(bad, version, n.expand(bad.message.topic), 0)
}
