package mqttdiffer

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
)

// The clients write their own packets, because no library lets them choose packet ids or break the rules.

// Protocol versions, as in CONNECT.
const v31, v311, v5 = 3, 4, 5

// Packet types.
const (
	typeConnect = iota + 1
	typeConnack
	typePublish
	typePuback
	typePubrec
	typePubrel
	typePubcomp
	typeSubscribe
	typeSuback
	typeUnsubscribe
	typeUnsuback
	typePingreq
	typePingresp
	typeDisconnect
)

var typeNames = [16]string{"type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH"}

// packet is a packet without its length.
type packet struct {
	kind, flags byte
	body        []byte
}

func (p packet) encode() []byte {
	return append(binary.AppendUvarint([]byte{p.kind<<4 | p.flags}, uint64(len(p.body))), p.body...)
}

// packetMax is larger than any packet of a case.
const packetMax = 1 << 16

func readPacket(r *bufio.Reader) (packet, error) {
	first, err := r.ReadByte()
	if err != nil {
		return packet{}, err
	}
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return packet{}, err
	}
	if size > packetMax {
		return packet{}, fmt.Errorf("a packet has %d bytes", size)
	}
	p := packet{kind: first >> 4, flags: first & 15, body: make([]byte, size)}
	_, err = io.ReadFull(r, p.body)
	return p, err
}

func appendShort(dst []byte, n int) []byte { return binary.BigEndian.AppendUint16(dst, uint16(n)) }

func appendText(dst []byte, text string) []byte { return append(appendShort(dst, len(text)), text...) }

// bit returns mask if set is true.
func bit(set bool, mask byte) byte {
	if set {
		return mask
	}
	return 0
}

// ackPacket returns a PUBACK, PUBREC, PUBREL or PUBCOMP.
func ackPacket(kind byte, id int) packet {
	return packet{kind, bit(kind == typePubrel, 2), appendShort(nil, id)}
}

// Property identifiers.
const (
	payloadFormat  = 1
	messageExpiry  = 2
	contentType    = 3
	responseTopic  = 8
	correlation    = 9
	subscriptionID = 11
	sessionExpiry  = 17
	willDelay      = 24
	receiveMax     = 33
	aliasMax       = 34
	topicAlias     = 35
	userProperty   = 38
	packetSizeMax  = 39
)

// Encodings of properties. The first three are their sizes.
const oneByte, twoBytes, fourBytes, varint, oneText, twoTexts = 1, 2, 4, 5, 6, 7

var propertyKinds = map[byte]struct {
	name     string
	encoding int
}{
	payloadFormat: {"format", oneByte}, messageExpiry: {"expiry", fourBytes}, contentType: {"content-type", oneText},
	responseTopic: {"response-topic", oneText}, correlation: {"correlation", oneText}, subscriptionID: {"sub-id", varint},
	sessionExpiry: {"session-expiry", fourBytes}, willDelay: {"will-delay", fourBytes}, receiveMax: {"window", twoBytes},
	aliasMax: {"aliases", twoBytes}, topicAlias: {"alias", twoBytes}, userProperty: {"user", twoTexts},
	packetSizeMax: {"packet-size", fourBytes},
}

type property struct {
	id          byte
	number      int
	text, value string
}

func (p property) String() string {
	switch kind := propertyKinds[p.id]; kind.encoding {
	case oneText:
		return fmt.Sprintf("%s=%q", kind.name, p.text)
	case twoTexts:
		return fmt.Sprintf("%s=%q:%q", kind.name, p.text, p.value)
	default:
		return fmt.Sprintf("%s=%d", kind.name, p.number)
	}
}

// appendProperties appends the list with its length, or nothing in MQTT 3.1.1.
func appendProperties(dst []byte, version byte, list ...property) []byte {
	if version != v5 {
		return dst
	}
	var b []byte
	for _, p := range list {
		b = append(b, p.id)
		switch encoding := propertyKinds[p.id].encoding; encoding {
		case varint:
			b = binary.AppendUvarint(b, uint64(p.number))
		case oneText:
			b = appendText(b, p.text)
		case twoTexts:
			b = appendText(appendText(b, p.text), p.value)
		default:
			b = append(b, binary.BigEndian.AppendUint32(nil, uint32(p.number))[4-encoding:]...)
		}
	}
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// fields reads the body of a packet. After a mistake, it returns zero values.
type fields struct {
	rest      []byte
	malformed bool
}

func (f *fields) take(n int) []byte {
	if n < 0 || n > len(f.rest) {
		f.rest, f.malformed = nil, true
		return nil
	}
	taken := f.rest[:n]
	f.rest = f.rest[n:]
	return taken
}

func (f *fields) number(size int) (n int) {
	for _, b := range f.take(size) {
		n = n<<8 | int(b)
	}
	return n
}

func (f *fields) varint() int {
	n, size := binary.Uvarint(f.rest)
	if size <= 0 {
		size = -1
	}
	f.take(size)
	return int(n)
}

func (f *fields) text() string { return string(f.take(f.number(2))) }

func (f *fields) properties(version byte) (list []property) {
	if version != v5 {
		return nil
	}
	in := fields{rest: f.take(f.varint())}
	for len(in.rest) > 0 {
		p := property{id: byte(in.number(1))}
		switch encoding := propertyKinds[p.id].encoding; encoding {
		case 0:
			in.take(-1)
		case varint:
			p.number = in.varint()
		case oneText:
			p.text = in.text()
		case twoTexts:
			p.text, p.value = in.text(), in.text()
		default:
			p.number = in.number(encoding)
		}
		list = append(list, p)
	}
	f.malformed = f.malformed || in.malformed
	return list
}
