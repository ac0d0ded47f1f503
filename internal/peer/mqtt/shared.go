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
	groupIdle   = 5 * time.Minute // a group that only clean sessions have joined ends so long after its last member
	groupWait   = time.Minute     // a member that has not been heard of for so long has crashed
	pullWait    = 4 * time.Minute
	sharedIDs   = mqttsession.IDs + mqttsession.RetainedIDs // packet ids of these messages are above
	sharedMax   = 0xffff - sharedIDs
	pullBatch   = 256
	nakAtOnce   = "-NAK"
	stillWorks  = "+WPI"
	ackFinished = "+ACK"
)

// member is a device in one group.
type member struct {
	d     *device
	sub   *sublist.Sub // for the messages that it asks for
	inbox string
	next  string // subject to ask
	asked int    // messages; under the queue's lock, as what follows
	ended bool
}

// taken is a message that a member has got.
type taken struct {
	ack      string // where the consumer is told; "" when the session has the message, and no other member may get it
	seq      uint64
	qos      byte
	received bool // the client has it with QoS 2
	asked    bool // it is read from the log again
}

// groupName is the consumer of a group.
func groupName(filter []byte) string { return "share_" + keyOf("", string(filter)) }

// join makes d a member of the group of a filter.
func (h *Hub) join(ctx context.Context, d *device, s *subscription) (*member, error) {
	name := groupName(s.Text)
	c := jsapi.ConsumerConfig{
		Durable: name, Name: name, DeliverPolicy: jsapi.DeliverNew, AckPolicy: jsapi.AckExplicit, AckWait: groupWait, MaxDeliver: -1,
		FilterSubject: storing + s.subj, MaxAckPending: -1, Description: "MQTT: " + string(s.Text),
	}
	if s.parent {
		c.FilterSubjects, c.FilterSubject = []string{c.FilterSubject, string(mqttwire.Parent([]byte(c.FilterSubject)))}, ""
	}
	action := jsapi.CreateOrUpdate
	if !d.lasting {
		c.InactiveThreshold, action = groupIdle, jsapi.CreateOnly
	}
	body, err := json.Marshal(&jsapi.CreateConsumerRequest{Stream: messagesStream, Config: c, Action: action})
	if err != nil {
		return nil, err
	}
	a, err := h.request(ctx, "$JS.API.CONSUMER.CREATE."+messagesStream+"."+name, nil, body)
	if err != nil {
		return nil, err
	}
	var got struct {
		Error *jsapi.Error `json:"error"`
	}
	if err := json.Unmarshal(a.body, &got); err != nil {
		return nil, err
	}
	if got.Error != nil && !errors.Is(got.Error, jsapi.ErrConsumerAlreadyExists) {
		return nil, got.Error
	}
	m := &member{d: d, inbox: pulling + h.hubs.server + "." + d.cid + "." + name, next: "$JS.API.CONSUMER.MSG.NEXT." + messagesStream + "." + name}
	m.sub = sublist.NewSub(m, []byte(m.inbox), nil, nil)
	h.account.Subscribe(m.sub)
	h.account.Tell(false)
	return m, nil
}

// pull asks for as many messages as the client takes. Under the queue's lock.
func (m *member) pull() {
	room := min(m.d.room(), pullBatch)
	if m.ended || m.asked > 0 || room == 0 {
		return
	}
	m.asked = room
	m.d.hub.client.Request(m.next, m.inbox, nil, fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, room, pullWait))
}

// room is how many more messages the client takes that it has to acknowledge.
func (d *device) room() int {
	return max(min(d.window-d.flow.Open()-d.openElsewhere(), sharedMax-len(d.taken)), 0)
}

// openElsewhere is how many messages the client has to acknowledge that are not its own ones of the log.
func (d *device) openElsewhere() int {
	n := len(d.taken)
	if len(d.passes) > 0 {
		n += d.passes[0].flow.Open()
	}
	return n
}

