package serverfuzz

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/proto/mqttwire"
)

// willFiller begins the payload of a large will.
const willFiller = "wwww"

var toTopic = strings.NewReplacer(".", "/", "*", "+", ">", "#")

// asTopic spells a subject as MQTT does. An odd one may stay as it is: dots, spaces and stars are escaped in subjects.
func (d dice) asTopic(subject string) string {
	if d.odd() {
		return toTopic.Replace(subject) + pick(d, d.long(), d.spoil("t"))
	}
	return toTopic.Replace(subject)
}

func (d dice) topic() string { return d.asTopic(d.subject()) }

func (d dice) topicFilter() string {
	if d.oneIn(5) {
		return "$share/" + d.mostly("q") + "/" + d.asTopic(d.filter())
	}
	return d.asTopic(d.filter())
}

func packet(kind mqttwire.Type, flags byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return append(binary.AppendUvarint([]byte{byte(kind)<<4 | flags}, uint64(len(body))), body...)
}

func twoBytes(n int64) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

func mqttText(text string) []byte {
	text = text[:min(len(text), 0xffff)]
	return append(twoBytes(int64(len(text))), text...)
}

var publishProperties = []mqttwire.PropertyID{
	mqttwire.PayloadFormat, mqttwire.MessageExpiry, mqttwire.ContentType, mqttwire.ResponseTopic, mqttwire.CorrelationData, mqttwire.UserProperty,
}

// properties returns some of the given properties, after those that are already encoded, or nothing before MQTT 5.
func (p *peer) properties(d dice, encoded []byte, ids ...mqttwire.PropertyID) []byte {
	if p.mqttVersion != mqttwire.V5 {
		return nil
	}
	if d.odd() && d.oneIn(4) {
		ids = append(slices.Clip(ids), pick(d, ids...), mqttwire.AuthMethod, mqttwire.ServerReference)
	}
	for _, id := range ids {
		one := mqttwire.Property{ID: id, Num: uint32(d.number()), Data: mqttText(d.mostly("text"))[2:]}
		switch id {
		case mqttwire.PayloadFormat, mqttwire.RequestResponseInfo, mqttwire.RequestProblemInfo:
			one.Num %= 2
		case mqttwire.SubscriptionID:
			one.Num %= 1 << 28
		case mqttwire.ResponseTopic:
			one.Data = mqttText(d.topic())[2:]
		case mqttwire.UserProperty:
			f := pick(d, pick(d, fields...)...)
			one.Data, one.Value = mqttText(d.mostly("key", f.name))[2:], mqttText(d.mostly(f.value(d)))[2:]
		}
		if d.oneIn(3) {
			encoded = mqttwire.AppendProperty(encoded, &one)
		}
	}
	return append(binary.AppendUvarint(nil, uint64(len(encoded))), encoded...)
}

func (p *peer) sendPacket(d dice, kind mqttwire.Type, flags byte, parts ...[]byte) {
	data := packet(kind, flags, parts...)
	if d.odd() && d.oneIn(4) && kind != mqttwire.Connect { // the checks have to know the version
		data = pick(d, d.damage(data), packet(kind, flags, d.damage(slices.Concat(parts...))))
	}
	p.w.note("  %s sends %s %s", p.name, kind, readable(data))
	p.write(data)
}

