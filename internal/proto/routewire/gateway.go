package routewire

import (
	"crypto/sha256"
)

// GatewayInfo is the INFO between gateways: a server's description of itself, or a command. On routes, servers use it
// to tell their cluster about another one.
type GatewayInfo struct {
	ServerID     string   `json:"server_id"`
	ServerName   string   `json:"server_name"`
	Version      string   `json:"version"`
	Proto        int      `json:"proto"`
	GitCommit    string   `json:"git_commit,omitempty"`
	Go           string   `json:"go"`
	Host         string   `json:"host"`
	Port         int      `json:"port"`
	Headers      bool     `json:"headers"`
	AuthRequired bool     `json:"auth_required,omitempty"`
	TLSRequired  bool     `json:"tls_required,omitempty"`
	TLSVerify    bool     `json:"tls_verify,omitempty"`
	MaxPayload   int32    `json:"max_payload"`
	Compression  string   `json:"dunlin_compression,omitempty"` // only in Dunlin
	Gateway      string   `json:"gateway,omitempty"`            // name of the cluster
	URLs         []string `json:"gateway_urls,omitempty"`
	URL          string   `json:"gateway_url,omitempty"`
	Command      byte     `json:"gateway_cmd,omitempty"`
	Payload      []byte   `json:"gateway_cmd_payload,omitempty"` // name of an account
	NewReplies   bool     `json:"gateway_nrp,omitempty"`
	InterestOnly bool     `json:"gateway_iom,omitempty"`      // it never sends messages that were not asked for
	Dunlin       string   `json:"dunlin,omitempty"`           // Dunlin's own version
	PoolSize     int      `json:"dunlin_pool_size,omitempty"` // only in Dunlin; the size that is offered or agreed on
	PoolIdx      int      `json:"dunlin_pool_idx,omitempty"`
	Replicates   bool     `json:"dunlin_replicates,omitempty"`  // it shares streams with other Dunlin servers that set this
	Replication  bool     `json:"dunlin_replication,omitempty"` // the connection is only for that
}

// Traces reports whether the server continues the trace of a message.
func (i *GatewayInfo) Traces() bool { return i.Proto >= protoTracing }

// Commands of GatewayInfo.
const (
	CmdGossip   = 1 // Gateway and URLs describe another cluster
	CmdAllBegin = 2 // start of all interest in the account
	CmdAllEnd   = 3 // end of it: nothing else is wanted
	// CmdCompress exists only in Dunlin: everything that follows is compressed.
	CmdCompress = 100
)

// ParseGatewayInfo reads the argument of INFO. Unknown fields are ignored. The error is a
// *wire.Error.
func ParseGatewayInfo(arg []byte) (*GatewayInfo, error) { return decodeArg[GatewayInfo]("INFO", arg) }

// AppendGatewayInfo appends the INFO line of a gateway, which has no space before the line end.
func AppendGatewayInfo(dst []byte, info *GatewayInfo) []byte {
	return appendJSON(dst, "INFO ", info, "\r\n")
}

// AppendNoAccount appends an A- line.
func AppendNoAccount(dst []byte, account string) []byte {
	return append(append(append(dst, "A- "...), account...), '\r', '\n')
}

// When a request goes to another cluster, its reply subject can be prefixed with the place where the request was
// published: "_GR_.<cluster>.<server>.". Both are hashes of six characters.
const (
	viaPrefix = "_GR_."
	hashLen   = 6
	// ViaLen is the length of the prefix.
	ViaLen = len(viaPrefix) + 2*(hashLen+1)
)

// Returns reports whether subj has such a prefix.
func Returns(subj []byte) bool {
	return len(subj) > ViaLen && subj[0] == '_' && string(subj[:len(viaPrefix)]) == viaPrefix
}

// Via returns the prefix for the reply subjects of requests published at a server. Both arguments are hashes.
func Via(cluster, server string) string { return viaPrefix + cluster + "." + server + "." }

// ViaOf returns the parts of the prefix. Returns must be true for subj.
func ViaOf(subj []byte) (cluster, server []byte) {
	at := len(viaPrefix)
	return subj[at : at+hashLen], subj[at+hashLen+1 : at+2*hashLen+1]
}

const hashDigits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// Hash returns the hash of a cluster's name or a server's id for Via.
func Hash(name string) string {
	sum := sha256.Sum256([]byte(name))
	var out [hashLen]byte
	for i := range out {
		out[i] = hashDigits[int(sum[i])%len(hashDigits)]
	}
	return string(out[:])
}
