package mqtt

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

const (
	groupIdle     = 5 * time.Minute // a group of clean sessions is removed this long after its last member left
	groupAckWait  = time.Minute     // a member that is silent for this long has crashed
	deniedStep    = 100 * time.Millisecond
	pullWait      = 4 * time.Minute
	pullBatch     = 256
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

// member is a connection's membership in one group.
type member struct {
	conn        *conn
	sub         *sublist.Sub // to inbox
	inbox       string
	pullSubject string
	subj, group []byte // that the user must be allowed to subscribe to
	requested   int    // messages that the open pull request may still deliver
	ended       bool
}

// joinGroup creates the consumer for s if necessary, and starts pulling. The reader calls it without the lock.
func (g *sharedGroups) joinGroup(s *subscription) error {
	c, name := g.conn, "share_"+mqttsession.Key("", string(s.Text))
	req := jsapi.CreateConsumerRequest{Stream: mqttstore.MessagesStream, Action: jsapi.CreateOrUpdate, Config: jsapi.ConsumerConfig{
		Durable: name, Name: name, DeliverPolicy: jsapi.DeliverNew, AckPolicy: jsapi.AckExplicit, AckWait: groupAckWait,
		MaxDeliver: -1, FilterSubject: mqttstore.LogPrefix + s.subj, MaxAckPending: -1, Description: "MQTT: " + string(s.Text),
	}}
	if s.parent {
		req.Config.FilterSubjects, req.Config.FilterSubject = s.appendSubjects(nil, mqttstore.LogPrefix), ""
	}
	if !c.session.persistent {
		req.Config.InactiveThreshold, req.Action = groupIdle, jsapi.CreateOnly
	}
	var got struct{ Error *jsapi.Error }
	if err := c.acct.store.CallAPI(c.client.Context(), "CONSUMER.CREATE."+mqttstore.MessagesStream+"."+name, mqttstore.EncodeJSON(&req), &got); err != nil {
		return err
	}
	if got.Error != nil && !errors.Is(got.Error, jsapi.ErrConsumerAlreadyExists) {
		return got.Error
	}
	m := &member{conn: c, pullSubject: c.acct.store.API + "CONSUMER.MSG.NEXT." + mqttstore.MessagesStream + "." + name}
	m.subj, m.group = []byte(s.subj), s.group
	m.inbox = pullPrefix + c.acct.service.server + "." + c.cid + "." + name
	m.sub = c.acct.subscribe(m, m.inbox)
	c.queue.Lock()
	defer c.queue.Unlock()
	s.member = m
	m.pullMessages()
	return nil
}

// leaveGroup stops receiving from the group. m may be nil. The reader calls it without the lock.
func (m *member) leaveGroup() {
	if m == nil {
		return
	}
	m.conn.queue.Lock()
	m.ended = true
	m.conn.queue.Unlock()
	m.conn.acct.unsubscribe(m.sub)
}

// pullMessages requests as many messages as the client accepts, unless a request is open. m may be nil.
func (m *member) pullMessages() {
	if m == nil || m.ended || m.requested > 0 || !m.conn.mayReceive(m.subj, m.group) {
		return
	}
	m.requested = min(m.conn.room(), pullBatch)
	if m.requested > 0 {
		body := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, m.requested, pullWait)
		m.conn.acct.client.Request(m.pullSubject, m.inbox, nil, body)
	}
}

func (g *sharedGroups) pullAll() {
	for s := range g.conn.subs.all {
		s.member.pullMessages()
	}
}

// Deliver implements sublist.Sink.
func (m *member) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) int {
	c, over := m.conn, false
	c.queue.Lock()
	if c.queue.Closing() || m.ended {
		c.queue.Unlock()
		return 0
	}
	sub := c.subs.find(func(s *subscription) bool { return s.member == m })
	for i := range run {
		if msg := &run[i]; mqttstore.IsStatus(msg.Body[:msg.Header]) {
			m.requested = 0 // the pull request has ended
		} else {
			m.requested = max(m.requested-1, 0)
			over = c.groups.deliverMessage(msg, sub) || over
		}
	}
	m.pullMessages()
	c.flushAfter(b)
	c.unlock(over)
	return len(run)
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
	if known {
		g.pullAll()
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
	c.log.readBatch()
	c.retained.readReplay()
	g.pullAll()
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
	g.pullAll()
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
