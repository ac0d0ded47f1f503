package mqttdiffer

import (
	"fmt"
	"strings"
)

type verb string

const (
	connect     verb = "connect"
	disconnect  verb = "disconnect"
	drop        verb = "drop" // closes the socket without DISCONNECT
	violate     verb = "violate"
	subscribe   verb = "subscribe"
	unsubscribe verb = "unsubscribe"
	publish     verb = "publish"
	release     verb = "release" // sends PUBREL
	acknowledge verb = "ack"     // sends the acknowledgements that have been withheld
)

// Clients have roles, so that the outcome of a step does not depend on a free choice of the server.
const (
	plainClients = "ABC" // their filters never overlap
	overlapping  = "O"   // its filters may overlap; it acknowledges at once, and copies of a message count as one
	members      = "XY"  // they only have shared subscriptions, and count as one receiver
	inspector    = "Z"   // reads the retained messages at the end
)

// step is one action of a client. Each verb uses only some of the fields.
type step struct {
	verb   verb
	client string

	server    int // modulo the number of servers
	version   byte
	clean     bool
	kept      bool   // the session outlives the connection
	withholds string // "acks", or "pubcomp" for the last packet of QoS 2 only
	window    int    // Receive Maximum
	small     bool   // the Maximum Packet Size is too small for a large message
	aliases   bool   // the server may use topic aliases
	willDelay bool   // longer than any case

	withWill bool // DISCONNECT asks for the will
	ends     bool // DISCONNECT sets the session expiry to 0

	filters []filter
	subID   int

	message    *message // of a publish, or the will
	id         int      // packet id
	dup        bool
	unreleased bool // PUBREL is left to a later step
	alias      int
	burst      int // so many more messages follow without waiting

	violation string
}

type filter struct {
	text        string
	qos         byte
	noLocal     bool
	asPublished bool
	handling    byte
}

type message struct {
	topic, payload string
	qos            byte
	retain         bool
	large          bool
	properties     []property
}

// words collects the parts of a line.
type words []string

// add appends a word if its value is set. A number or text follows the word after "=".
func (w *words) add(name string, value any) {
	switch value {
	case false, 0, byte(0), "":
	case true:
		*w = append(*w, name)
	default:
		*w = append(*w, fmt.Sprintf("%s=%v", name, value))
	}
}

func (w words) String() string { return strings.Join(w, " ") }

func (s step) String() string {
	w := words{string(s.verb), s.client}
	if s.verb == connect {
		w = append(w, s.settings()...)
		w.add("server", s.server)
		w.add("will-delay", s.willDelay)
		w.add("will", s.message != nil)
	}
	for _, f := range s.filters {
		w = append(w, f.text)
		if s.verb == subscribe {
			w = append(w, fmt.Sprint("qos=", f.qos))
		}
		w.add("no-local", f.noLocal)
		w.add("as-published", f.asPublished)
		w.add("retain-handling", f.handling)
	}
	if m := s.message; m != nil {
		w = append(w, fmt.Sprintf("%s %q qos=%d", m.topic, m.payload, m.qos))
		w.add("retain", m.retain)
		w.add("large", m.large)
		for _, p := range m.properties {
			w = append(w, p.String())
		}
	}
	w.add("with-will", s.withWill)
	w.add("ends-session", s.ends)
	w.add("sub-id", s.subID)
	w.add("id", s.id)
	w.add("dup", s.dup)
	w.add("unreleased", s.unreleased)
	w.add("alias", s.alias)
	w.add("burst", s.burst)
	w.add("by", s.violation)
	return w.String()
}

// settings describes the connection that a connect step opens.
func (s step) settings() words {
	w := words{fmt.Sprint("v", s.version)}
	w.add("clean", s.clean)
	w.add("kept", s.kept)
	w.add("withholds", s.withholds)
	w.add("window", s.window)
	w.add("small-packets", s.small)
	w.add("aliases", s.aliases)
	return w
}
