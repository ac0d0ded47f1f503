package mqttdiffer

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// markerTopic is outside the filters of all cases.
const markerTopic = "$marker"

// barrier finds out when the servers have finished a step. Each server has a probe, a client that sends markers along
// the paths that the step's messages and subscriptions take.
type barrier struct {
	probes    []*client
	round     int
	arrived   int       // markers of this round
	witnessed []content // other messages that a probe has received in this step
}

func (b *barrier) note(e event) {
	switch d := e.delivery; {
	case d == nil:
	case !strings.HasPrefix(d.topic, markerTopic):
		b.witnessed = append(b.witnessed, d.content)
	case d.payload == strconv.Itoa(b.round):
		b.arrived++
	}
}

// connectProbes returns when the servers pass messages to each other.
func (p *player) connectProbes() error {
	filters := []filter{{text: markerTopic + "/+", qos: 1}}
	if p.name == natsServer {
		filters = append(filters, filter{text: "#"}, filter{text: "$r/#"})
	}
	for i := range p.nodes {
		err := p.poll(func() (bool, error) { // a server refuses clients until its streams have a leader
			c, err := p.dial(step{client: fmt.Sprint("probe", i), version: v311, clean: true}, i, "")
			if err != nil {
				return false, nil // it does not listen yet
			}
			c.request(p.names.filtersPacket(step{verb: subscribe, filters: filters}, v311))
			if err := p.require(c.idle); err != nil || c.closed {
				return false, err
			}
			p.barrier.probes = append(p.barrier.probes, c)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return p.poll(func() (bool, error) { return p.await(time.Second, p.sendMarkers()), nil })
}

// sendMarkers has each probe publish with QoS 0, and through the streams. The result reports whether all have arrived.
func (p *player) sendMarkers() (arrived func() bool) {
	b := &p.barrier
	b.round, b.arrived = b.round+1, 0
	for i, c := range b.probes {
		for qos := range byte(2) {
			m := &message{topic: fmt.Sprint(markerTopic, "/", i), payload: strconv.Itoa(b.round), qos: qos, retain: qos > 0}
			p.publish(c, step{message: m, id: 1 + b.round%60_000})
		}
	}
	return func() bool { return b.arrived == 2*len(b.probes)*len(b.probes) && p.allIdle() }
}

func (p *player) allIdle() bool {
	return !slices.ContainsFunc(p.open, func(c *client) bool { return !c.idle() })
}

// settle returns when the clients have received everything that follows from a step and from their acknowledgements.
func (p *player) settle(m move) error {
	if err := p.awaitDeparture(m); err != nil {
		return err
	}
	return p.awaitQuiet(p.flush)
}

// awaitQuiet repeats a barrier until no client has acknowledged anything during it.
func (p *player) awaitQuiet(barrier func() error) error {
	for again := true; again; {
		for _, c := range p.clients {
			c.acked = false
		}
		if err := barrier(); err != nil {
			return err
		}
		again = false
		for _, c := range p.clients {
			again = again || c.acked
		}
	}
	return nil
}

// flush returns when the servers have read what the clients have sent, and the clients have read the consequences.
func (p *player) flush() error {
	markers := func() error { return p.require(p.sendMarkers()) }
	stages := []func() error{p.pingAll, markers, p.pingAll}
	if p.name == natsServer { // the second markers follow the consumers' messages through the stream's queue
		stages = []func() error{p.pingAll, markers, func() error { return p.poll(p.consumersIdle) }, markers, p.pingAll}
	}
	for _, stage := range stages {
		if err := stage(); err != nil {
			return err
		}
	}
	return nil
}

func (p *player) pingAll() error {
	for _, c := range p.clients {
		if !c.closed {
			c.request(packet{kind: typePingreq})
		}
	}
	return p.require(p.allIdle)
}

// awaitDeparture waits for the work that a server does after it has closed a socket. mosquitto has a single thread.
func (p *player) awaitDeparture(m move) error {
	switch {
	case !m.closes() || p.name == mosquitto:
		return nil
	case p.name != natsServer:
		return p.poll(p.onlyOpenClientsCount)
	case m.will != nil:
		return p.require(func() bool { return slices.Contains(p.barrier.witnessed, content{m.will.topic, m.will.payload}) })
	}
	return nil
}

// onlyOpenClientsCount relies on Dunlin counting a client until its will is published and its session is stored.
func (p *player) onlyOpenClientsCount() (bool, error) {
	total := 0
	for _, n := range p.nodes {
		var varz struct{ MQTT struct{ Clients int } }
		if err := n.page("varz", &varz); err != nil {
			return false, err
		}
		total += varz.MQTT.Clients
	}
	return total == len(p.open), nil
}

// consumersIdle reports whether nats-server has sent what it has for the subscriptions of connected clients.
func (p *player) consumersIdle() (bool, error) {
	var jsz struct {
		Accounts []struct {
			Streams []struct {
				Consumers []struct {
					Bound   bool `json:"push_bound"`
					Pending int  `json:"num_pending"`
				} `json:"consumer_detail"`
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := p.nodes[0].page("jsz?consumers=true", &jsz); err != nil {
		return false, err
	}
	for _, account := range jsz.Accounts {
		for _, stream := range account.Streams {
			for _, c := range stream.Consumers {
				if c.Bound && c.Pending > 0 {
					return false, nil
				}
			}
		}
	}
	return true, nil
}

var monitoring = &http.Client{Timeout: answerWithin}

func (n node) page(path string, into any) error {
	resp, err := monitoring.Get(fmt.Sprintf("http://127.0.0.1:%d/%s", n.HTTP, path))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}
