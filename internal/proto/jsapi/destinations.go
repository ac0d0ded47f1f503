package jsapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"dunlin/internal/proto/subject"
)

// Destination is a subject that a request makes the server publish to.
type Destination struct {
	Setting string // where the request names it; no two destinations of a request have the same
	Subject string // it has wildcards if the server chooses a part of it
	Use     Use
	Queue   string   // for Delivers: the queue group of the subscribers
	Instead []string // for Requests: other requests that give their sender at least the same access
	// Reserved means that no user may choose it, whatever the permissions.
	Reserved bool
}

// Use is what the server does at a destination. It decides which permission the user needs.
type Use uint8

const (
	Publishes Use = iota // for others: the user must be allowed to publish there
	Delivers             // perhaps for the user: permission to subscribe is enough, unless a stream stores the subject
	Responds             // like Delivers, for messages that have no subject of their own
	Requests             // an API call: the user must be allowed to make it
)

// SettingDeliver is the Setting of the deliver subject of a consumer or a snapshot.
const SettingDeliver = "deliver_subject"

// IsReserved reports whether subj belongs to the servers, so that a user may not make one publish there. A wildcard
// counts as an ordinary token.
func IsReserved(subj string) bool {
	first, rest, _ := strings.Cut(subj, ".")
	switch first {
	case "_R_", "_GR_", "$GR", "$NRG", "$SYS", "$MQTT":
		return rest != ""
	case "$JS":
		switch second, call, _ := strings.Cut(rest, "."); second {
		case "API", "ACK", "FC", "SNAPSHOT", "EVENT":
			return true
		default: // a domain, whose buckets are written through its API prefix
			return call == "API" || strings.HasPrefix(call, "API.") && !InBucket(call[len("API."):])
		}
	}
	return false
}

// IsInbox reports whether subj has one of the prefixes under which clients and servers receive responses by default.
func IsInbox(subj []byte) bool {
	has := func(prefix string) bool { return len(subj) >= len(prefix) && string(subj[:len(prefix)]) == prefix }
	return has("_INBOX") || has("_R_.") || has("$JSC.") || has("$JS.M.") || has("$JS.S.") || has("$SYS._INBOX.") || has("$MQTT.reply.")
}

// WholeBucket returns the pattern for all subjects of the key-value or object bucket that subj belongs to, or nil.
func WholeBucket(subj []byte) []byte {
	if len(subj) == 0 || subj[0] != '$' {
		return nil
	}
	at := DomainLen(string(subj))
	tokens := bytes.SplitN(subj[at:], dot, 3)
	if kind := string(tokens[0]); len(tokens) < 3 || kind != "$KV" && kind != "$O" && kind != "$OBJ" {
		return nil
	}
	return append(bytes.Clone(subj[:len(subj)-len(tokens[2])]), subject.Rest)
}

// Configures reports whether subj is a call whose body may name destinations, in any domain. Every acknowledgement and
// pull passes here, so it only compares slices of constant length, which need no calls.
func Configures(subj []byte) bool {
	if len(subj) < len(apiPrefix) || string(subj[:len(apiRoot)]) != apiRoot {
		return false
	}
	verb := subj[len(apiPrefix):]
	if string(subj[:len(apiPrefix)]) != apiPrefix {
		if string(subj[:len(ackRoot)]) == ackRoot && !bytes.HasPrefix(verb, []byte("API.")) { // "ACK" may be a domain
			return false
		}
		_, verb, _ = bytes.Cut(subj, []byte(".API."))
	}
	const distinct = len("CONSUMER.CRE") // enough to tell these calls from all others
	if len(verb) < distinct {
		return false
	}
	switch string(verb[:distinct]) {
	case "STREAM.CREAT", "STREAM.UPDAT", "STREAM.RESTO", "STREAM.SNAPS", "CONSUMER.CRE", "CONSUMER.DUR":
		return true
	}
	return false
}

// Destinations returns the destinations in the body of a call. api is the prefix at which its sender reaches the API,
// such as "$JS.API.".
func Destinations(call Call, api string, body []byte) []Destination {
	// This has to find whatever Decode finds, strict or not. Reporting errors is left to the server that executes the call.
	decode := func(into any) { _ = json.NewDecoder(bytes.NewReader(body)).Decode(into) }
	switch call {
	case StreamCreate, StreamUpdate:
		var q StreamConfigRequest
		decode(&q)
		return q.Destinations(api)
	case StreamRestore:
		var q RestoreRequest
		decode(&q)
		return q.Config.Destinations(api)
	case StreamSnapshot:
		var q SnapshotRequest
		decode(&q)
		return q.Destinations()
	case ConsumerCreate, ConsumerDurableCreate:
		var q CreateConsumerRequest
		decode(&q)
		return q.Config.Destinations(q.Stream)
	}
	return nil
}

