package config

import (
	"fmt"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/conflang"
)

// Account is one entry of the accounts block as far as this version uses it.
type Account struct {
	Name     string // not "" and not "$G"
	Nkey     string // public account nkey, "A..."; remembered for a later version
	Mappings []mapping.Rule
	// Limits; 0 or negative = none, server.Nothing = not even one.
	MaxConnections   int64 // at a time
	MaxSubscriptions int64 // of each connection
	MaxPayload       int64 // bytes of a message
	MaxLeafNodes     int64 // connected to this server
	// RateLimits are what may happen in a second. Without any, those of Options hold.
	RateLimits account.RateLimits `json:",omitzero"`
	// What other accounts may use of this one, and this one of others.
	Exports []*Export
	Imports []*Import
	// TraceDest is the subject for traces of messages that distributed tracing follows; "" = none.
	TraceDest     string
	TraceSampling int // percent of them; 0 = all
	// JetStream lets the account have streams, if the server has any. Where nobody declares
	// an account, the default one may; else only those may that say so.
	JetStream *AccountStreams
}

// AccountStreams is what an account may have. Of its limits, 0 and -1 are none.
type AccountStreams struct {
	MaxMemory          int64 // bytes of all streams; server.Nothing = none may be in memory
	MaxStorage         int64 // the same on disk
	MaxStreams         int
	MaxConsumers       int   // of a stream
	MaxAckPending      int   // of a consumer
	MemoryStreamBytes  int64 // of one stream
	StorageStreamBytes int64
	MaxBytesRequired   bool // each stream must say how large it may become
	// Tiers replace all of these, by how many replicas a stream has: "R3". Only JWTs of accounts have them.
	Tiers map[string]*AccountStreams `json:",omitempty"`
}

// Batches limits the atomic batches that clients have begun and not ended; 0 is the default.
type Batches struct {
	MaxPerStream int           // default 50
	MaxTotal     int           // of all streams; default 1000
	MaxMsgs      int           // of a batch; default 1000
	Timeout      time.Duration // since the last message; default 10 seconds
}

// Streams says how a server with JetStream keeps streams, and what users may ask for.
type Streams struct {
	Domain          string        // name of this JetStream among several
	MaxMemory       int64         // bytes of all streams; default three quarters of what there is; server.Nothing = none may be in memory
	MaxStorage      int64         // the same on disk
	Lenient         bool          // let requests with unknown fields pass
	SyncInterval    time.Duration // how long a crash may cost what was acknowledged; 0 = nothing is lost
	MaxBufferedSize int64         // waiting to be stored in a stream; default 32 MB
	MaxBufferedMsgs int           // default 100,000
	MaxAckPending   int           // of a consumer; 0 = no limit
	MaxRequestBatch int           // of a pull; 0 = no limit
	DuplicateWindow time.Duration // the longest; 0 = no limit
	RequestQueue    int           // waiting calls of the API in one account; default 10,000
	KeepLeaders     bool          // do not spread the leaders of streams evenly over the servers
	UniqueTag       string        // prefix of tags that differ between the servers of a stream
	MaxHAAssets     int           // streams with several replicas on one server; 0 = no limit
	MaxConsumers    int           // of a stream that says no limit; default 1000, -1 = no limit
	Key             string        // that files are encrypted with; "" = they are plain
	PreviousKey     string        // that they may still have
	Batches         Batches

	// Elsewhere is the name of a nats-server that keeps streams, too, in this cluster or one that is joined with it,
	// and ElsewhereDomain is their domain. That is found out when the servers connect.
	Elsewhere, ElsewhereDomain string
}

// Beside reports whether the cluster has streams of nats-server, too, and clients can tell these apart by their
// domain.
func (s *Streams) Beside() bool {
	return s.Elsewhere != "" && s.Domain != "" && s.Domain != s.ElsewhereDomain
}

// StreamsOff warns that a server that shall have streams has none; "" if it has.
func (o *Options) StreamsOff() string {
	why := ""
	switch {
	case !o.JetStream:
	case o.Streams.Elsewhere != "" && !o.Streams.Beside():
		why = fmt.Sprintf("nats-server %q keeps the streams, and clients would get two answers; to have streams here, too, set domain to a name that nats-server does not use", o.Streams.Elsewhere)
	}
	if why == "" {
		return ""
	}
	return Problem{Pos: o.places["jetstream"], Msg: "jetstream has no effect: " + why}.String()
}