// device returns an MQTT client, which connects if necessary.
func (w *world) device(d dice) *peer {
	name, d := fmt.Sprint("device", d.IntN(3)), d.fork()
	if p := w.peers[name]; p != nil && p.alive() {
		return p
	}
	p := &peer{name: name, mqttVersion: pick[byte](d, mqttwire.V311, mqttwire.V5, mqttwire.V5), diligent: !d.oneIn(3)}
	var limit, will []byte
	if p.mqttVersion == mqttwire.V5 && d.oneIn(5) {
		p.packetMax = pick(d, 1, 20, 100, 5000)
		limit = mqttwire.AppendProperty(nil, &mqttwire.Property{ID: mqttwire.MaxPacketSize, Num: uint32(p.packetMax)})
	}
	m, user := w.entrance(d)
	w.peers[name] = p
	w.dial(p, m, mqttPort, (*peer).readPacket)
	flags := 0xc0 | pick[byte](d, 0, 2) // a user, a password, and perhaps a clean start
	if d.oneIn(3) {
		flags |= 4 | byte(d.IntN(3))<<3 | pick[byte](d, 0, 0x20)
		payload := pick(d, string(d.body()), string(d.body()), willFiller+strings.Repeat("w", d.length()))
		will = slices.Concat(p.properties(d, nil, append(slices.Clip(publishProperties), mqttwire.WillDelay)...), mqttText(d.topic()), mqttText(payload))
	}
	properties := p.properties(d, limit, mqttwire.SessionExpiry, mqttwire.ReceiveMax, mqttwire.TopicAliasMax, mqttwire.RequestResponseInfo,
		mqttwire.RequestProblemInfo, mqttwire.UserProperty)
	p.sendPacket(d, mqttwire.Connect, 0, mqttText("MQTT"), []byte{p.mqttVersion, flags}, twoBytes(pick(d, 0, 0, d.number())), properties,
		mqttText(d.mostly(name, name, name, "device0", "")), will, mqttText(user), mqttText(user))
	w.sleep(20 * time.Millisecond)
	if d.oneIn(2) {
		p.subscribeTopics(d)
	}
	return p
}

func (p *peer) subscribeTopics(d dice) {
	var filters []byte
	for range pick(d, 1, 1, 2, 4) {
		options := byte(d.IntN(3))
		if p.mqttVersion == mqttwire.V5 {
			options |= pick[byte](d, 0, 0, 0, 4, 8, 0x10, 0x20)
		}
		filters = append(append(filters, mqttText(d.topicFilter())...), options)
	}
	p.sendPacket(d, mqttwire.Subscribe, 2, twoBytes(d.number()), p.properties(d, nil, mqttwire.SubscriptionID), filters)
}

func (w *world) mqttSubscribe(d dice) {
	if p := w.device(d); d.oneIn(4) {
		p.sendPacket(d, mqttwire.Unsubscribe, 2, twoBytes(d.number()), p.properties(d, nil, mqttwire.UserProperty), mqttText(d.topicFilter()))
	} else {
		p.subscribeTopics(d)
	}
}

func (w *world) mqttPublish(d dice) {
	p := w.device(d)
	for range pick(d, 1, 1, 3) {
		qos, topic := byte(d.IntN(3)), d.topic()
		var id, alias []byte
		if qos > 0 {
			id = twoBytes(d.number())
		}
		if d.oneIn(8) {
			alias, topic = mqttwire.AppendProperty(nil, &mqttwire.Property{ID: mqttwire.TopicAlias, Num: 1}), pick(d, topic, topic, "")
		}
		flags := qos<<1 | pick[byte](d, 0, 0, 1) | pick[byte](d, 0, 0, 0, 8)*min(qos, 1) // retain, and duplicate
		p.sendPacket(d, mqttwire.Publish, flags, mqttText(topic), id, p.properties(d, alias, publishProperties...), d.body())
	}
}

// mqttControl acknowledges something, or leaves.
func (w *world) mqttControl(d dice) {
	p := w.device(d)
	var reason []byte
	if p.mqttVersion == mqttwire.V5 && d.oneIn(2) {
		reason = []byte{pick[byte](d, 0, 4, 0x80)}
	}
	switch d.IntN(8) {
	case 0:
		p.sendPacket(d, pick(d, mqttwire.Pingreq, mqttwire.Type(d.IntN(16))), 0)
	case 1:
		if reason != nil {
			reason = append(reason, p.properties(d, nil, mqttwire.SessionExpiry, mqttwire.ReasonString)...)
		}
		p.sendPacket(d, mqttwire.Disconnect, 0, reason)
	case 2, 3:
		w.note("  %s hangs up", p.name)
		p.close()
	case 4:
		p.sendPacket(d, mqttwire.Pubrel, 2, twoBytes(d.number()), reason)
	default:
		p.sendPacket(d, pick(d, mqttwire.Puback, mqttwire.Pubrec, mqttwire.Pubcomp), 0, twoBytes(d.number()), reason)
	}
}
