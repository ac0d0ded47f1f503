package mqttwire

import (
	"bytes"
	"encoding/base64"
	"net/url"
	"strconv"
	"strings"
)

// Fields of the header that a message from an MQTT client has on the NATS side. User properties are fields of their
// own names.
const (
	headerLine        = "NATS/1.0\r\n"
	crlf              = "\r\n"
	FieldPublished    = "Nmqtt-Pub" // its QoS; nats-server has it, too
	fieldPrefix       = "Nmqtt-"
	fieldFormat       = "Nmqtt-Payload-Format"
	FieldExpiry       = "Nmqtt-Message-Expiry"
	FieldResponse     = "Nmqtt-Response-Topic" // with QoS 1 and 2: in a stream there is no reply subject
	FieldOrigin       = "Nmqtt-Origin"         // in the log: the session of a publisher that has a subscription with "no local"
	fieldRetain       = "Nmqtt-Retain"         // it was published with the retain flag
	fieldContentType  = "Nmqtt-Content-Type"
	fieldCorrelation  = "Nmqtt-Correlation-Data"
	fieldUserProperty = "Nmqtt-User-Property" // one whose name cannot be that of a field: name=value, escaped as in a URL
)

// plainHeaders are the headers of messages without properties, by QoS.
var plainHeaders = [3][]byte{
	[]byte(headerLine + FieldPublished + ":0" + crlf + crlf),
	[]byte(headerLine + FieldPublished + ":1" + crlf + crlf),
	[]byte(headerLine + FieldPublished + ":2" + crlf + crlf),
}

// PlainHeader is the NATS header of a message without properties. It is not to be changed.
func PlainHeader(qos byte) []byte { return plainHeaders[qos] }

// retainHeaders are the plainHeaders of messages with the retain flag.
var retainHeaders = [3][]byte{
	AppendMessageHeader(nil, &Message{QoS: 0, Retain: true}),
	AppendMessageHeader(nil, &Message{QoS: 1, Retain: true}),
	AppendMessageHeader(nil, &Message{QoS: 2, Retain: true}),
}

// Header returns the NATS header of m. The caller must not modify it.
func (m *Message) Header() []byte {
	switch {
	case len(m.Props) > 0:
		return AppendMessageHeader(nil, m)
	case m.Retain:
		return retainHeaders[m.QoS]
	}
	return plainHeaders[m.QoS]
}

// AppendMessageHeader is AppendHeader with the retain flag of m.
func AppendMessageHeader(dst []byte, m *Message) []byte {
	dst = AppendHeader(dst, m.QoS, m.Props)
	if !m.Retain {
		return dst
	}
	dst = append(dst[:len(dst)-len(crlf)], fieldRetain+":1"...)
	if to, ok := m.Props.Get(ResponseTopic); ok && m.QoS == 0 { // it is stored without its reply subject
		dst = append(append(dst, crlf+FieldResponse+":"...), to.Data...)
	}
	return append(dst, crlf+crlf...)
}

// PublishedRetain reports whether a message was published with the retain flag.
func PublishedRetain(header []byte) bool {
	return bytes.Contains(header, []byte(crlf+fieldRetain+":1"))
}

// AppendHeader writes the NATS header of a message.
func AppendHeader(dst []byte, qos byte, props Properties) []byte {
	if len(props) == 0 {
		return append(dst, plainHeaders[qos]...)
	}
	dst = append(append(dst, headerLine+FieldPublished+":"...), '0'+qos)
	for p := (Property{}); props.Next(&p); {
		switch p.ID {
		case PayloadFormat:
			dst = strconv.AppendUint(append(dst, crlf+fieldFormat+":"...), uint64(p.Num), 10)
		case MessageExpiry:
			dst = strconv.AppendUint(append(dst, crlf+FieldExpiry+":"...), uint64(p.Num), 10)
		case ResponseTopic:
			if qos > 0 {
				dst = append(append(dst, crlf+FieldResponse+":"...), p.Data...)
			}
		case ContentType:
			dst = append(append(dst, crlf+fieldContentType+":"...), p.Data...)
		case CorrelationData:
			dst = base64.StdEncoding.AppendEncode(append(dst, crlf+fieldCorrelation+":"...), p.Data)
		case UserProperty:
			dst = append(dst, crlf...)
			if !isFieldName(p.Data) || !isFieldValue(p.Value) {
				dst = append(dst, fieldUserProperty+":"+url.QueryEscape(string(p.Data))+"="+url.QueryEscape(string(p.Value))...)
				continue
			}
			dst = append(append(append(dst, p.Data...), ':'), p.Value...)
		}
	}
	return append(dst, crlf+crlf...)
}

