package mqtt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// A group of shared subscriptions with QoS 1 or 2 is a pull consumer of the log. Each member asks for as many messages as its client takes;
// what it has not acknowledged when it leaves is delivered to another member at once.
const (
	groupIdle     = 5 * time.Minute // a group that only clean sessions have joined ends so long after its last member
	groupAckWait  = time.Minute     // a member that has not been heard of for so long has crashed
	pullWait      = 4 * time.Minute
	sharedIDs     = mqttsession.IDs + mqttsession.RetainedIDs // packet ids of these messages are above
	sharedMax     = 0xffff - sharedIDs
	pullBatch     = 256
	ackNak        = "-NAK"
	ackInProgress = "+WPI"
	ackDone       = "+ACK"
)

// member is a device in one group.
type member struct {
	conn        *conn
	sub         *sublist.Sub // for the messages that it asks for
	inbox       string
	pullSubject string // subject to ask
	requested   int    // messages; under the queue's lock, as what follows
	ended       bool
}

// delivery is a message that a member has got.
type delivery struct {
	ack      string // where the consumer is told; "" when the session has the message, and no other member may get it
	seq      uint64
	qos      byte
	received bool // the client has it with QoS 2
	asked    bool // it is read from the log again
}

// groupName is the consumer of a group.
func groupName(filter []byte) string { return "share_" + sessionKey("", string(filter)) }

// joinGroup makes d a member of the group of a filter.
func (a *accountState) joinGroup(ctx context.Context, c *conn, s *subscription) (*member, error) {
	name := groupName(s.Text)
	cfg := jsapi.ConsumerConfig{
		Durable: name, Name: name, DeliverPolicy: jsapi.DeliverNew, AckPolicy: jsapi.AckExplicit, AckWait: groupAckWait, MaxDeliver: -1,
		FilterSubject: logPrefix + s.subj, MaxAckPending: -1, Description: "MQTT: " + string(s.Text),
	}
	if s.parent {
		cfg.FilterSubjects, cfg.FilterSubject = []string{cfg.FilterSubject, string(mqttwire.Parent([]byte(cfg.FilterSubject)))}, ""
	}
	action := jsapi.CreateOrUpdate
	if !c.persistent {
		cfg.InactiveThreshold, action = groupIdle, jsapi.CreateOnly
	}
	body, err := json.Marshal(&jsapi.CreateConsumerRequest{Stream: messagesStream, Config: cfg, Action: action})
	if err != nil {
		return nil, err
	}
	resp, err := a.request(ctx, "$JS.API.CONSUMER.CREATE."+messagesStream+"."+name, nil, body)
	if err != nil {
		return nil, err
	}
	var got struct {
		Error *jsapi.Error `json:"error"`
	}
	if err := json.Unmarshal(resp.body, &got); err != nil {
		return nil, err
	}
	if got.Error != nil && !errors.Is(got.Error, jsapi.ErrConsumerAlreadyExists) {
		return nil, got.Error
	}
	m := &member{conn: c, inbox: pullPrefix + a.service.server + "." + c.cid + "." + name, pullSubject: "$JS.API.CONSUMER.MSG.NEXT." + messagesStream + "." + name}
	m.sub = sublist.NewSub(m, []byte(m.inbox), nil, nil)
	a.account.Subscribe(m.sub)
	a.account.Tell(false)
	return m, nil
}

// pull asks for as many messages as the client takes. Under the queue's lock.
func (m *member) pull() {
	room := min(m.conn.room(), pullBatch)
	if m.ended || m.requested > 0 || room == 0 {
		return
	}
	m.requested = room
	m.conn.acct.client.Request(m.pullSubject, m.inbox, nil, fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, room, pullWait))
}

// room is how many more messages the client takes that it has to acknowledge.
func (c *conn) room() int {
	return max(min(c.window-c.flow.Open()-c.openElsewhere(), sharedMax-len(c.taken)), 0)
}

// openElsewhere is how many messages the client has to acknowledge that are not its own ones of the log.
func (c *conn) openElsewhere() int {
	n := len(c.taken)
	if len(c.passes) > 0 {
		n += c.passes[0].flow.Open()
	}
	return n
}

