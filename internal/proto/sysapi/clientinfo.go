package sysapi

import "time"

// ClientInfo describes a client in events, and to services.
type ClientInfo struct {
	Start      *time.Time    `json:"start,omitempty"`
	Host       string        `json:"host,omitempty"`
	ID         uint64        `json:"id,omitempty"`
	Account    string        `json:"acc,omitempty"`
	Service    string        `json:"svc,omitempty"` // the account from which the request came
	User       string        `json:"user,omitempty"`
	Name       string        `json:"name,omitempty"`
	Lang       string        `json:"lang,omitempty"`
	Version    string        `json:"ver,omitempty"`
	RTT        time.Duration `json:"rtt,omitempty"`
	Server     string        `json:"server,omitempty"`
	Cluster    string        `json:"cluster,omitempty"`
	Alternates []string      `json:"alts,omitempty"` // other clusters, nearest first
	Stop       *time.Time    `json:"stop,omitempty"`
	JWT        string        `json:"jwt,omitempty"` // never a bearer token
	IssuerKey  string        `json:"issuer_key,omitempty"`
	NameTag    string        `json:"name_tag,omitempty"` // the name of the account in events, and of the user for services
	Tags       []string      `json:"tags,omitempty"`
	Kind       string        `json:"kind,omitempty"`
	ClientType string        `json:"client_type,omitempty"`
	MQTTClient string        `json:"client_id,omitempty"`
	Nonce      string        `json:"nonce,omitempty"`
}

// ServiceLatencyType is the type of a ServiceLatency.
const ServiceLatencyType = "io.nats.server.metric.v1.service_latency"

// ServiceLatency reports how long a service took to respond.
type ServiceLatency struct {
	Type      string              `json:"type"`
	ID        string              `json:"id"`
	Timestamp time.Time           `json:"timestamp"`
	Status    int                 `json:"status"`
	Error     string              `json:"description,omitempty"`
	Requestor *ClientInfo         `json:"requestor,omitempty"`
	Responder *ClientInfo         `json:"responder,omitempty"`
	Header    map[string][]string `json:"header,omitempty"` // the headers that requested the measurement
	Start     time.Time           `json:"start"`
	Service   time.Duration       `json:"service"`
	System    time.Duration       `json:"system"`
	Total     time.Duration       `json:"total"`
}

// HalfLatency is the part of a measurement that the service's server knows. It sends this to the requester's server,
// which knows the rest.
type HalfLatency struct {
	Account string         `json:"account"`
	Request string         `json:"req_id"` // the reply subject
	Half    ServiceLatency `json:"m2"`
}
