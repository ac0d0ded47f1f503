package mqtt

import (
	"bytes"
	"fmt"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

var (
	errAlias    = &mqttwire.Error{Code: mqttwire.CodeTopicAliasInvalid, Text: "the topic alias is 0, above the maximum, or has no topic yet"}
	errTooLarge = &mqttwire.Error{Code: mqttwire.CodePacketTooLarge, Text: "the payload is larger than max_payload"}
)

// publish handles PUBLISH.
func (c *conn) publish(p mqttwire.Packet) error {
	if c.repeat(&p) {
		return nil
	}
	var m mqttwire.Message
	if err := m.Parse(p, c.version); err != nil {
		return err
	}
	c.received[m.QoS]++
	if len(m.Props) > 0 {
		if err := c.resolveAlias(&m); err != nil {
			return err
		}
	}
	switch {
	case len(m.Payload) > c.payloadMax:
		return errTooLarge
	case m.QoS > 0 && c.acct == nil:
		return errQoS
	case m.Retain && c.acct == nil:
		return errRetain
	case m.QoS > 0:
		return c.publishLasting(&m)
	}
	subj, allowed, err := c.send(&m)
	if allowed && m.Retain {
		c.retain(&m, subj)
	}
	return err
}

// repeat publishes a message that differs from the one before in its payload only, as most do. Nothing is to be decided for it.
func (c *conn) repeat(p *mqttwire.Packet) bool {
	if c.subj == nil || !c.client.MayRepeat() {
		return false
	}
	payload, ok := p.Repeats(c.subjTopic, c.version)
	if !ok || len(payload) > c.payloadMax || cap(c.scratch)-len(c.scratch) < headRoom+len(payload) {
		return false
	}
	var out wire.Msg
	c.scratch = out.ComposeBehind(c.scratch, c.subj, nil, mqttwire.PlainHeader(0), payload)
	c.client.Repeat(&out)
	c.received[0]++
	return true
}

// publishWill publishes the will.
func (c *conn) publishWill(w *mqttwire.Message) error {
	if c.acct == nil {
		w.QoS, w.Retain = 0, false
	}
	if delay, ok := w.Props.Get(mqttwire.WillDelay); ok && delay.Num > 0 && c.acct != nil && c.persistent {
		return c.scheduleWill(w, min(delay.Num, c.expiry))
	}
	subj, allowed, err := c.send(w)
	if err != nil || !allowed {
		return err
	}
	if w.Retain {
		c.retain(w, subj)
	}
	if w.QoS > 0 && c.wanted(subj) {
		c.forward(logPrefix, subj, kindRequest, 0, headerOf(w), w.Payload)
	}
	return nil
}

// resolveAlias gives m the topic that its alias stands for, or notes the topic for the alias.
func (c *conn) resolveAlias(m *mqttwire.Message) error {
	alias, ok := m.Props.Get(mqttwire.TopicAlias)
	if !ok {
		return nil
	}
	n := uint16(alias.Num)
	if n > aliasMax {
		return errAlias
	}
	if len(m.Topic) == 0 {
		if m.Topic = c.aliases[n]; m.Topic == nil {
			return errAlias
		}
		return nil
	}
	if c.aliases == nil {
		c.aliases = make(map[uint16][]byte)
	}
	if !bytes.Equal(c.aliases[n], m.Topic) {
		c.aliases[n] = bytes.Clone(m.Topic)
	}
	return nil
}

const (
	headRoom     = 64  // for the header and the sizes of a message without properties
	forwardRoom  = 160 // for what forward has beside that
	propertyRoom = 16  // for each byte of properties: the shortest one makes the longest field
)

// reservedTopics begins the topics of what the server stores for MQTT clients. With them, a client could get around what is denied to it.
const reservedTopics = "$MQTT/"

func isReserved(topic []byte) bool { return bytes.HasPrefix(topic, []byte(reservedTopics)) }

// send publishes m to the subject of its topic, and returns the one that the account's mappings make of it. What the client may not publish is dropped, and the log says so: MQTT 3.1.1 has
// no answer for it.
func (c *conn) send(m *mqttwire.Message) (to []byte, allowed bool, err error) {
	if isReserved(m.Topic) {
		c.client.LogError(fmt.Sprintf("MQTT client %q may not publish to %q: topics that begin with %s are the server's own", c.id, m.Topic, reservedTopics))
		return nil, false, nil
	}
	// Messages wait in scratch to be delivered together.
	room := 2*len(m.Topic) + len(m.Payload) + propertyRoom*len(m.Props) + headRoom
	if (m.QoS > 0 || m.Retain) && room < scratchMin/4 {
		room += 2 * (room + forwardRoom) // for streams
	}
	c.makeRoom(room)
	subj, err := c.subject(m.Topic)
	if err != nil {
		return nil, false, err
	}
	var reply []byte
	if to, ok := m.Props.Get(mqttwire.ResponseTopic); ok {
		from := len(c.scratch)
		if c.scratch, err = c.replyTo(c.scratch, m, to.Data); err != nil {
			return nil, false, err
		}
		reply = c.scratch[from:]
	}
	header := mqttwire.PlainHeader(m.QoS)
	if len(m.Props) > 0 {
		from := len(c.scratch)
		c.scratch = mqttwire.AppendHeader(c.scratch, m.QoS, m.Props)
		header = c.scratch[from:]
	}
	var out wire.Msg
	c.scratch = out.ComposeBehind(c.scratch, subj, reply, header, m.Payload)
	allowed = c.client.Publish(&out)
	return out.Subject, allowed, nil
}

// subject is that of a topic. It stays in scratch, since the next message often has the same one.
func (c *conn) subject(topic []byte) ([]byte, error) {
	if c.subj != nil && bytes.Equal(topic, c.subjTopic) {
		return c.subj, nil
	}
	from := len(c.scratch)
	var err error
	if c.scratch, err = mqttwire.AppendSubject(c.scratch, topic); err != nil {
		return nil, err
	}
	c.subj, c.subjTopic = c.scratch[from:], append(c.subjTopic[:0], topic...)
	return c.subj, nil
}

// headerOf is the NATS header of m, which is not to be changed.
func headerOf(m *mqttwire.Message) []byte {
	if len(m.Props) == 0 {
		return mqttwire.PlainHeader(m.QoS)
	}
	return mqttwire.AppendHeader(nil, m.QoS, m.Props)
}

// wanted reports whether a message with more than QoS 0 is to be stored. In a cluster, another server may just have gone with what its sessions
// want.
func (c *conn) wanted(subj []byte) bool {
	return c.acct.clustered() || c.client.Wanted(append(append(c.scratch[len(c.scratch):], republishPrefix...), subj...))
}

// forward publishes to a stream, whose answer comes to the device. The message waits in scratch if that has room.
func (c *conn) forward(prefix string, subj []byte, kind byte, n uint64, header, payload []byte) {
	limit := len(prefix) + len(subj) + len(header) + len(payload) + forwardRoom
	buf := c.scratch[len(c.scratch):]
	fits := cap(buf) >= limit
	if !fits {
		buf = make([]byte, 0, limit)
	}
	buf = append(append(buf, prefix...), subj...)
	to := buf
	buf = c.acct.appendReply(buf, c.client.ID(), kind, n)
	var out wire.Msg
	buf = out.ComposeBehind(buf, to, buf[len(to):], header, payload)
	if fits {
		c.scratch = c.scratch[:min(len(c.scratch)+len(buf), cap(c.scratch))]
	}
	c.client.Forward(&out)
}