// Deliver implements sublist.Sink.
func (m *member) Deliver(run []wire.Msg, s *sublist.Sub, b *sublist.Batch) int {
	q := m.conn.client.Queue()
	q.Lock()
	if q.Closing() || m.ended {
		q.Unlock()
		return 0
	}
	over := false
	for i := range run {
		one := &run[i]
		if isStatus(one.Body[:one.Header]) {
			m.requested = 0 // the request has ended
			continue
		}
		m.requested = max(m.requested-1, 0)
		over = m.deliverMessage(one) || over
	}
	m.pull()
	if q.Promise(b.Now) {
		b.Touched = append(b.Touched, q)
	}
	q.Unlock()
	if over {
		q.Overflow()
	}
	return len(run)
}

// deliverMessage sends the client a message.
func (m *member) deliverMessage(one *wire.Msg) (over bool) {
	c := m.conn
	plain := bytes.TrimPrefix(one.Subject, []byte(logPrefix))
	sub := c.memberSub(m)
	to, ok := jsapi.ParseAckAddress(one.Reply)
	if !ok {
		return false // the consumer has not sent it
	}
	if sub == nil || c.room() == 0 || !c.client.MayReceive(plain) {
		c.acct.client.Request(string(one.Reply), "", nil, []byte(ackNak))
		return false
	}
	qos := sub.QoS
	if from, ok := mqttwire.PublishedQoS(one.Body[:one.Header]); ok {
		qos = min(qos, max(from, 1))
	}
	for c.sharedID = c.sharedID%sharedMax + 1; c.taken[sharedIDs+c.sharedID] != nil; c.sharedID = c.sharedID%sharedMax + 1 {
	}
	id := sharedIDs + c.sharedID
	reply := string(one.Reply)
	one.Reply = nil
	out := mqttwire.Message{QoS: qos, ID: id}
	sent, _, over := c.writeMessage(one, plain, sub, &out)
	if !sent { // nobody can send it to this client
		c.acct.client.Request(reply, "", nil, []byte(ackDone))
		return over
	}
	if c.taken == nil {
		c.taken = make(map[uint16]*delivery)
	}
	c.taken[id] = &delivery{ack: reply, seq: to.StreamSeq, qos: qos}
	return over
}

// memberSub is the subscription that m is for.
func (c *conn) memberSub(m *member) *subscription {
	for _, s := range c.subs {
		if s != nil && s.member == m {
			return s
		}
	}
	return nil
}

// finish notes an acknowledgement of the client; false if the packet id is not one of a group. Under the queue's lock.
func (c *conn) finish(t mqttwire.Type, id uint16, code byte) bool {
	g := c.taken[id]
	if g == nil {
		return false
	}
	if g.received = t == mqttwire.Pubrec && code < mqttwire.CodeUnspecified; !g.received {
		delete(c.taken, id)
	}
	switch {
	case g.ack == "" || g.received && c.persistent: // ownFlights tells the consumer
	case g.qos == 2:
		c.acct.groupAcks.send(c.acct, []string{g.ack})
		g.ack = ""
	default:
		c.acct.client.Request(g.ack, "", nil, []byte(ackDone))
	}
	c.pull()
	return true
}

// leaveGroup leaves the group.
func (m *member) leaveGroup() {
	if m == nil {
		return
	}
	q := m.conn.client.Queue()
	q.Lock()
	m.ended = true
	q.Unlock()
	m.conn.acct.account.Unsubscribe(m.sub)
	m.conn.acct.account.Tell(false)
}

// giveBack has other members get what the client has not acknowledged. An exchange with QoS 2 stays with a persistent session, whose record
// gets it. Under the queue's lock.
func (c *conn) giveBack() (own []ownedFlight) {
	for id, g := range c.taken {
		switch {
		case g.qos == 2 && c.persistent:
			own = append(own, c.keepOwn(id, g))
		case g.ack != "":
			c.acct.client.Request(g.ack, "", nil, []byte(ackNak))
		}
	}
	c.taken = nil
	return own
}

// ownFlights are the messages of groups that only this client can finish. Their consumers are told when the record that gets them is stored. Under
// the queue's lock.
func (c *conn) ownFlights() (own []ownedFlight) {
	for id, g := range c.taken {
		if g.received || g.ack == "" {
			own = append(own, c.keepOwn(id, g))
		}
	}
	return own
}

