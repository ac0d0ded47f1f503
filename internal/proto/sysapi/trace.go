package sysapi

import "time"

// Trace is what one server has done with a traced message.
type Trace struct {
	Server  ServerInfo   `json:"server"`
	Request TraceRequest `json:"request"`
	Hops    int          `json:"hops,omitempty"` // number of other servers that received it
	Events  []any        `json:"events"`         // of the types below, in order
}

// TraceRequest is the traced message.
type TraceRequest struct {
	Header  map[string][]string `json:"header,omitempty"`
	MsgSize int                 `json:"msgsize,omitempty"`
}

// TraceEvent is the common part of all events in a trace.
type TraceEvent struct {
	Type string    `json:"type"`
	Time time.Time `json:"ts"`
}

// Types of the events.
const (
	TraceIn      = "in" // TraceIngress
	TraceMapped  = "sm" // TraceMapping
	TraceStream  = "se" // TraceExport
	TraceService = "si" // TraceImport
	TraceStored  = "js" // TraceKept
	TraceOut     = "eg" // TraceEgress
)

// TraceIngress says where the message came from.
type TraceIngress struct {
	TraceEvent
	Kind    int    `json:"kind"`
	CID     uint64 `json:"cid"`
	Name    string `json:"name,omitempty"`
	Account string `json:"acc"`
	Subject string `json:"subj"`
	Error   string `json:"error,omitempty"`
}

// TraceMapping says that the account's mappings have changed the subject.
type TraceMapping struct {
	TraceEvent
	To string `json:"to"`
}

// TraceExport says that the message belongs to a stream that another account imports.
type TraceExport struct {
	TraceEvent
	Account string `json:"acc"`
	To      string `json:"to"`
}

// TraceImport says that the message is for a service of another account.
type TraceImport struct {
	TraceEvent
	Account string `json:"acc"`
	From    string `json:"from"`
	To      string `json:"to"`
}

// TraceKept says that a JetStream stream receives the message.
type TraceKept struct {
	TraceEvent
	Stream  string `json:"stream"`
	Subject string `json:"subject"` // as it is stored
}

// TraceEgress says who got the message, or why it was not delivered. Account is set if it differs from the account of
// the message.
type TraceEgress struct {
	TraceEvent
	Kind    int    `json:"kind"`
	CID     uint64 `json:"cid"`
	Name    string `json:"name,omitempty"`
	Hop     string `json:"hop,omitempty"` // the TraceHop header sent to another server
	Account string `json:"acc,omitempty"`
	Subject string `json:"sub,omitempty"` // of the subscription
	Queue   string `json:"queue,omitempty"`
	Error   string `json:"error,omitempty"`
}

// Values of TraceEgress.Error.
const (
	TraceNoEcho       = "Not delivered because of no echo"
	TraceSubDenied    = "Not delivered because subscription denies this subject"
	TraceSubClosed    = "Not delivered because subscription is closed"
	TraceClientClosed = "Not delivered because client is closed"
	TraceSubExceeded  = "Not delivered because auto-unsubscribe exceeded"
	TraceSlow         = "Not delivered because fast producer not stalled and consumer is slow"
	TraceOnlyUnknown  = "Not delivered because remote does not support message tracing"
	TraceUnknown      = "Message delivered but remote does not support message tracing so no trace event generated from there"
)
