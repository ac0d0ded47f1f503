package sysapi

import (
	"encoding/json"
	"time"
)

// Types of events.
const (
	TypeConnect    = "io.nats.server.advisory.v1.client_connect"
	TypeDisconnect = "io.nats.server.advisory.v1.client_disconnect"
	TypeConns      = "io.nats.server.advisory.v1.account_connections"

	TypeThrottled          = "io.dunlin.server.advisory.v1.account_throttled"
	TypeCertificateRefused = "io.nats.server.advisory.v1.ocsp_peer_reject"
	TypeCertificateInvalid = "io.nats.server.advisory.v1.ocsp_peer_link_invalid"
)

// Flags of a server. CanStreams means that it has JetStream. nats-server then sets two more, about how servers
// replicate streams. One of them is CanSnapshot.
const (
	CanStreams  = 1
	CanSnapshot = 2
)

// ServerInfo describes the server that sent an event or response. Receivers ignore it unless Seq is higher than before.
type ServerInfo struct {
	Name         string    `json:"name"`
	Host         string    `json:"host"`
	ID           string    `json:"id"`
	Cluster      string    `json:"cluster,omitempty"`
	Domain       string    `json:"domain,omitempty"`
	Version      string    `json:"ver"`
	Tags         []string  `json:"tags,omitempty"`
	Metadata     TextMap   `json:"metadata,omitempty"`
	FeatureFlags Flags     `json:"feature_flags,omitempty"`
	JetStream    bool      `json:"jetstream"`
	Flags        uint64    `json:"flags"` // what the server can do
	Seq          uint64    `json:"seq"`
	Time         time.Time `json:"time"`
}

// ServerID is the response of IDZ.
type ServerID struct {
	Name string `json:"name"`
	Host string `json:"host"`
	ID   string `json:"id"`
}

// Event is the common part of all events with a type.
type Event struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
}

// LeafConnectEvent reports that a leaf node has connected to an account.
type LeafConnectEvent struct {
	Server  *ServerInfo `json:"server"`
	Account string      `json:"acc"`
}

// ConnectEvent reports that a client has logged in.
type ConnectEvent struct {
	Event
	Server *ServerInfo `json:"server"`
	Client ClientInfo  `json:"client"`
}

// DisconnectEvent reports that a client has disconnected or was refused. Sent is what the client has sent.
type DisconnectEvent struct {
	Event
	Server   *ServerInfo `json:"server"`
	Client   ClientInfo  `json:"client"`
	Sent     MsgBytes    `json:"sent"`
	Received MsgBytes    `json:"received"`
	Reason   string      `json:"reason"`
}

// ThrottledEvent reports that an account's rate limits are slowing down its clients.
type ThrottledEvent struct {
	Event
	Server  *ServerInfo `json:"server"`
	Account string      `json:"acc"`
	Name    string      `json:"name"`
	Throttled
}

// CertificateEvent reports that the certificate of a client or another server has been revoked, or could not be
// checked. Link is the certificate in the chain that caused the problem. If it is missing, a connection of Kind was
// refused.
type CertificateEvent struct {
	Event
	Kind   string           `json:"kind,omitempty"`
	Link   *CertificateInfo `json:"link,omitempty"`
	Peer   *CertificateInfo `json:"peer"`
	Server *ServerInfo      `json:"server"`
	Reason string           `json:"reason"`
}

// CertificateInfo describes a certificate.
type CertificateInfo struct {
	Subject     string `json:"subject,omitempty"`
	Issuer      string `json:"issuer,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"` // SHA-256 of Raw, in base64
	Raw         []byte `json:"raw,omitempty"`
}

// ConnsEvent reports how many connections of an account a server has.
type ConnsEvent struct {
	Event
	Server *ServerInfo `json:"server"`
	AccountStat
}

// ConnsRequest asks for an account's ConnsEvent.
type ConnsRequest struct {
	Server  *ServerInfo `json:"server,omitempty"`
	Account string      `json:"acc"`
}

// StatszEvent is published regularly by each server, and is also the response of STATSZ.
type StatszEvent struct {
	Server *ServerInfo `json:"server"`
	Stats  Statsz      `json:"statsz"`
}