func (c *conn) keepOwn(id uint16, g *delivery) ownedFlight {
	if g.ack != "" {
		c.acks = append(c.acks, g.ack)
		g.ack = ""
	}
	return ownedFlight{ID: id, Seq: g.seq, Received: g.received}
}

// firstOwned is the first message of the log that is needed for own flights, or from on; 0 if none is.
func firstOwned(own []ownedFlight, from uint64) uint64 {
	for _, o := range own {
		if !o.Received && (from == 0 || o.Seq < from) {
			from = o.Seq
		}
	}
	return from
}

// ownedFlight is a message of a group with QoS 2 that the session must finish.
type ownedFlight struct {
	ID       uint16 `json:"id"`
	Seq      uint64 `json:"s"`
	Received bool   `json:"received,omitempty"`
}

// goOn finishes the exchanges of an earlier connection.
func (c *conn) goOn(own []ownedFlight) {
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	for _, o := range own {
		if c.taken == nil {
			c.taken = make(map[uint16]*delivery)
		}
		g := &delivery{seq: o.Seq, qos: 2, received: o.Received, asked: !o.Received}
		c.taken[o.ID] = g
		if o.Received {
			c.writePacket(mqttwire.AppendAck(nil, mqttwire.Pubrel, o.ID, 0, c.version))
			continue
		}
		c.askOwn(o.ID, g)
	}
}

// askOwn reads a message from the log that the client may have.
func (c *conn) askOwn(id uint16, g *delivery) {
	c.acct.reader.Request(directGetSubject(messagesStream), string(c.acct.appendReply(nil, c.client.ID(), kindRefetch, uint64(id))), nil, []byte(`{"seq":`+strconv.FormatUint(g.seq, 10)+`}`))
}

// sendOwn sends it again.
func (c *conn) sendOwn(id uint16, m *wire.Msg) (over bool) {
	header, g := m.Body[:m.Header], c.taken[id]
	if g == nil || !g.asked || readError(header) != nil {
		return false // renew asks again
	}
	g.asked = false
	plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(logPrefix))
	if !isStatus(header) && ok && len(plain) > 0 && c.client.MayReceive(plain) {
		out := mqttwire.Message{QoS: 2, ID: id, Dup: true}
		sent, _, over := c.writeMessage(m, plain, new(subscription), &out)
		if sent || byte(c.state.Load()) == 0 { // a client that has just said goodbye gets it the next time
			return over
		}
	}
	c.giveUpOwn(id)
	return false
}

// giveUpOwn ends the exchange of a message that the client cannot get any more: it has been removed or has expired, is too large, or is denied to
// the client. No acknowledgement will come that makes room for others.
func (c *conn) giveUpOwn(id uint16) {
	delete(c.taken, id)
	c.changed, c.blocked = true, false
	c.read()
	c.readPass()
	c.pull()
}

// pull has each group send as many messages as the client takes.
func (c *conn) pull() {
	for _, s := range c.subs {
		if s != nil && s.member != nil {
			s.member.pull()
		}
	}
}

// renew is tick for the groups.
func (c *conn) renew() {
	c.acct.extendAckWait(c.acks)
	for id, g := range c.taken {
		if g.asked {
			c.askOwn(id, g)
		} else if g.ack != "" {
			c.acct.client.Request(g.ack, "", nil, []byte(ackInProgress))
		}
	}
	c.pull()
}

// groupFloor is the first message of the log that a group still needs.
func (a *accountState) groupFloor(ctx context.Context, first uint64) uint64 {
	for offset, total := 0, 1; offset < total; {
		resp, err := a.request(ctx, "$JS.API.CONSUMER.LIST."+messagesStream, nil, fmt.Appendf(nil, `{"offset":%d}`, offset))
		var page struct {
			Total     int                  `json:"total"`
			Consumers []jsapi.ConsumerInfo `json:"consumers"`
		}
		if err != nil || json.Unmarshal(resp.body, &page) != nil {
			return 0
		}
		for i := range page.Consumers {
			if c := &page.Consumers[i]; c.NumPending > 0 || c.NumAckPending > 0 {
				first = min(first, c.AckFloor.Stream+1)
			}
		}
		total = page.Total
		if offset += len(page.Consumers); len(page.Consumers) == 0 {
			break
		}
	}
	return first
}
