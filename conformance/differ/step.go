package differ

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Step is one action of a client.
type Step struct {
	Verb    verb
	Subject string
	Header  map[string]string
	Body    any // an object is sent as JSON, a string unchanged
	Nth     int // which of the pulled messages is acknowledged
	Batch   int // maximum number of messages for a pull; milliseconds to wait before a look
	User    string
	Queue   string
	Answers bool // the subscriber answers requests

	Server   string // in a topology, the one to which the client connects
	Declares *declaration
}

type verb uint8

const (
	ask  verb = iota // a request with one response
	pull             // a request whose response consists of messages and a status
	ack              // acknowledges a pulled message
	look             // compares streams, messages and consumers

	serve     // starts both servers with a configuration
	subscribe // the subscription stays
	publish   // all subscribers report what they receive
	demand    // publishes with a reply subject

	declare     // adds to the accounts with which the servers of a topology start
	unsubscribe // ends a subscription
	disconnect  // closes a client
	gather      // compares the messages that have arrived since the last time
)

// Case is a sequence of steps.
type Case []Step

// object is a JSON object that is being built.
type object = map[string]any

func (s *Step) payload() []byte {
	switch body := s.Body.(type) {
	case nil:
		return nil
	case string:
		return []byte(body)
	}
	return encoded(s.Body)
}

// encoded returns v as JSON. json.Marshal would escape <, which configuration files do not support.
func encoded(v any) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(err) // everything generated here can be encoded
	}
	return bytes.TrimSpace(b.Bytes())
}

// String returns the step in the syntax of this module's scripts.
func (s *Step) String() string {
	if s.Server != "" && s.usesStreams() {
		return s.who() + ": " + s.action()
	}
	return s.action()
}

func (s *Step) usesStreams() bool { return s.Verb < serve }

// who names the client of a step.
func (s *Step) who() string {
	if s.Server == "" {
		return s.User
	}
	return s.User + " on " + s.Server
}

func (s *Step) action() string {
	switch s.Verb {
	case look:
		return "look"
	case ack:
		return fmt.Sprintf("ack message %d with %s", s.Nth, s.payload())
	}
	if s.Verb >= serve {
		return strings.TrimSpace(s.client())
	}
	text := "ask C "
	if s.Verb == pull {
		text = "pull "
	}
	text += s.Subject + " "
	for _, key := range slices.Sorted(maps.Keys(s.Header)) {
		text += "(" + key + ": " + s.Header[key] + ")"
	}
	return strings.TrimSpace(text + " " + string(s.payload()))
}

func (s *Step) client() string {
	switch {
	case s.Verb == serve:
		return "serve " + string(s.payload())
	case s.Verb == declare:
		return s.Declares.describe(s)
	case s.Verb == gather:
		return "gather"
	case s.Verb == unsubscribe:
		return s.who() + " unsubscribes from " + s.Subject
	case s.Verb == disconnect:
		return s.who() + " disconnects"
	case s.Verb == publish:
		return s.who() + " publishes to " + s.Subject + " " + string(s.payload())
	case s.Verb == demand:
		return s.who() + " requests " + s.Subject + " " + string(s.payload())
	case s.Answers:
		return s.who() + " answers " + s.Subject + " " + s.Queue
	}
	return s.who() + " subscribes to " + s.Subject + " " + s.Queue
}

func (c Case) String() string {
	var b strings.Builder
	for i := range c {
		fmt.Fprintf(&b, "    %s\n", c[i].String())
	}
	return b.String()
}

// kind describes the request without the names in it: STREAM.CREATE, publish.
func (s *Step) kind() string {
	switch s.Verb {
	case look:
		return "look"
	case ack:
		return "ack"
	case pull:
		return "pull"
	case serve:
		return "configuration"
	case declare, unsubscribe, disconnect, gather:
		return "messages"
	case subscribe, publish, demand:
		return [...]string{"subscribe", "publish", "request"}[s.Verb-subscribe]
	}
	rest, ok := strings.CutPrefix(s.Subject, "$JS.API.")
	if !ok {
		return "publish"
	}
	var kept []string
	for _, token := range strings.Split(rest, ".") {
		if len(token) > 2 && token == strings.ToUpper(token) {
			kept = append(kept, token)
		}
	}
	return strings.Join(kept, ".")
}
