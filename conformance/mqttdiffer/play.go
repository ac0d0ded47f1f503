package mqttdiffer

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// answerWithin is how long a server on a busy machine may take for something that it has to do.
const answerWithin = 30 * time.Second

var errNoAnswer = errors.New("a server does not answer")

// player plays cases on one deployment, one at a time.
type player struct {
	*deployment
	arrivals chan arrival
	done     chan struct{}
	open     []*client // including the probes
	barrier  barrier
	plays    int

	// Of the current play.
	names   namespace
	clients map[string]*client // the latest connection of each
	events  []event            // of the current step
}

// record plays a case, and returns what the clients have received after each step.
func (p *player) record(moves []move, known deviations) (transcript [][]string, err error) {
	p.begin()
	for _, m := range moves {
		if err := errors.Join(p.perform(m), p.settle(m)); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", p.name, m, err)
		}
		transcript = append(transcript, lines(p.events, known.mask))
	}
	return transcript, p.end()
}

// replay plays a case until it differs from the transcript. patience limits the wait for a packet that is missing.
func (p *player) replay(moves []move, transcript [][]string, known deviations, patience time.Duration) (*difference, error) {
	p.begin()
	for i, m := range moves {
		want := transcript[i]
		err := p.perform(m)
		if err == nil {
			p.await(patience, func() bool { return conclusive(want, lines(p.events, known.mask)) })
			if i+1 < len(moves) && p.name != domains && ordered(m.step, moves[i+1].step) {
				err = p.awaitQuiet(p.pingAll)
			} else {
				err = p.settle(m)
			}
		}
		got := lines(p.events, known.mask)
		if err != nil {
			got = append(got, "nobody gets further: "+err.Error())
		}
		if !slices.Equal(got, want) {
			return &difference{moves[:i+1], want, got}, p.end()
		}
	}
	return nil, p.end()
}

// ordered reports whether the acknowledgement of a step promises that the next one sees its effect, on any server that
// uses the same streams. No barrier comes between the two, so that the promise is tested.
func ordered(first, next step) bool {
	stored := func(s step) bool {
		return s.verb == publish && s.message.qos > 0 && !s.unreleased ||
			s.verb == subscribe && !slices.ContainsFunc(s.filters, func(f filter) bool { return f.qos == 0 })
	}
	return first.verb != next.verb && stored(first) && stored(next)
}

// conclusive reports whether more packets cannot make got equal to want.
func conclusive(want, got []string) bool {
	final := func(line string) bool { return !strings.HasPrefix(line, overlapping) } // another copy may change it
	return len(subtract(want, got)) == 0 || slices.ContainsFunc(subtract(got, want), final)
}

func (p *player) begin() {
	p.plays++
	p.names, p.clients = namespace(fmt.Sprintf("n%dn", p.plays)), map[string]*client{}
}

// end removes the sessions of the play.
func (p *player) end() error {
	for name, c := range p.clients {
		last := step{verb: connect, client: name, server: c.setup.server, version: v311, clean: true}
		if !c.closed {
			c.send(packet{kind: typeDisconnect})
			if err := p.hangUp(c); err != nil {
				return err
			}
		}
		if err := errors.Join(p.perform(move{step: last}), p.perform(move{step: step{verb: drop, client: name}})); err != nil {
			return err
		}
	}
	return nil
}

// perform takes a step, and waits for the server's direct response.
func (p *player) perform(m move) error {
	p.events, p.barrier.witnessed = nil, nil
	c := p.clients[m.client]
	if m.verb == connect {
		return p.connect(m.step, c)
	}
	if c.closed {
		return errors.New("the server has closed the connection")
	}
	switch version := c.setup.version; m.verb {
	case disconnect:
		c.send(disconnectPacket(m.step, version))
		return p.hangUp(c)
	case drop:
		return p.hangUp(c)
	case violate:
		c.send(p.names.violationPacket(m.step, version))
		return p.require(func() bool { return c.closed })
	case subscribe, unsubscribe:
		c.request(p.names.filtersPacket(m.step, version))
	case publish:
		p.publish(c, m.step)
	case release:
		c.request(ackPacket(typePubrel, m.id))
	case acknowledge:
		c.sendAcks(c.withheld...)
		c.withheld = nil
	}
	return p.require(c.idle)
}

func (p *player) connect(s step, old *client) error {
	c, err := p.dial(s, p.serverOf(s), p.names)
	if err != nil {
		return err
	}
	if p.clients[s.client] = c; old != nil {
		c.inbox = old.inbox
	}
	if err := p.require(c.idle); err != nil {
		return err
	}
	if !c.connected && p.name == natsServer && old != nil && !old.refused { // for a second after a takeover
		p.events, old.refused = nil, true
		return p.connect(s, old)
	}
	return p.require(func() bool { return old == nil || old.closed })
}

func (p *player) dial(s step, server int, names namespace) (*client, error) {
	conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: p.nodes[server].mqtt})
	if err != nil {
		return nil, err
	}
	c := &client{setup: s, server: server, conn: conn, inbox: map[int]string{}, unreleased: map[int]bool{},
		aliasesIn: map[int]string{}, aliasesOut: map[int]string{}}
	p.open = append(p.open, c)
	go c.read(p.arrivals, p.done)
	c.request(names.connectPacket(s))
	return c, nil
}

// hangUp closes the client's half of the connection, so that it sees when the server has noticed.
func (p *player) hangUp(c *client) error {
	_ = c.conn.CloseWrite() // fails if the server was first
	return p.require(func() bool { return c.closed })
}

func (p *player) publish(c *client, s step) {
	c.unreleased[s.id] = s.unreleased
	var packets []packet
	for i := range 1 + s.burst {
		topic := p.names.expand(s.message.topic)
		if s.alias > 0 && c.aliasesOut[s.alias] == topic {
			topic = ""
		} else {
			c.aliasesOut[s.alias] = topic
		}
		packets = append(packets, publishPacket(s, c.setup.version, topic, i))
	}
	if s.message.qos > 0 {
		c.awaited += len(packets)
	}
	c.send(packets...)
}

// await handles arriving packets until done returns true or the time is up, and returns which.
func (p *player) await(limit time.Duration, done func() bool) bool {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for !done() {
		select {
		case a := <-p.arrivals:
			p.handle(a)
		case <-timeout.C:
			if len(p.arrivals) == 0 {
				return false
			}
			timeout.Reset(0)
		}
	}
	return true
}

func (p *player) require(done func() bool) error {
	if !p.await(answerWithin, done) {
		return errNoAnswer
	}
	return nil
}

// poll handles arriving packets until check, which asks a server, returns true.
func (p *player) poll(check func() (bool, error)) error {
	for end := time.Now().Add(answerWithin); time.Now().Before(end); {
		if ok, err := check(); ok || err != nil {
			return err
		}
		p.await(2*time.Millisecond, func() bool { return false })
	}
	return errNoAnswer
}

func (p *player) handle(a arrival) {
	e := a.to.handle(a.packet, p.names)
	if a.to.closed {
		_ = a.to.conn.Close() // nothing is left to send
		p.open = slices.DeleteFunc(p.open, func(c *client) bool { return c == a.to })
	}
	if slices.Contains(p.barrier.probes, a.to) {
		p.barrier.note(e)
	} else if e.text != "" {
		p.events = append(p.events, e)
	}
}