// Deliver implements sublist.Sink.
func (m *member) Deliver(run []wire.Msg, s *sublist.Sub, b *sublist.Batch) int {
	q := m.d.c.Queue()
	q.Lock()
	if q.Closing() || m.ended {
		q.Unlock()
		return 0
	}
	over := false
	for i := range run {
		one := &run[i]
		if isStatus(one.Body[:one.Header]) {
			m.asked = 0 // the request has ended
			continue
		}
		m.asked = max(m.asked-1, 0)
		over = m.take(one) || over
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

// take sends the client a message.
func (m *member) take(one *wire.Msg) (over bool) {
	d := m.d
	plain := bytes.TrimPrefix(one.Subject, []byte(storing))
	sub := d.memberSub(m)
	to, ok := jsapi.ParseAckAddress(one.Reply)
	if !ok {
		return false // the consumer has not sent it
	}
	if sub == nil || d.room() == 0 || !d.c.MayReceive(plain) {
		d.hub.client.Request(string(one.Reply), "", nil, []byte(nakAtOnce))
		return false
	}
	qos := sub.QoS
	if from, ok := mqttwire.PublishedQoS(one.Body[:one.Header]); ok {
		qos = min(qos, max(from, 1))
	}
	for d.sharedID = d.sharedID%sharedMax + 1; d.taken[sharedIDs+d.sharedID] != nil; d.sharedID = d.sharedID%sharedMax + 1 {
	}
	id := sharedIDs + d.sharedID
	reply := string(one.Reply)
	one.Reply = nil
	out := mqttwire.Message{QoS: qos, ID: id}
	sent, _, over := d.write(one, plain, sub, &out)
	if !sent { // nobody can send it to this client
		d.hub.client.Request(reply, "", nil, []byte(ackFinished))
		return over
	}
	if d.taken == nil {
		d.taken = make(map[uint16]*taken)
	}
	d.taken[id] = &taken{ack: reply, seq: to.StreamSeq, qos: qos}
	return over
}

// memberSub is the subscription that m is for.
func (d *device) memberSub(m *member) *subscription {
	for _, s := range d.subs {
		if s != nil && s.member == m {
			return s
		}
	}
	return nil
}

// finish notes an acknowledgement of the client; false if the packet id is not one of a group. Under the queue's lock.
func (d *device) finish(t mqttwire.Type, id uint16, code byte) bool {
	g := d.taken[id]
	if g == nil {
		return false
	}
	if g.received = t == mqttwire.Pubrec && code < mqttwire.CodeUnspecified; !g.received {
		delete(d.taken, id)
	}
	switch {
	case g.ack == "" || g.received && d.lasting: // ownFlights tells the consumer
	case g.qos == 2:
		d.hub.acks.send(d.hub, []string{g.ack})
		g.ack = ""
	default:
		d.hub.client.Request(g.ack, "", nil, []byte(ackFinished))
	}
	d.pull()
	return true
}

// end leaves the group.
func (m *member) end() {
	if m == nil {
		return
	}
	q := m.d.c.Queue()
	q.Lock()
	m.ended = true
	q.Unlock()
	m.d.hub.account.Unsubscribe(m.sub)
	m.d.hub.account.Tell(false)
}

// giveBack has other members get what the client has not acknowledged. An exchange with QoS 2 stays with a persistent session, whose record
// gets it. Under the queue's lock.
func (d *device) giveBack() (own []ownFlight) {
	for id, g := range d.taken {
		switch {
		case g.qos == 2 && d.lasting:
			own = append(own, d.keepOwn(id, g))
		case g.ack != "":
			d.hub.client.Request(g.ack, "", nil, []byte(nakAtOnce))
		}
	}
	d.taken = nil
	return own
}

// ownFlights are the messages of groups that only this client can finish. Their consumers are told when the record that gets them is stored. Under
// the queue's lock.
func (d *device) ownFlights() (own []ownFlight) {
	for id, g := range d.taken {
		if g.received || g.ack == "" {
			own = append(own, d.keepOwn(id, g))
		}
	}
	return own
}

func (d *device) keepOwn(id uint16, g *taken) ownFlight {
	if g.ack != "" {
		d.acks = append(d.acks, g.ack)
		g.ack = ""
	}
	return ownFlight{ID: id, Seq: g.seq, Received: g.received}
}

// firstOwn is the first message of the log that is needed for own flights, or from on; 0 if none is.
func firstOwn(own []ownFlight, from uint64) uint64 {
	for _, o := range own {
		if !o.Received && (from == 0 || o.Seq < from) {
			from = o.Seq
		}
	}
	return from
}

// ownFlight is a message of a group with QoS 2 that the session must finish.
type ownFlight struct {
	ID       uint16 `json:"id"`
	Seq      uint64 `json:"s"`
	Received bool   `json:"received,omitempty"`
}

// goOn finishes the exchanges of an earlier connection.
func (d *device) goOn(own []ownFlight) {
	q := d.c.Queue()
	q.Lock()
	defer q.Unlock()
	for _, o := range own {
		if d.taken == nil {
			d.taken = make(map[uint16]*taken)
		}
		g := &taken{seq: o.Seq, qos: 2, received: o.Received, asked: !o.Received}
		d.taken[o.ID] = g
		if o.Received {
			d.put(mqttwire.AppendAck(nil, mqttwire.Pubrel, o.ID, 0, d.version))
			continue
		}
		d.askOwn(o.ID, g)
	}
}

// askOwn reads a message from the log that the client may have.
func (d *device) askOwn(id uint16, g *taken) {
	d.hub.reader.Request(getFrom(messagesStream), string(d.hub.reply(nil, d.c.ID(), finishing, uint64(id))), nil, []byte(`{"seq":`+strconv.FormatUint(g.seq, 10)+`}`))
}

// sendOwn sends it again.
func (d *device) sendOwn(id uint16, m *wire.Msg) (over bool) {
	header, g := m.Body[:m.Header], d.taken[id]
	if g == nil || !g.asked || unanswered(header) != nil {
		return false // renew asks again
	}
	g.asked = false
	plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(storing))
	if !isStatus(header) && ok && len(plain) > 0 && d.c.MayReceive(plain) {
		out := mqttwire.Message{QoS: 2, ID: id, Dup: true}
		sent, _, over := d.write(m, plain, new(subscription), &out)
		if sent || byte(d.state.Load()) == 0 { // a client that has just said goodbye gets it the next time
			return over
		}
	}
	d.giveUpOwn(id)
	return false
}

// giveUpOwn ends the exchange of a message that the client cannot get any more: it has been removed or has expired, is too large, or is denied to
// the client. No acknowledgement will come that makes room for others.
func (d *device) giveUpOwn(id uint16) {
	delete(d.taken, id)
	d.changed, d.blocked = true, false
	d.read()
	d.readPass()
	d.pull()
}

// pull has each group send as many messages as the client takes.
func (d *device) pull() {
	for _, s := range d.subs {
		if s != nil && s.member != nil {
			s.member.pull()
		}
	}
}

// renew is tick for the groups.
func (d *device) renew() {
	d.hub.holdOn(d.acks)
	for id, g := range d.taken {
		if g.asked {
			d.askOwn(id, g)
		} else if g.ack != "" {
			d.hub.client.Request(g.ack, "", nil, []byte(stillWorks))
		}
	}
	d.pull()
}

// floorOfGroups is the first message of the log that a group still needs.
func (h *Hub) floorOfGroups(ctx context.Context, first uint64) uint64 {
	for offset, total := 0, 1; offset < total; {
		a, err := h.request(ctx, "$JS.API.CONSUMER.LIST."+messagesStream, nil, fmt.Appendf(nil, `{"offset":%d}`, offset))
		var page struct {
			Total     int                  `json:"total"`
			Consumers []jsapi.ConsumerInfo `json:"consumers"`
		}
		if err != nil || json.Unmarshal(a.body, &page) != nil {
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
