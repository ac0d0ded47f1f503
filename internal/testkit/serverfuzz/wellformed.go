package serverfuzz

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"dunlin/internal/proto/mqttwire"
)

// This file reads what servers send. It is stricter than the servers' own parsers, and does not use them to find the fields.

// readOperation reads one operation as a client or a leaf node. It returns false at the end of the connection.
func (p *peer) readOperation(in *bufio.Reader) bool {
	text, err := in.ReadString('\n')
	if err != nil {
		return false
	}
	line, ok := strings.CutSuffix(text, "\r\n")
	verb, args, _ := strings.Cut(line, " ")
	words := strings.FieldsFunc(args, func(r rune) bool { return r == ' ' || r == '\t' })
	switch {
	case !ok:
	case verb == "HMSG", verb == "MSG" && !p.leaf, verb == "LMSG" && p.leaf:
		return p.readMessage(in, line, words)
	case line == "PING":
		p.write([]byte("PONG\r\n"))
	case line == "PONG", line == "+OK":
	case verb == "INFO":
		ok = json.Valid([]byte(args))
	case verb == "-ERR":
		p.w.note("  %s gets %s", p.name, readable(line))
		ok = len(args) >= 2 && args[0] == '\'' && args[len(args)-1] == '\''
	case verb == "LS+" && p.leaf:
		ok = len(words) == 1 || len(words) == 3 && size(words[2]) > 0
	case verb == "LS-" && p.leaf:
		ok = len(words) == 1 || len(words) == 2
	default:
		ok = false
	}
	if !ok {
		p.w.fail("a server has sent a malformed line: %s got %s", p.name, readable(text))
	}
	return true
}

// size returns -1 for a word that is not a size.
func size(word string) int {
	n, err := strconv.ParseUint(word, 10, 31)
	if err != nil {
		return -1
	}
	return int(n)
}

func (p *peer) readMessage(in *bufio.Reader, line string, words []string) bool {
	next := func() (word string) { // from the end
		if n := len(words) - 1; n >= 0 {
			word, words = words[n], words[:n]
		}
		return word
	}
	total, header, sid, reply := size(next()), 0, "", ""
	if line[0] == 'H' {
		header = size(next())
	}
	switch {
	case p.leaf && len(words) >= 4 && words[1] == "+":
		reply, words = words[2], words[:1]
	case p.leaf && len(words) >= 3 && words[1] == "|":
		words = words[:1]
	case p.leaf && len(words) == 2, !p.leaf && len(words) == 3:
		reply = next()
	}
	if !p.leaf {
		sid = next()
	}
	knownSID := !p.plain || sid == "all" || sid == "inbox" || sid == "private"
	if len(words) != 1 || header < 0 || total < header || !knownSID {
		p.w.fail("a server has sent a malformed line: %s got %s", p.name, readable(line))
	}
	data := make([]byte, total+2)
	if _, err := io.ReadFull(in, data); err != nil {
		return false
	}
	if string(data[total:]) != "\r\n" {
		p.w.fail("a message is not as long as its line says: %s got %s and %s", p.name, readable(line), readable(data))
	}
	p.receive(words[0], sid, reply, total, data[header:total])
	return true
}

// readPacket reads one packet as an MQTT device. It returns false at the end of the connection.
func (p *peer) readPacket(in *bufio.Reader) bool {
	first, err := in.ReadByte()
	if err != nil {
		return false
	}
	length, err := binary.ReadUvarint(in)
	if err != nil {
		return false
	}
	body := make([]byte, min(length, 1<<28))
	if _, err := io.ReadFull(in, body); err != nil {
		return false
	}
	switch kind := mqttwire.Type(first >> 4); {
	case kind == mqttwire.Publish && p.packetMax > 0 && len(body) >= p.packetMax:
		err = fmt.Errorf("it is larger than the %d bytes that the device accepts", p.packetMax)
	case kind == mqttwire.Publish:
		err = p.checkPublish(first>>1&3, body)
	case kind == mqttwire.Pingresp && length == 0:
	case kind == mqttwire.Disconnect && p.mqttVersion == mqttwire.V5, kind == mqttwire.Connack && length >= 2:
		p.w.note("  %s gets %s %s", p.name, kind, readable(body))
	case length < 2:
		err = errors.New("it has no packet id")
	case kind == mqttwire.Pubrel && p.diligent:
		p.write(packet(mqttwire.Pubcomp, 0, body[:2]))
	case kind == mqttwire.Pubrec && p.diligent:
		p.write(packet(mqttwire.Pubrel, 2, body[:2]))
	case kind < mqttwire.Puback || kind > mqttwire.Unsuback || kind == mqttwire.Subscribe || kind == mqttwire.Unsubscribe:
		err = errors.New("servers do not send this type")
	}
	if err != nil {
		p.w.fail("a server has sent a malformed MQTT packet, because %v: %s got %#x %s", err, p.name, first, readable(body))
	}
	return true
}

func validText(text []byte) bool { return utf8.Valid(text) && !slices.Contains(text, 0) }

func validTopic(topic []byte) bool {
	return len(topic) > 0 && validText(topic) && !bytes.ContainsAny(topic, "+#")
}

func (p *peer) checkPublish(qos byte, body []byte) error {
	if len(body) < 2 || qos > 2 {
		return errors.New("it has no topic or an unknown QoS")
	}
	topicEnd := 2 + int(binary.BigEndian.Uint16(body))
	idEnd := topicEnd + 2*int(min(qos, 1))
	if idEnd > len(body) {
		return errors.New("it ends too early")
	}
	topic, id, rest := body[2:topicEnd], body[topicEnd:idEnd], body[idEnd:]
	if string(id) == "\x00\x00" {
		return errors.New("its id is 0")
	}
	var seen []mqttwire.PropertyID
	if p.mqttVersion == mqttwire.V5 {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			return errors.New("its properties end too early")
		}
		for all := mqttwire.Properties(rest[n:][:length]); len(all) > 0; {
			var one mqttwire.Property
			switch {
			case !all.Next(&one):
				return errors.New("a property is malformed")
			case slices.Contains(seen, one.ID) && one.ID != mqttwire.UserProperty && one.ID != mqttwire.SubscriptionID:
				return errors.New("a property occurs twice")
			case one.ID == mqttwire.ResponseTopic && !validTopic(one.Data):
				return errors.New("its response topic is not valid")
			case one.ID != mqttwire.CorrelationData && !validText(one.Data), !validText(one.Value):
				return errors.New("a property is not valid text")
			}
			seen = append(seen, one.ID)
		}
	}
	aliased := len(topic) == 0 && slices.Contains(seen, mqttwire.TopicAlias)
	if !aliased && !validTopic(topic) {
		return errors.New("its topic is not valid")
	}
	if qos > 0 && p.diligent {
		p.write(packet(mqttwire.Puback+mqttwire.Type(qos-1), 0, id))
	}
	return nil
}