// Statsz contains a server's most important figures. For their units, see Varz.
type Statsz struct {
	Start               time.Time      `json:"start"`
	Mem                 int64          `json:"mem"`
	Cores               int            `json:"cores"`
	CPU                 float64        `json:"cpu"`
	Connections         int            `json:"connections"`
	TotalConnections    uint64         `json:"total_connections"`
	ActiveAccounts      int            `json:"active_accounts"`
	Subscriptions       uint32         `json:"subscriptions"`
	Sent                MsgBytes       `json:"sent"`
	SentToClients       MsgBytes       `json:"sent_to_clients"`
	Received            MsgBytes       `json:"received"`
	ReceivedFromClients MsgBytes       `json:"received_from_clients"`
	SlowConsumers       int64          `json:"slow_consumers"`
	SlowConsumerStats   *KindStats     `json:"slow_consumer_stats,omitempty"`
	StaleConnections    int64          `json:"stale_connections,omitempty"`
	StaleStats          *KindStats     `json:"stale_connection_stats,omitempty"`
	StalledClients      int64          `json:"stalled_clients,omitempty"`
	MovedClients        int64          `json:"moved_clients,omitempty"`
	EvensOut            bool           `json:"balance_clients,omitempty"` // it moves clients to servers that have fewer, and accepts theirs
	NearlyFull          bool           `json:"nearly_full,omitempty"`     // it accepts none, because it is close to max_connections
	Routes              []RouteStat    `json:"routes,omitempty"`
	Gateways            []GatewayStat  `json:"gateways,omitempty"`
	ActiveServers       int            `json:"active_servers,omitempty"`
	JetStream           *JetStreamVarz `json:"jetstream,omitempty"`
	MemLimit            int64          `json:"gomemlimit,omitempty"`
	MaxProcs            int            `json:"gomaxprocs,omitempty"`
}

// RouteStat is a connection to another server in Statsz.
type RouteStat struct {
	ID       uint64   `json:"rid"`
	Name     string   `json:"name,omitempty"`
	Sent     MsgBytes `json:"sent"`
	Received MsgBytes `json:"received"`
	Pending  int64    `json:"pending"`
}

// GatewayStat describes another cluster in Statsz: the connection to it, and the messages received on all connections
// from it.
type GatewayStat struct {
	ID       uint64   `json:"gwid"`
	Name     string   `json:"name"`
	Sent     MsgBytes `json:"sent"`
	Received MsgBytes `json:"received"`
	Inbound  int      `json:"inbound_connections"`
}

// Response is the response to most requests. It has either Data or Error. If the error occurred while the request was
// being processed, Data is null; otherwise it is omitted.
type Response struct {
	Server *ServerInfo     `json:"server"`
	Data   json.RawMessage `json:"data,omitempty"`
	Error  *ResponseError  `json:"error,omitempty"`
}

// ResponseError uses an HTTP status as Code.
type ResponseError struct {
	Code        int    `json:"code"`
	Description string `json:"description,omitempty"`
}

// ServerFilter is the part of a request that selects servers. Texts match a part of the name, unless Exact is set. A
// server must have all of the tags.
type ServerFilter struct {
	Name    string   `json:"server_name,omitempty"`
	Cluster string   `json:"cluster,omitempty"`
	Host    string   `json:"host,omitempty"`
	Exact   bool     `json:"exact_match,omitempty"`
	Tags    []string `json:"tags,omitempty"`
	Domain  string   `json:"domain,omitempty"`
}

// UserInfo is the response of $SYS.REQ.USER.INFO.
type UserInfo struct {
	User        string           `json:"user"`
	Account     string           `json:"account"`
	AccountName string           `json:"account_name,omitempty"`
	UserName    string           `json:"user_name,omitempty"` // from a JWT
	Permissions *UserPermissions `json:"permissions,omitempty"`
	Expires     time.Duration    `json:"expires,omitempty"`
}

// UserPermissions are the permissions of a user. A nil field allows everything.
type UserPermissions struct {
	Publish   *SubjectPermission  `json:"publish"`
	Subscribe *SubjectPermission  `json:"subscribe"`
	Responses *ResponsePermission `json:"responses,omitempty"`
}

// ResponsePermission says how a user may respond to requests.
type ResponsePermission struct {
	MaxMsgs int           `json:"max"`
	Expires time.Duration `json:"ttl"`
}

// Profile is the data of PROFILEZ. One of the two is empty.
type Profile struct {
	Profile []byte `json:"profile"`
	Error   string `json:"error"`
}

// SubsRequest asks how many client subscriptions an account has to a subject. Queue is nil for any. Always requests a
// response even if the number is 0: nats-server does not respond if the account has no clients.
type SubsRequest struct {
	Account string `json:"acc"`
	Subject string `json:"subject"`
	Queue   []byte `json:"queue,omitempty"`
	Always  bool   `json:"always,omitempty"`
}