// isFieldName reports whether a user property can be a field of that name. Those of servers tell streams what to do.
func isFieldName(name []byte) bool {
	for _, c := range name {
		if c <= ' ' || c == ':' || c >= 0x7f {
			return false
		}
	}
	for _, own := range [...]string{fieldPrefix, "Nats-", "Dunlin-"} {
		if len(name) >= len(own) && strings.EqualFold(string(name[:len(own)]), own) {
			return false
		}
	}
	return len(name) > 0
}

// isFieldValue: blanks at the ends would be lost.
func isFieldValue(v []byte) bool { return len(bytes.TrimSpace(v)) == len(v) }

// PublishedQoS is the QoS that a message was published with by an MQTT client, and whether one has published it.
func PublishedQoS(header []byte) (qos byte, ok bool) {
	const start = headerLine + FieldPublished + ":"
	if len(header) > len(start) && string(header[:len(start)]) == start {
		if qos = header[len(start)] - '0'; qos <= 2 { // as this server and nats-server write it
			return qos, true
		}
	}
	return 0, false
}

// AppendProperties writes the properties that a NATS header stands for, without the fields for servers, which begin with Nats-. The message was stored for so many
// seconds; fresh is false if it has expired meanwhile. dst has properties only. Of those that may stand once in a packet, the first counts.
func AppendProperties(dst, header []byte, stored uint32) (props []byte, fresh bool) {
	var seen set
	fresh = true
	for list, p := Properties(dst), (Property{}); list.Next(&p); {
		seen |= 1 << p.ID
	}
	_, rest, _ := bytes.Cut(header, []byte(crlf))
	for len(rest) > 0 {
		var line []byte
		line, rest, _ = bytes.Cut(rest, []byte(crlf))
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok || bytes.HasPrefix(name, []byte("Nats-")) {
			continue
		}
		p := Property{ID: UserProperty, Data: name, Value: bytes.TrimSpace(value)}
		if bytes.HasPrefix(name, []byte(fieldPrefix)) && !p.fromField(string(name)) {
			continue
		}
		if p.ID != UserProperty && seen&(1<<p.ID) != 0 {
			continue
		}
		seen |= 1 << p.ID
		if p.ID == MessageExpiry {
			fresh = stored == 0 || p.Num > stored
			p.Num -= min(stored, p.Num)
		}
		if len(p.Data) <= 0xffff && len(p.Value) <= 0xffff && validText(p.Value) && (p.ID == CorrelationData || validText(p.Data)) {
			dst = AppendProperty(dst, &p)
		}
	}
	return dst, fresh
}

// fromField turns p from a user property into the one that the field stands for; false if for none.
func (p *Property) fromField(name string) bool {
	value := p.Value
	number := func(id PropertyID, bits int) bool {
		n, err := strconv.ParseUint(string(value), 10, bits)
		*p = Property{ID: id, Num: uint32(n)}
		return err == nil && p.valid()
	}
	switch name {
	case fieldFormat:
		return number(PayloadFormat, 8)
	case FieldExpiry:
		return number(MessageExpiry, 32)
	case fieldContentType:
		*p = Property{ID: ContentType, Data: value}
		return true
	case FieldResponse:
		*p = Property{ID: ResponseTopic, Data: value}
		return len(value) > 0 && !bytes.ContainsAny(value, "+#")
	case fieldCorrelation:
		data, err := base64.StdEncoding.AppendDecode(nil, value)
		*p = Property{ID: CorrelationData, Data: data}
		return err == nil
	case fieldUserProperty:
		name, value, _ := bytes.Cut(value, []byte("="))
		a, err1 := url.QueryUnescape(string(name))
		b, err2 := url.QueryUnescape(string(value))
		p.Data, p.Value = []byte(a), []byte(b)
		return err1 == nil && err2 == nil
	}
	return false
}
