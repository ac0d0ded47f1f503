package mqttdiffer

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// The second level of every topic is the namespace, which leaves the first one free for wildcards and for $.
var (
	topics = []string{"r/@/a", "r/@/a", "r/@/a/b", "r/@/c", "r/@", "r/@/a/", "r/@//b", "r/@/v1.2", "$r/@/a", "/@/a",
		"r/@/a b", "r/@/*", "r/@/ü"}
	filters = []string{"r/@/a", "r/@/a", "r/@/+", "r/@/#", "r/@/a/#", "r/@/c", "r/@/+/b", "r/@/a/+", "r/@", "+/@/a", "+/@/#",
		"$r/@/#", "r/@/v1.2", "r/@/a b", "r/@/*"}
	properties = []property{
		{id: payloadFormat, number: 1}, {id: messageExpiry, number: longSeconds}, {id: contentType, text: "text/plain; a=b"},
		{id: responseTopic, text: "answers/v1.2/a b"}, {id: correlation, text: "\x00\xff\r\n"},
		{id: userProperty, text: "k", value: "1"}, {id: userProperty, text: "b", value: ""},
		{id: userProperty, text: "k", value: " ü: 2 "}, {id: userProperty, text: "Nats-Msg-Id", value: "x"},
		{id: userProperty, text: "a b:", value: "="}, {id: userProperty, text: "Nmqtt-Pub", value: "2"},
	}
)

const stepsPerCase = 45

// noRetained is the Retain Handling of shared subscriptions. mosquitto would send them retained messages otherwise.
const noRetained = 2

// mixedGroup is the group whose members subscribe with different QoS.
const mixedGroup = 3

// generator draws steps without regard to the state of the clients. plan leaves out those that are impossible.
type generator struct {
	*rand.Rand
	v5              bool // clients may also use MQTT 5 and 3.1
	clients         string
	topics, filters []string // the few that this case uses, so that they meet
	versions        map[string]byte
	published       []step
	count           int
}

// generate returns the steps of a seed.
func generate(seed uint64, v5 bool) (steps []step) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), v5: v5, versions: map[string]byte{}}
	g.clients = pick(g, "AB", "AB", "ABC", "AO", "ABO")
	if v5 && g.chance(25) {
		g.clients = "A" + members
	}
	g.topics, g.filters = []string{"r/@/a"}, []string{pick(g, "r/@/a", "r/@/+", "r/@/#")}
	for range 1 + g.IntN(3) {
		g.topics, g.filters = append(g.topics, pick(g, topics...)), append(g.filters, pick(g, filters...))
	}
	for _, client := range g.clients {
		steps = append(steps, g.connect(string(client)))
	}
	for len(steps) < stepsPerCase {
		s := g.step(pick(g, strings.Split(g.clients, "")...))
		steps = append(steps, s)
		if s.verb != disconnect && s.verb != drop && s.verb != violate {
			continue
		}
		for range g.IntN(3) { // while the client is away
			steps = append(steps, g.publish(pick(g, strings.Split(g.clients, "")...)))
		}
		steps = append(steps, g.connect(s.client))
	}
	return steps
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

// extra decides whether a client uses a feature of MQTT 5.
func (g *generator) extra(client string, percent int) bool {
	return g.versions[client] == v5 && g.chance(percent)
}

func (g *generator) step(client string) step {
	switch n := g.IntN(100); {
	case n < 6:
		return g.connect(client)
	case n < 11:
		return step{verb: disconnect, client: client, withWill: g.extra(client, 25), ends: g.extra(client, 20)}
	case n < 17:
		return step{verb: drop, client: client}
	case n < 18:
		return step{verb: violate, client: client, violation: pick(g, violations...)}
	case n < 42:
		return g.subscribe(client)
	case n < 48:
		s := step{verb: unsubscribe, client: client}
		for _, f := range g.subscribe(client).filters {
			s.filters = append(s.filters, filter{text: f.text})
		}
		return s
	case n < 55:
		return step{verb: acknowledge, client: client}
	case n < 60:
		return step{verb: release, client: client, id: 1 + g.IntN(2)}
	case n < 66 && len(g.published) > 0: // a repetition, or a new message with the same packet id and payload
		s := g.published[max(0, len(g.published)-1-g.IntN(3))]
		s.dup = s.message.qos > 0 && g.chance(70)
		return s
	}
	return g.publish(client)
}

