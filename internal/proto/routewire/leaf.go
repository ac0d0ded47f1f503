package routewire

import (
	"strconv"
	"time"

	"dunlin/internal/proto/wire"
)

// LeafInfo is the INFO between a leaf node and its hub. The hub sends it first, and again with ConnectInfo after
// accepting CONNECT.
type LeafInfo struct {
	ServerID      string    `json:"server_id"`
	ServerName    string    `json:"server_name"`
	Version       string    `json:"version"`
	Proto         int       `json:"proto"`
	GitCommit     string    `json:"git_commit,omitempty"`
	Go            string    `json:"go"`
	Host          string    `json:"host"`
	Port          int       `json:"port"`
	Headers       bool      `json:"headers"`
	AuthRequired  bool      `json:"auth_required,omitempty"`
	TLSRequired   bool      `json:"tls_required,omitempty"`
	TLSVerify     bool      `json:"tls_verify,omitempty"`
	MaxPayload    int32     `json:"max_payload"`
	JetStream     bool      `json:"jetstream,omitempty"`
	IP            string    `json:"ip,omitempty"`
	ClientID      uint64    `json:"client_id,omitempty"`
	Nonce         string    `json:"nonce,omitempty"`
	Cluster       string    `json:"cluster,omitempty"`
	Domain        string    `json:"domain,omitempty"`
	Compression   string    `json:"compression,omitempty"`
	ConnectInfo   bool      `json:"connect_info,omitempty"`
	RemoteAccount string    `json:"remote_account,omitempty"`
	IsSystem      bool      `json:"acc_is_sys,omitempty"`
	APILevel      int       `json:"api_lvl,omitempty"`
	InfoOnConnect bool      `json:"info_on_connect,omitempty"` // sent only by ports for leaf nodes
	Import        *Subjects `json:"import,omitempty"`          // what the leaf node may subscribe to
	Export        *Subjects `json:"export,omitempty"`          // what it may publish
	LeafNodeURLs  []string  `json:"leafnode_urls,omitzero"`
	WSConnectURLs []string  `json:"ws_connect_urls,omitempty"` // the same for leaf nodes that connect over WebSocket
	// Answers is how many responses to a request the leaf node may publish even if Export does not allow their subject,
	// and for how long. Only Dunlin sends it.
	Answers    int           `json:"answers,omitempty"`
	AnswersFor time.Duration `json:"answers_for,omitempty"`
	Dunlin     string        `json:"dunlin,omitempty"` // Dunlin's own version
}

// Traces reports whether the server continues the trace of a message.
func (i *LeafInfo) Traces() bool { return i.Proto >= protoTracing }

// ForLeaves reports whether the port that sent i is for leaf nodes.
func (i *LeafInfo) ForLeaves() bool { return i.InfoOnConnect || len(i.LeafNodeURLs) > 0 }

// LeafConnect is a leaf node's description of itself.
type LeafConnect struct {
	Version       string   `json:"version,omitempty"`
	Nkey          string   `json:"nkey,omitempty"`
	JWT           string   `json:"jwt,omitempty"`
	Sig           string   `json:"sig,omitempty"`
	User          string   `json:"user,omitempty"`
	Pass          string   `json:"pass,omitempty"`
	Token         string   `json:"auth_token,omitempty"`
	ServerID      string   `json:"server_id,omitempty"`
	Domain        string   `json:"domain,omitempty"`
	Name          string   `json:"name,omitempty"`
	Hub           bool     `json:"is_hub,omitempty"`
	Cluster       string   `json:"cluster,omitempty"`
	Headers       bool     `json:"headers,omitempty"`
	JetStream     bool     `json:"jetstream,omitempty"`
	DenyPub       []string `json:"deny_pub,omitempty"` // what the hub should not send
	Isolate       bool     `json:"isolate,omitempty"`
	Compression   string   `json:"compress_mode,omitempty"`
	Gateway       string   `json:"gateway,omitempty"` // set by gateways, not by leaf nodes
	RemoteAccount string   `json:"remote_account,omitempty"`
	Proto         int      `json:"protocol,omitempty"`
	Dunlin        string   `json:"dunlin,omitempty"`

	Lang string `json:"lang,omitempty"` // set by clients, not by servers
}

// Traces reports whether the server continues the trace of a message.
func (c *LeafConnect) Traces() bool { return c.Proto >= protoTracing }

// ParseLeafInfo reads the argument of INFO. Unknown fields are ignored. The error is a *wire.Error.
func ParseLeafInfo(arg []byte) (*LeafInfo, error) { return decodeArg[LeafInfo]("INFO", arg) }

// ParseLeafConnect reads the argument of CONNECT. The error is a *wire.Error.
func ParseLeafConnect(arg []byte) (*LeafConnect, error) {
	return decodeArg[LeafConnect]("CONNECT", arg)
}

// AppendLeafInfo appends the INFO line.
func AppendLeafInfo(dst []byte, info *LeafInfo) []byte {
	return appendJSON(dst, "INFO ", info, " \r\n")
}

// AppendLeafConnect appends the CONNECT line.
func AppendLeafConnect(dst []byte, c *LeafConnect) []byte {
	return appendJSON(dst, "CONNECT ", c, "\r\n")
}

// AppendOriginInterest appends LS+ on a route, or LS- if weight is 0, for the leaf nodes of the cluster origin.
func AppendOriginInterest(dst []byte, origin, account, subj, queue string, weight int) []byte {
	verb := "LS+ "
	if weight == 0 {
		verb = "LS- "
	}
	dst = appendNames(append(append(append(dst, verb...), origin...), ' '), account, subj, queue)
	if queue != "" && weight > 0 {
		dst = strconv.AppendInt(append(dst, ' '), int64(weight), 10)
	}
	return append(dst, '\r', '\n')
}

// AppendLeafInterest appends LS+, or LS- if weight is 0.
func AppendLeafInterest(dst []byte, subj, queue string, weight int) []byte {
	verb := "LS+ "
	if weight == 0 {
		verb = "LS- "
	}
	dst = appendNames(append(dst, verb...), "", subj, queue)
	if queue != "" && weight > 0 {
		dst = strconv.AppendInt(append(dst, ' '), int64(weight), 10)
	}
	return append(dst, '\r', '\n')
}

// AppendLeafMsg appends m for plain subscriptions and one member of each queue group. It adds at most MsgSize without
// an account.
func AppendLeafMsg(dst []byte, m *wire.Msg, queues []string) []byte {
	if m.Header > 0 {
		dst = append(dst, verbOfHMsg...)
	} else {
		dst = append(dst, verbOfLMsg...)
	}
	dst = append(append(dst, m.Subject...), ' ')
	if len(queues) == 0 {
		return append(dst, m.Tail...)
	}
	return appendQueues(dst, m, nil, queues, -1)
}
