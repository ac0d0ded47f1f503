package jsapi

import (
	"bytes"
	"encoding/json"

	"dunlin/internal/proto/wire"
)

// HdrDenied marks an API request whose sender may not publish to a destination in it. Its value is the name of the
// setting, and there is one field for each. The server that knows the sender adds it; the server that knows the current
// configuration decides whether to refuse the request. A client gains nothing by forging it.
const HdrDenied = "Dunlin-Denied"

// Destination is a subject that a configuration makes the server publish to.
type Destination struct{ Setting, Subject string }

// Configures reports whether subj is a call that has a stream's or consumer's configuration in its body, in any domain.
// Every acknowledgement and pull passes here, so it only compares slices of constant length, which need no calls.
func Configures(subj []byte) bool {
	if len(subj) < len(apiPrefix) || string(subj[:len(apiRoot)]) != apiRoot || string(subj[:len(ackRoot)]) == ackRoot {
		return false
	}
	verb := subj[len(apiPrefix):]
	if string(subj[:len(apiPrefix)]) != apiPrefix {
		_, verb, _ = bytes.Cut(subj, []byte(".API."))
	}
	const distinct = len("CONSUMER.CRE") // enough to tell these calls from all others
	if len(verb) < distinct {
		return false
	}
	switch string(verb[:distinct]) {
	case "STREAM.CREAT", "STREAM.UPDAT", "STREAM.RESTO", "CONSUMER.CRE", "CONSUMER.DUR":
		return true
	}
	return false
}

// Destinations returns the destinations in an API request that need the sender's publish permission.
func Destinations(subj string, body []byte) []Destination {
	to, ok := ParseAddress(subj)
	if !ok {
		return nil
	}
	// This has to find whatever Decode finds, strict or not. Reporting errors is left to the server that executes the call.
	decode := func(into any) { _ = json.NewDecoder(bytes.NewReader(body)).Decode(into) }
	var metadata map[string]string
	switch to.Call {
	case StreamCreate, StreamUpdate:
		var q StreamConfigRequest
		decode(&q)
		metadata = q.Metadata
	case StreamRestore:
		var q RestoreRequest
		decode(&q)
		metadata = q.Config.Metadata
	case ConsumerCreate, ConsumerDurableCreate:
		var q CreateConsumerRequest
		decode(&q)
		metadata = q.Config.Metadata
	}
	if metadata[MetaDeadLetter] == "" {
		return nil
	}
	return []Destination{{MetaDeadLetter, metadata[MetaDeadLetter]}}
}

// Deny returns header with HdrDenied for a setting. It writes a new header with that field first, so that a malformed
// one cannot hide the field.
func Deny(header []byte, setting string) []byte {
	out := []byte("NATS/1.0\r\n" + HdrDenied + ": " + setting + "\r\n")
	for name, value := range wire.Fields(header) {
		out = append(out, name+": "+value+"\r\n"...)
	}
	return append(out, "\r\n"...)
}

// Denied reports whether header has HdrDenied for a setting.
func Denied(header []byte, setting string) bool {
	for name, value := range wire.Fields(header) {
		if name == HdrDenied && value == setting {
			return true
		}
	}
	return false
}
