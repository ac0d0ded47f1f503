package routewire

import (
	"encoding/json"
	"errors"

	"dunlin/internal/proto/wire"
)

// Info is the INFO on a route: a server's description of itself, or of another server. The fields are in the order in
// which they are sent.
type Info struct {
	ServerID       string    `json:"server_id"`
	ServerName     string    `json:"server_name"`
	Version        string    `json:"version"`
	Proto          int       `json:"proto"`
	GitCommit      string    `json:"git_commit,omitempty"`
	Go             string    `json:"go"`
	Host           string    `json:"host"`
	Port           int       `json:"port"`
	Headers        bool      `json:"headers"`
	AuthRequired   bool      `json:"auth_required,omitempty"`
	TLSRequired    bool      `json:"tls_required,omitempty"`
	TLSVerify      bool      `json:"tls_verify,omitempty"`
	MaxPayload     int32     `json:"max_payload"`
	JetStream      bool      `json:"jetstream,omitempty"`
	IP             string    `json:"ip,omitempty"`
	Nonce          string    `json:"nonce,omitempty"`
	Cluster        string    `json:"cluster,omitempty"`
	ClusterDynamic bool      `json:"cluster_dynamic,omitempty"`
	Domain         string    `json:"domain,omitempty"`
	ConnectURLs    []string  `json:"connect_urls,omitempty"`
	WSConnectURLs  []string  `json:"ws_connect_urls,omitempty"`
	MQTTURLs       []string  `json:"mqtt_connect_urls,omitempty"` // nats-server has no such field
	LameDuckMode   bool      `json:"ldm,omitempty"`
	Compression    string    `json:"compression,omitempty"`
	Import         *Subjects `json:"import,omitempty"`
	Export         *Subjects `json:"export,omitempty"`
	LNOC           bool      `json:"lnoc,omitempty"`
	LNOCU          bool      `json:"lnocu,omitempty"`
	LN             bool      `json:"ln,omitempty"`
	InfoOnConnect  bool      `json:"info_on_connect,omitempty"`
	PoolSize       int       `json:"route_pool_size,omitempty"`
	PoolIdx        int       `json:"route_pool_idx,omitempty"`
	Account        string    `json:"route_account,omitempty"`
	AccAddReqID    string    `json:"route_acc_add_reqid,omitempty"`
	GossipMode     byte      `json:"gossip_mode,omitempty"`
	ClientID       uint64    `json:"client_id,omitempty"` // only on the ports for clients and leaf nodes
	Gateway        string    `json:"gateway,omitempty"`
	GatewayURLs    []string  `json:"gateway_urls,omitempty"`
	GatewayURL     string    `json:"gateway_url,omitempty"`
	LeafNodeURLs   []string  `json:"leafnode_urls,omitempty"`
	Dunlin         string    `json:"dunlin,omitempty"` // Dunlin's own version
	// DunlinTraces: it traces messages. The first version announced the protocol level without supporting it.
	DunlinTraces bool `json:"dunlin_traces,omitempty"`
	// Replicates: it shares streams with other Dunlin servers that set this.
	Replicates bool `json:"dunlin_replicates,omitempty"`
	// CoreOnly: it is configured without streams.
	CoreOnly bool `json:"dunlin_core_only,omitempty"`
}

// Subjects are the allowed and denied subjects of permissions. If none is allowed explicitly, all are.
type Subjects struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

// Connect is the first message of the server that has dialled.
type Connect struct {
	Echo           bool   `json:"echo"`
	Verbose        bool   `json:"verbose"`
	Pedantic       bool   `json:"pedantic"`
	User           string `json:"user,omitempty"`
	Pass           string `json:"pass,omitempty"`
	TLSRequired    bool   `json:"tls_required"`
	Headers        bool   `json:"headers"`
	Name           string `json:"name"` // the server's id
	Cluster        string `json:"cluster"`
	ClusterDynamic bool   `json:"cluster_dynamic,omitempty"`
	LNOC           bool   `json:"lnoc,omitempty"`
	LN             bool   `json:"ln,omitempty"`
	Gateway        string `json:"gateway,omitempty"`

	Lang string `json:"lang,omitempty"` // set by clients, not by servers
}

// ParseInfo reads the argument of INFO. Unknown fields are ignored. The error
// is a *wire.Error.
func ParseInfo(arg []byte) (*Info, error) { return decodeArg[Info]("INFO", arg) }

// ParseConnect reads the argument of CONNECT. The error is a *wire.Error.
func ParseConnect(arg []byte) (*Connect, error) { return decodeArg[Connect]("CONNECT", arg) }

// decodeArg reads the argument of an operation.
func decodeArg[T any](verb string, arg []byte) (*T, error) {
	v := new(T)
	if err := decode(arg, v); err != nil {
		return nil, &wire.Error{Detail: verb + ": " + err.Error()}
	}
	return v, nil
}

func decode(arg []byte, into any) error {
	if len(arg) == 0 || arg[0] != '{' {
		return errors.New("the argument is not a JSON object")
	}
	return wire.DecodeJSON(arg, into)
}

// protoTracing is the first protocol level with message tracing.
const protoTracing = 3

// Traces reports whether the server continues the trace of a message.
func (i *Info) Traces() bool { return i.Proto >= protoTracing && (i.Dunlin == "" || i.DunlinTraces) }

// AppendInfo appends the INFO line, with a space before the line end like nats-server.
func AppendInfo(dst []byte, info *Info) []byte { return appendJSON(dst, "INFO ", info, " \r\n") }

// AppendConnect appends the CONNECT line.
func AppendConnect(dst []byte, c *Connect) []byte { return appendJSON(dst, "CONNECT ", c, "\r\n") }

func appendJSON(dst []byte, verb string, v any, end string) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic(err) // only strings, numbers and booleans
	}
	dst = append(append(dst, verb...), body...)
	return append(dst, end...)
}
