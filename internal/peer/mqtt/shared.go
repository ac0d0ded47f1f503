package mqtt

import (
	"bytes"
	"fmt"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

const (
	groupAckWait  = time.Minute // a member that is silent for this long has crashed
	deniedStep    = 100 * time.Millisecond
	ackNak        = "-NAK"
	ackInProgress = "+WPI"
	ackDone       = "+ACK"
)

// sharedGroups serves a client's shared subscriptions with QoS 1 or 2. Each group is a pull consumer of the log, from
// which every member requests as many messages as its client accepts. What a member has not acknowledged when it leaves
// goes to another member at once. The lock guards this type and member.
type sharedGroups struct {
	conn *conn
	mqttsession.Shared
}

func (g *sharedGroups) pullAll() {
	if g.conn.subs.grouped == 0 {
		return
	}
	for s := range g.conn.subs.all {
		s.member.pullMessages()
	}
}

// deliverMessage sends the client a message from a consumer, or returns it to the group. sub may be nil.
func (g *sharedGroups) deliverMessage(m *wire.Msg, sub *subscription) (over bool) {
	c, plain, ack := g.conn, bytes.TrimPrefix(m.Subject, []byte(mqttstore.LogPrefix)), string(m.Reply)
	address, ok := jsapi.ParseAckAddress(m.Reply)
	if !ok {
		return false // it does not come from the consumer
	}
	if sub == nil || c.room() == 0 {
		c.acct.notifyConsumers(ackNak, ack)
		return false
	}
	if sub.hides(plain) { // the consumer has the same filter, but does not know this rule
		c.acct.notifyConsumers(ackDone, ack)
		return false
	}
	if !c.mayReceive(plain, sub.group) { // it waits longer each time, or it would circle while no member may have it
		delay := min(time.Duration(address.Count-1)*deniedStep, groupAckWait)
		c.acct.notifyConsumers(fmt.Sprintf(`%s {"delay":%d}`, ackNak, delay), ack)
		return false
	}
	m.Reply = nil
	out := mqttwire.Message{QoS: sub.logQoS(m), ID: g.NextID()}
	sent, _, over := c.writer.writeWith(extras{storedAt: address.Time}, m, plain, sub, &out)
	if sent {
		g.Add(out.ID, &mqttsession.Delivery{Ack: ack, Seq: address.StreamSeq, QoS: out.QoS})
	} else { // it can never be sent to this client
		c.acct.notifyConsumers(ackDone, ack)
	}
	return over
}

// handleAck handles the client's acknowledgement of a group's message. It returns false if id is not open.
func (g *sharedGroups) handleAck(id uint16, to mqttsession.State) bool {
	ack, confirm, known := g.Acknowledge(id, to, g.conn.session.persistent)
	if ack != "" && confirm {
		g.conn.acct.confirmAcks(ack)
	} else if ack != "" {
		g.conn.acct.notifyConsumers(ackDone, ack)
	}
	return known
}

// resumeOwned continues the QoS 2 exchanges of an earlier connection.
func (g *sharedGroups) resumeOwned(owned []mqttsession.OwnedFlight) {
	for _, f := range owned {
		if d := g.Restore(f); d.Refetch {
			g.refetchMessage(f.ID, d.Seq)
		} else {
			g.conn.writer.writePubrel(f.ID)
		}
	}
}

// refetchMessage reads a message from the log that the client may not have received.
func (g *sharedGroups) refetchMessage(id uint16, seq uint64) {
	g.conn.requestRead(mqttstore.MessagesStream, kindRefetch, uint64(id), fmt.Appendf(nil, `{"seq":%d}`, seq))
}

// handleRefetch sends the message that refetchMessage has requested.
func (g *sharedGroups) handleRefetch(id uint16, m *wire.Msg) (over bool) {
	c, header, d := g.conn, m.Body[:m.Header], g.Deliveries[id]
	if d == nil || !d.Refetch || mqttstore.ReadError(header) != nil {
		return false // after an error, tick asks again
	}
	d.Refetch = false
	if plain := mqttstore.StoredSubject(header, mqttstore.LogPrefix); !mqttstore.IsStatus(header) && len(plain) > 0 && c.client.MayReceive(plain) {
		sent, _, over := c.writer.writeMessage(m, plain, new(subscription), &mqttwire.Message{QoS: 2, ID: id, Dup: true})
		if sent || byte(c.state.Load()) == 0 { // a client that has just disconnected gets it next time
			return over
		}
	}
	// The message was removed, has expired, is too large or is denied. No acknowledgement will come to free its room.
	delete(g.Deliveries, id)
	c.session.Changed, c.log.Blocked = true, false
	c.fillWindow()
	return false
}

// tick keeps the consumers from redelivering the client's messages, and repeats unanswered requests.
func (g *sharedGroups) tick() {
	g.conn.acct.notifyConsumers(ackInProgress, g.Acks...)
	for id, d := range g.Deliveries {
		if d.Refetch {
			g.refetchMessage(id, d.Seq)
		} else if d.Ack != "" {
			g.conn.acct.notifyConsumers(ackInProgress, d.Ack)
		}
	}
	for s := range g.conn.subs.all {
		s.member.tick()
	}
}

// notifyConsumers sends one kind of acknowledgement to each subject, without waiting for a confirmation.
func (a *accountState) notifyConsumers(kind string, subjects ...string) {
	for _, to := range subjects {
		a.client.Request(to, "", nil, []byte(kind))
	}
}

// confirmAcks acknowledges QoS 2 messages to the consumers of groups. Each acknowledgement is repeated until it is
// confirmed, so that no other member gets the message. After DuplicateWindow, the consumer counts as removed.
func (a *accountState) confirmAcks(subjects ...string) {
	for _, to := range subjects {
		a.store.Send(&mqttstore.Parcel{Subject: to, Body: []byte(ackDone), Lifetime: mqttstore.DuplicateWindow})
	}
}
