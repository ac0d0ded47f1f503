package mqttdiffer

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
)

// client is one connection. Its reader only passes packets to the player, whose goroutine does everything else.
type client struct {
	setup  step // its connect step
	server int
	conn   *net.TCPConn
	inbox  map[int]string // the session's unfinished deliveries, by packet id

	connected, closed bool
	refused           bool // nats-server has refused the connection that replaces this one
	awaited           int  // responses that the server owes
	withheld          []packet
	unreleased        map[int]bool // packet ids whose PUBREC must not be answered
	aliasesIn         map[int]string
	aliasesOut        map[int]string
	acked             bool // it has sent an acknowledgement, which the server may not have read yet
}

// arrival is a packet for a client. Its kind is 0 at the end of the connection.
type arrival struct {
	to *client
	packet
}

func (c *client) read(out chan<- arrival, done <-chan struct{}) {
	r := bufio.NewReader(c.conn)
	for {
		p, err := readPacket(r)
		if err != nil {
			p = packet{}
		}
		select {
		case out <- arrival{c, p}:
		case <-done:
			return
		}
		if p.kind == 0 {
			return
		}
	}
}

// send ignores errors, because the reader reports a connection that has ended.
func (c *client) send(packets ...packet) {
	var data []byte
	for _, p := range packets {
		data = append(data, p.encode()...)
	}
	_, _ = c.conn.Write(data)
}

// request sends packets that the server answers.
func (c *client) request(packets ...packet) {
	c.awaited += len(packets)
	c.send(packets...)
}

func (c *client) idle() bool { return c.closed || c.awaited <= 0 }

// handle reacts to a packet, and returns it as an event. The event has no text if it is not compared.
func (c *client) handle(p packet, names namespace) event {
	f, w := &fields{rest: p.body}, words{typeNames[p.kind]}
	switch p.kind {
	case 0:
		c.closed, w = true, words{"closed"}
	case typePublish:
		return c.handlePublish(p, names)
	case typePingresp:
		c.awaited--
		return event{}
	case typeConnack:
		c.awaited--
		present := f.number(1) == 1
		if c.connected = true; !present {
			clear(c.inbox)
		}
		w.add("session-present", present)
		w.add("code", f.number(1))
	case typeSuback, typeUnsuback:
		c.awaited--
		w.add("wrong-id", f.number(2) != requestID)
		f.properties(c.setup.version)
		w = append(w, fmt.Sprint(f.rest))
	case typeDisconnect:
		w.add("code", f.number(min(1, len(f.rest))))
	case typePubrel:
		id := f.number(2)
		w = append(w, cmp.Or(c.inbox[id], "of an unknown id"))
		w.add("code", f.number(min(1, len(f.rest))))
		c.acknowledge(ackPacket(typePubcomp, id))
		if c.setup.client == overlapping || strings.Contains(members, c.setup.client) {
			return event{}
		}
	default:
		id, code := f.number(2), f.number(min(1, len(f.rest)))
		w.add("id", id)
		w.add("code", code)
		if c.awaited--; p.kind == typePubrec && code < 128 && !c.unreleased[id] {
			c.request(ackPacket(typePubrel, id))
		}
	}
	w.add("malformed", f.malformed)
	e := event{receiver: c.setup.client, class: w[0], text: w.String()}
	if p.kind == typePubrel { // their order is that of the messages
		e.class = e.text
	}
	return e
}

func (c *client) handlePublish(p packet, names namespace) event {
	f := &fields{rest: p.body}
	topic, id := f.text(), 0
	d := &delivery{qos: p.flags >> 1 & 3, dup: p.flags&8 != 0, retain: p.flags&1 != 0}
	if d.qos > 0 {
		id = f.number(2)
	}
	props := f.properties(c.setup.version)
	slices.SortStableFunc(props, func(a, b property) int { return cmp.Compare(a.id, b.id) })
	for _, prop := range props {
		switch {
		case prop.id == topicAlias && c.setup.aliases && prop.number <= clientAlias:
			topic = cmp.Or(topic, c.aliasesIn[prop.number])
			c.aliasesIn[prop.number] = topic
		case prop.id == subscriptionID:
			d.subIDs = append(d.subIDs, prop.number)
		case prop.id == messageExpiry && prop.number <= longSeconds && prop.number > longSeconds/2:
			d.details = append(d.details, "expiry")
		default:
			d.details = append(d.details, prop.String())
		}
	}
	payload, large := strings.CutSuffix(string(f.rest), padding)
	d.content = content{names.collapse(topic), payload}
	d.details.add("large", large)
	d.details.add("malformed", f.malformed)
	if d.qos > 0 {
		old, used := c.inbox[id]
		c.inbox[id] = d.content.String()
		d.details.add("id-in-use", id == 0 || used && (old != c.inbox[id] || !d.dup))
		d.details.add("new-id", d.dup && !used)
		c.acknowledge(ackPacket(typePuback+d.qos-1, id))
	}
	return d.event(c.setup.client)
}

// acknowledge sends an acknowledgement unless the client withholds it.
func (c *client) acknowledge(p packet) {
	if c.setup.withholds == "acks" || c.setup.withholds == "pubcomp" && p.kind == typePubcomp {
		c.withheld = append(c.withheld, p)
		return
	}
	c.sendAcks(p)
}

func (c *client) sendAcks(packets ...packet) {
	for _, p := range packets {
		if p.kind != typePubrec {
			delete(c.inbox, (&fields{rest: p.body}).number(2))
		}
	}
	c.acked = true
	c.send(packets...)
}