// Options is everything that configures one server. The zero value of a field
// means "not said"; SetDefaults fills in nats-server's defaults. It is a value
// that nobody changes once a server has started: a reload makes a new one.
//
// A field is the key of a configuration file with nearly the same name, which
// docs/configuration.md describes. Sizes are in bytes.
type Options struct {
	// Where the options came from.
	ConfigFile   string
	ConfigDigest string // "sha256:..." of the file with its includes; "" without a file

	ServerName string // one word; default: the server's ID
	Host       string // address to listen on; default "0.0.0.0"
	Port       int    // default 4222; -1 = any free port
	// DontListen: no client listener at all; only in-process connections.
	DontListen      bool
	ClientAdvertise string // "host" or "host:port" that clients are told instead

	// Monitoring. A port: 0 = none, -1 = any free port.
	HTTPHost     string // default: Host
	HTTPPort     int
	HTTPSPort    int // instead of HTTPPort; the certificate is that of TLS
	HTTPBasePath string
	// Dashboard is "on" (or empty), "no_login" for pages on which nobody can log in, or "off".
	Dashboard string
	// AnonymousDashboard lets browsers on this machine log in to the dashboard without credentials, where clients need none.
	AnonymousDashboard bool
	ProfPort           int // of the Go profiler, on Host
	ProfBlockRate      int // nanoseconds blocked for each sample; for the whole process

	// Logging. In a program that embeds the server only Trace, TraceHeaders and
	// MaxTracedMsgLen have an effect: where the log goes, and from which level on,
	// its own logger decides.
	Debug, Trace, TraceVerbose, TraceHeaders bool // TraceHeaders: with Trace, no payloads
	NoLog                                    bool
	NoSigs                                   bool
	LogTime, LogTimeUTC                      bool
	LogFile                                  string
	LogSizeLimit                             int64
	LogMaxFiles                              int64
	Syslog                                   bool
	RemoteSyslog                             string
	LogFormat                                string // "text" (default) or "json"; Dunlin's own key log_format
	MaxTracedMsgLen                          int    // bytes of a message that a trace shows; 0 = all

	// Files of a program, without effect in one that embeds the server.
	PidFile      string
	PortsFileDir string

	// Limits
	MaxConn                                    int           // clients at a time; default 65,536, negative = no client at all
	MaxSubs                                    int           // subscriptions of one connection; 0 = no limit
	MaxSubTokens                               int           // tokens in a subject that is subscribed to; 0 = no limit
	MaxControlLine                             int32         // protocol line of a client; default 4 KB
	MaxPayload                                 int32         // message with its headers; default 1 MB
	MaxPending                                 int64         // what may wait for one client; default 64 MB
	MaxClosedClients                           int           // that monitoring remembers; default 10,000
	PingInterval                               time.Duration // default 2 minutes
	MaxPingsOut                                int           // without an answer; default 2
	WriteDeadline                              time.Duration // default 10 seconds
	WriteTimeout                               string        // at WriteDeadline: default (close), close, retry
	NoFastProducerStall                        bool          // drop messages for slow subscribers instead of slowing publishers
	LameDuckDuration                           time.Duration // of LameDuckShutdown in all; default 2 minutes
	LameDuckGracePeriod                        time.Duration // of it before the first client is closed; default 10 seconds
	ConnectErrorReports, ReconnectErrorReports int           // one of so many failures to reach another server is logged
	DisableSublistCache                        bool          // without effect
	NoHeaderSupport                            bool
	ProxyProtocol                              bool // clients come through a proxy that says so (PROXY protocol)

	// Who may connect
	Auth        authn.Config
	TLS         *tlsconf.Options // nil = no TLS
	AllowNonTLS bool             // clients may do without TLS
	OCSP        OCSP
	OCSPCache   OCSPCache

	// Cluster joins this server with others; its zero value stands alone.
	Cluster Cluster
	Gateway Gateway
	// LeafNodes are servers at the edge that connect to this one, and hubs that this one connects to.
	LeafNodes LeafNodes
	// WebSocket is the listener for clients over WebSocket, such as pages in a browser.
	WebSocket WebSocket

	MQTT MQTT // a port for clients that speak MQTT

	// Operator has accounts and users come as JWTs.
	Operator Operator

	// Tenants
	Accounts        []*Account
	SystemAccount   string // default "$SYS"; another one is defined in Accounts
	NoSystemAccount bool
	Mappings        []mapping.Rule     // of the default account $G
	RateLimits      account.RateLimits // of each account without its own, except for the system account

	Tags     []string
	Metadata map[string]string
	// DefaultDomains have the clients of an account use the streams of a domain on other servers.
	DefaultDomains map[string]string
	FeatureFlags   map[string]bool

	// Later lists the keys that were read and understood but belong to areas
	// this version does not serve yet (gateway, jetstream, ...), in the order
	// of the file, each once. The server warns of each at start.
	Later []string
	// LaterKeys are the same, each with its place and its area; String gives
	// the text of the warning.
	LaterKeys []LaterKey
	// Warnings are what a server logs and starts in spite of; the flag -t
	// refuses them.
	Warnings []Problem
	// Notes are worth a line in the log and nothing more.
	Notes []Problem
	// JetStream keeps messages in streams, in the folder StoreDir. Without one, that is
	// $STATE_DIRECTORY, which systemd sets, or a folder of the user that the log names.
	JetStream bool
	StoreDir  string
	Streams   Streams

	// authorization: there is a block of that name, whatever it says.
	authorization bool
	// places tells where what Validate looks at was said, by the path of a
	// key. Of what stands nowhere, because a program made the options, there is
	// no entry.
	places map[string]conflang.Pos
	// defined are the accounts and users of the file, as Validate names them: user "joe".
	defined []definition
	// settled are digests of what only a restart may change of later areas, by
	// the path of the area's key and that of the key inside.
	settled map[string]map[string]string
}
