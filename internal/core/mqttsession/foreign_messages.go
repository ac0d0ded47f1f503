package mqttsession

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// Header fields of what nats-server stores for its MQTT clients.
const (
	fieldRetainedFlags = "Nmqtt-RFlags"  // of a retained message: the flags of its PUBLISH, in hexadecimal
	fieldHeldSubject   = "Nmqtt-Subject" // of an unreleased QoS 2 message, after mappings
	fieldHeldOriginal  = "Nmqtt-Mapped"  // the same before a mapping, if there was one
)

// filterOf returns the filter that subscribes to a subject, or false if there is none.
func filterOf(subj string) (filter string, ok bool) {
	levels := strings.Split(subj, ".")
	for i, token := range levels {
		switch token {
		case "*":
			levels[i] = "+"
		case ">":
			levels[i] = "#"
		case "/":
			levels[i] = ""
		default:
			level, ok := mqttwire.AppendTopic(nil, []byte(token))
			if !ok {
				return "", false
			}
			levels[i] = string(level)
		}
	}
	return strings.Join(levels, "/"), true
}

// ForeignRetained returns the QoS and the payload of a retained message that nats-server has stored. Its older versions
// wrapped the message in JSON. For anything else, the result is QoS 0 and body.
func ForeignRetained(header, body []byte) (qos byte, payload []byte) {
	if flags, err := strconv.ParseUint(string(wire.Field(header, fieldRetainedFlags)), 16, 8); err == nil {
		return min(byte(flags)>>1&3, 2), body
	}
	var old struct {
		Origin, Subject, Topic string
		Msg                    []byte
		Flags                  byte
	}
	if !bytes.HasPrefix(body, []byte(`{"origin":`)) || json.Unmarshal(body, &old) != nil || old.Subject == "" || old.Topic == "" {
		return 0, body
	}
	return min(old.Flags>>1&3, 2), old.Msg
}

// ForeignHeld returns an unreleased QoS 2 message that nats-server has stored, or false if it has no valid topic.
func ForeignHeld(header, body []byte) (m *mqttwire.Message, ok bool) {
	subj := wire.Field(header, fieldHeldOriginal)
	if len(subj) == 0 {
		subj = wire.Field(header, fieldHeldSubject)
	}
	m = &mqttwire.Message{QoS: 2, Payload: body}
	if published := wire.Field(header, mqttwire.FieldPublished); len(published) > 1 { // the QoS, and the flags in hexadecimal
		flags, err := strconv.ParseUint(string(published[1:2]), 16, 8)
		m.Retain = err == nil && flags&1 != 0
	}
	m.Topic, ok = mqttwire.AppendTopic(nil, subj)
	return m, ok
}
