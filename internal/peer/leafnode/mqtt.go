package leafnode

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// If both sides have streams, each has its own MQTT sessions, retained messages and log of messages, under the same
// subjects and stream names. Only copies cross, for the other side to store: of each message with QoS 1 or 2, and of
// each retained message. That is also how nats-server gets these messages to its subscribers.
const (
	mqttPrefix  = "$MQTT."
	mqttMessage = "$MQTT.msgs."    // followed by the subject of the topic
	mqttRetain  = "$MQTT.rmsgs."   // followed by the subject of the topic
	mqttLogged  = "$MQTT.sub."     // followed by the subject of a topic, or by an ID for the consumers of nats-server
	mqttHeld    = "$MQTT.qos2.in." // QoS 2 messages until they are released; the header has the topic
	mqttReply   = "$MQTT.reply."   // responses to requests of MQTT clients
	mqttInbox   = "$MQTT.to."      // responses to a server, which may have called the API of another domain
	mqttTake    = "$MQTT.take."    // requests to give up the session of a connected client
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

// isCopy reports whether a message to subj is a copy for the other side's MQTT storage.
func (r *rights) isCopy(subj []byte) bool {
	if !r.streams {
		return false
	}
	_, ok := cutTopic(subj)
	return ok
}

// otherStorage returns the leaf node that m comes from, if both it and the other side have streams, and m may concern
// them. A hub without streams passes everything else on, for the servers that have no streams either.
func (o *outlet) otherStorage(m *wire.Msg, b *sublist.Batch) *peer {
	if isOrdinary(m.Subject) {
		return nil
	}
	if from, ok := b.Origin.(*outlet); ok && o.conn.storesAlone() && from.conn.storesAlone() {
		return from.conn.peer.Load()
	}
	return nil
}

// storesAlone reports whether the other side is a leaf node with streams, while this side has none.
func (c *Conn) storesAlone() bool {
	r := c.rights.Load()
	return c.Kind == forward.Leaf && r.apart && !r.streams
}

// topicIn returns the subject of the topic with which MQTT clients get a message to subj, if subj wraps one.
func topicIn(subj []byte) (topic []byte, ok bool) {
	topic, ok = bytes.CutPrefix(subj, []byte(mqttReply))
	if !ok {
		return cutTopic(subj)
	}
	for i := 0; ok && i < 3; i++ { // a server, a connection and the correlation data
		_, topic, ok = bytes.Cut(topic, []byte("."))
	}
	return topic, ok
}

// screenMQTT is screen for the messages by which a side without streams uses the other side's MQTT storage. delivery
// means that m comes from a consumer, and that its second subject has been checked.
func (f *filter) screenMQTT(m *wire.Msg, subj []byte, delivery bool) *wire.Msg {
	header := m.Body[:m.Header]
	topic, logged := bytes.CutPrefix(subj, []byte(mqttLogged))
	switch {
	case logged && delivery && !f.denied.CanSubscribe(topic, nil), logged && !delivery && !f.all.CanSubscribe(topic, nil):
		return nil
	case bytes.HasPrefix(subj, []byte(mqttHeld)) && !f.allowsHeld(header):
		return nil
	case bytes.HasPrefix(subj, []byte(mqttInbox)):
		stored := wire.Field(header, jsapi.HdrSubject)
		if topic, ok := cutTopic(stored); ok && !f.all.CanSubscribe(topic, nil) {
			return blank(m, stored[:len(stored)-len(topic)])
		}
	}
	return m
}

// allowsHeld reports whether the topic in the header of an unreleased QoS 2 message is allowed.
func (f *filter) allowsHeld(header []byte) bool {
	if subj := wire.Field(header, "Nmqtt-Subject"); subj != nil && !f.all.CanSubscribe(subj, nil) { // nats-server
		return false
	}
	props, _ := mqttwire.AppendProperties(nil, header, 0)
	list := mqttwire.Properties(props)
	for p := (mqttwire.Property{}); list.Next(&p); {
		if p.ID != mqttwire.UserProperty || string(p.Data) != "Nmqtt-Topic" {
			continue
		}
		if subj, err := mqttwire.AppendSubject(nil, p.Value); err == nil && !f.all.CanSubscribe(subj, nil) {
			return false
		}
	}
	return true
}

// blank returns the substitute for a message that was read from the MQTT stream with the subjects prefix. It has only the
// sequence, and a reserved topic that nobody gets. Without it, the reader would ask for the same message for ever.
func blank(m *wire.Msg, prefix []byte) *wire.Msg {
	seq := wire.Field(m.Body[:m.Header], jsapi.HdrSeq)
	header := wire.SetField(nil, wire.SetField(nil, nil, jsapi.HdrSeq, seq), jsapi.HdrSubject, fmt.Appendf(nil, "%s%sdenied", prefix, mqttPrefix))
	out := new(wire.Msg)
	out.Compose(nil, m.Subject, nil, header, nil)
	out.Copied = true
	return out
}

// withheld is called for a message that may not go out. If this side has no streams, an MQTT client then waits in vain
// for an acknowledgement, so the first such message is logged. The caller holds the queue's lock.
func (o *outlet) withheld(m *wire.Msg) {
	c := o.conn
	_, stores := cutTopic(m.Subject)
	if !stores && !bytes.HasPrefix(m.Subject, []byte(mqttHeld)) || c.nodes.cfg.Load().Streams || c.unstored.Swap(true) {
		return
	}
	text := fmt.Sprintf("Cannot store an MQTT message in the streams of the other side: the connection's permissions deny %q or its topic; allow both, or enable jetstream here", m.Subject)
	c.Group.Go("log", func(context.Context) { c.Say(slog.LevelWarn, text) })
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