func (g *generator) connect(client string) step {
	member := strings.Contains(members, client)
	if g.versions[client] == 0 || g.chance(10) {
		g.versions[client] = v311
		if member || g.v5 && g.chance(75) {
			g.versions[client] = v5
		} else if g.v5 && g.chance(25) {
			g.versions[client] = v31
		}
	}
	s := step{verb: connect, client: client, server: g.IntN(6), version: g.versions[client], clean: member || g.chance(25)}
	s.kept = !s.clean
	if !member && g.extra(client, 25) {
		s.kept = !s.kept
	}
	if strings.Contains(plainClients, client) {
		s.withholds = pick(g, "", "", "", "acks", "acks", "pubcomp")
		if g.extra(client, 25) {
			s.window = 1 + g.IntN(3)
		}
	}
	s.small, s.aliases = !member && g.extra(client, 10), g.extra(client, 30)
	if g.chance(35) {
		s.message, s.willDelay = g.message(client), g.extra(client, 20)
	}
	return s
}

func (g *generator) subscribe(client string) step {
	s := step{verb: subscribe, client: client}
	if strings.Contains(members, client) { // the identifier tells the groups apart
		group, at := g.IntN(mixedGroup+1), g.IntN(2)
		f := filter{text: fmt.Sprintf("$share/g%d/%s", group, g.filters[at]), qos: byte(group), handling: noRetained}
		if g.filters[at] == g.filters[0] {
			at = 0
		}
		if group == mixedGroup {
			f.qos = byte(g.IntN(3))
		}
		s.filters, s.subID = []filter{f}, 10*(at+1)+group
		return s
	}
	for len(s.filters) == 0 || client != overlapping && g.chance(15) {
		f := filter{text: pick(g, g.filters...), qos: byte(g.IntN(3)), asPublished: g.extra(client, 25)}
		if g.extra(client, 30) {
			f.handling = byte(1 + g.IntN(2))
		}
		if client != overlapping && g.extra(client, 10) {
			f.text, f.handling = "$share/"+client+"/"+f.text, noRetained // a group of one, whose session may be kept
		} else {
			f.noLocal = g.extra(client, 20)
		}
		s.filters = append(s.filters, f)
	}
	if g.extra(client, 50) {
		s.subID = pick(g, 1, 2, 3, 200, 268_435_455)
	}
	return s
}

func (g *generator) publish(client string) step {
	s := step{verb: publish, client: client, message: g.message(client)}
	if s.message.qos > 0 {
		s.id = 1 + g.IntN(2)
	}
	if g.extra(client, 20) {
		s.alias = 1 + g.IntN(2)
	}
	if s.unreleased = s.message.qos == 2 && g.chance(30); !s.unreleased && g.chance(15) {
		s.burst = 1 + g.IntN(4)
	}
	g.published = append(g.published, s)
	return s
}

func (g *generator) message(client string) *message {
	g.count++
	m := &message{topic: pick(g, g.topics...), payload: fmt.Sprint("m", g.count), qos: byte(g.IntN(3)), retain: g.chance(30)}
	if g.chance(4) || m.retain && g.chance(15) {
		m.payload = ""
	} else {
		m.large = g.chance(8)
	}
	if g.extra(client, 35) {
		for _, p := range properties {
			if g.chance(25) {
				m.properties = append(m.properties, p)
			}
		}
	}
	return m
}