// Destinations returns where the snapshot is sent.
func (q *SnapshotRequest) Destinations() []Destination {
	return appendDestination(nil, "", Destination{Setting: SettingDeliver, Subject: q.DeliverSubject, Use: Delivers})
}

// Destinations returns where a consumer of the stream publishes.
func (c *ConsumerConfig) Destinations(stream string) []Destination {
	list := appendDestination(nil, stream, Destination{Setting: SettingDeliver, Subject: c.DeliverSubject, Use: Delivers, Queue: c.DeliverGroup})
	return appendDestination(list, stream, Destination{Setting: MetaDeadLetter, Subject: c.Metadata[MetaDeadLetter]})
}

// Destinations returns where the stream publishes, and makes others publish. api is the prefix of the API for streams
// of the same account and domain.
func (c *StreamConfig) Destinations(api string) []Destination {
	list := appendDestination(nil, c.Name, Destination{Setting: MetaDeadLetter, Subject: c.Metadata[MetaDeadLetter]})
	if r := c.Republish; r != nil {
		list = appendDestination(list, c.Name, Destination{Setting: "republish", Subject: transformPattern(cmp.Or(c.implicitRepublish(), r.Destination))})
	}
	list = c.Mirror.appendDestinations(list, "mirror", api)
	for i, s := range c.Sources {
		list = s.appendDestinations(list, fmt.Sprintf("sources[%d]", i), api)
	}
	return list
}

// appendDestination appends d, unless it is not set. The streams of MQTT may use its subjects: servers create them and
// their consumers through the API, also across leaf node connections.
func appendDestination(list []Destination, stream string, d Destination) []Destination {
	if d.Subject == "" || strings.HasPrefix(stream, "$MQTT_") && strings.HasPrefix(d.Subject, "$MQTT.") {
		return list
	}
	d.Reserved = IsReserved(d.Subject)
	return append(list, d)
}

// appendDestinations appends the request with which the server starts to read the other stream, and the subjects at
// which it then receives the messages. A user who may update that stream could get at its messages anyway.
func (s *StreamSource) appendDestinations(list []Destination, setting, api string) []Destination {
	if s == nil {
		return list
	}
	read := Destination{Setting: setting, Use: Requests}
	if e := s.External; e != nil && e.APIPrefix != "" {
		api = e.APIPrefix + "."
		to, ok := ParseAddress(api + AccountInfo.String())
		read.Reserved = IsReserved(api+AccountInfo.String()) && (!ok || to.Call != AccountInfo)
	}
	call := func(c Call) string { return api + c.String() + "." + s.Name }
	read.Instead = []string{call(StreamUpdate)}
	if s.Consumer != nil {
		read.Subject = call(ConsumerReset) + "." + s.Consumer.Name
		return append(list, read)
	}
	read.Subject = call(ConsumerCreate) + ".*" // the server chooses the name
	read.Instead = append(read.Instead, call(ConsumerCreate), read.Subject)
	if len(s.SubjectTransforms) == 0 {
		list = append(list, read.withFilter(s.FilterSubject))
	}
	for i, t := range s.SubjectTransforms { // one for each, so that an update cannot add a filter unchecked
		read.Setting = fmt.Sprintf("%s.subject_transforms[%d]", setting, i)
		list = append(list, read.withFilter(t.Source))
	}
	if e := s.External; e != nil && e.DeliverPrefix != "" {
		list = appendDestination(list, "", Destination{Setting: setting + ".external.deliver", Subject: e.DeliverPrefix + ".*", Use: Delivers})
	}
	return list
}

// withFilter returns a request to create a consumer with a filter, which may be empty.
func (d Destination) withFilter(filter string) Destination {
	if filter != "" {
		d.Subject += "." + filter
	}
	return d
}

// transformPattern returns a pattern that matches every result of a subject transform with this destination.
func transformPattern(destination string) string {
	tokens := strings.Split(destination, ".")
	for i, token := range tokens {
		isCall := strings.HasPrefix(token, "{{") && strings.HasSuffix(token, "}}")
		if lower := strings.ToLower(token); isCall && (strings.Contains(lower, "split") || strings.Contains(lower, "slice")) {
			return strings.Join(append(tokens[:i], string(subject.Rest)), ".") // these return any number of tokens
		}
		number, numbered := strings.CutPrefix(token, "$")
		if _, err := strconv.Atoi(number); isCall || numbered && err == nil {
			tokens[i] = string(subject.Any)
		}
	}
	return strings.Join(tokens, ".")
}
