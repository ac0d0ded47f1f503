package leafnode

import (
	"bytes"
	"fmt"
	"hash/fnv"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// If both sides have streams, each has its own MQTT sessions, retained messages and log of messages, under the same
// subjects and stream names. Only copies cross, for the other side to store: of each message with QoS 1 or 2, and of
// each retained message. That is also how nats-server gets these messages to its subscribers.
const (
	mqttPrefix  = "$MQTT."
	mqttMessage = "$MQTT.msgs."  // followed by the subject of the topic
	mqttRetain  = "$MQTT.rmsgs." // followed by the subject of the topic
	mqttReply   = "$MQTT.reply." // responses to requests of MQTT clients
	mqttInbox   = "$MQTT.to."    // responses to a server, which may have called the API of another domain
	mqttAck     = "$JS.ACK.$MQTT_"
)

// isMQTTState reports whether subj belongs to the MQTT storage of one side.
func isMQTTState(subj []byte) bool {
	if !bytes.HasPrefix(subj, []byte(mqttPrefix)) {
		return bytes.HasPrefix(subj, []byte(mqttAck))
	}
	_, copied := cutTopic(subj)
	return !copied && !bytes.HasPrefix(subj, []byte(mqttReply)) && !bytes.HasPrefix(subj, []byte(mqttInbox))
}

// cutTopic returns the subject of the topic, if subj is where a message or a retained message is stored.
func cutTopic(subj []byte) (topic []byte, ok bool) {
	if topic, ok = bytes.CutPrefix(subj, []byte(mqttMessage)); ok {
		return topic, true
	}
	return bytes.CutPrefix(subj, []byte(mqttRetain))
}

// copiedTopic returns the subject of the topic, if a message to subj is a copy for the other side's MQTT storage.
func (r *rights) copiedTopic(subj []byte) (topic []byte, ok bool) {
	if !r.streams {
		return nil, false
	}
	return cutTopic(subj)
}

// logCopy returns the copy of m, which comes from site, that the other side stores. Both ends of a connection make
// it, because the other end may be an older version or nats-server.
//
// The copy has no reply subject: only the publisher's own log may acknowledge a message. The message IDs of QoS 2 are
// only unique at one site, so the other log would drop some as duplicates. The copy's ID depends on the site too, and on
// the content in case two sites have the same name. A repeated message gets the same ID again.
func logCopy(m *wire.Msg, site string) wire.Msg {
	out := *m
	header, payload := m.Body[:m.Header], m.Body[m.Header:]
	id := wire.Field(header, jsapi.HdrMsgID)
	if len(id) == 0 {
		out.Reply, out.Tail = nil, bytes.TrimLeft(m.Tail[len(m.Reply):], " \t")
		return out
	}
	sum := fnv.New64a()
	sum.Write(fmt.Appendf(nil, "%s %s ", site, m.Subject))
	sum.Write(payload)
	header = wire.SetField(nil, header, jsapi.HdrMsgID, fmt.Appendf(nil, "%s-%016x", id, sum.Sum64()))
	out.Compose(nil, m.Subject, nil, header, payload)
	out.Copied = true
	return out
}

// site is a name of the other side that survives its restarts, if it has one.
func (p *peer) site() string {
	if p.cluster != p.id {
		return p.cluster
	}
	return p.name
}
