package sysapi

import "time"

// Varz is the answer of /varz: what the server is, how it is configured and
// what it has done so far. Durations without a unit in their name are
// nanoseconds, timeouts named *_timeout are seconds, mem is bytes of resident
// memory, cpu is percent of one core.
type Varz struct {
	ID                 string           `json:"server_id"`
	Name               string           `json:"server_name"`
	Version            string           `json:"version"` // the nats-server version whose behaviour is offered
	Dunlin             string           `json:"dunlin,omitempty"`
	Proto              int              `json:"proto"`
	GitCommit          string           `json:"git_commit,omitempty"`
	GoVersion          string           `json:"go"`
	Host               string           `json:"host"`
	Port               int              `json:"port"`
	AuthRequired       bool             `json:"auth_required,omitempty"`
	TLSRequired        bool             `json:"tls_required,omitempty"`
	TLSVerify          bool             `json:"tls_verify,omitempty"`
	TLSOCSPPeerVerify  bool             `json:"tls_ocsp_peer_verify,omitempty"`
	IP                 string           `json:"ip,omitempty"`
	ClientConnectURLs  []string         `json:"connect_urls,omitempty"`
	WSConnectURLs      []string         `json:"ws_connect_urls,omitempty"`
	MaxConnections     int              `json:"max_connections"`
	MaxSubs            int              `json:"max_subscriptions,omitempty"`
	PingIntervalNanos  int64            `json:"ping_interval"`
	MaxPingsOut        int              `json:"ping_max"`
	HTTPHost           string           `json:"http_host"`
	HTTPPort           int              `json:"http_port"`
	HTTPBasePath       string           `json:"http_base_path"`
	HTTPSPort          int              `json:"https_port"`
	AuthTimeoutSeconds float64          `json:"auth_timeout"`
	MaxControlLine     int32            `json:"max_control_line"`
	MaxPayload         int              `json:"max_payload"`
	MaxPending         int64            `json:"max_pending"`
	Cluster            ClusterVarz      `json:"cluster"`
	Gateway            GatewayVarz      `json:"gateway"`
	LeafNode           LeafNodeVarz     `json:"leaf"`
	MQTT               MQTTVarz         `json:"mqtt"`
	Websocket          WebsocketVarz    `json:"websocket"`
	JetStream          JetStreamVarz    `json:"jetstream"`
	TLSTimeoutSeconds  float64          `json:"tls_timeout"`
	WriteDeadlineNanos int64            `json:"write_deadline"`
	WriteTimeout       string           `json:"write_timeout,omitempty"`
	Start              time.Time        `json:"start"`
	Now                time.Time        `json:"now"`
	Uptime             Age              `json:"uptime"`
	Mem                int64            `json:"mem"`
	Cores              int              `json:"cores"`
	MaxProcs           int              `json:"gomaxprocs"`
	MemLimit           int64            `json:"gomemlimit,omitempty"`
	CPU                float64          `json:"cpu"`
	Connections        int              `json:"connections"`
	TotalConnections   uint64           `json:"total_connections"`
	Routes             int              `json:"routes"`
	Remotes            int              `json:"remotes"`
	Leafs              int              `json:"leafnodes"`
	InMsgs             int64            `json:"in_msgs"`
	InBytes            int64            `json:"in_bytes"`
	InClientMsgs       int64            `json:"in_client_msgs"`
	InClientBytes      int64            `json:"in_client_bytes"`
	OutMsgs            int64            `json:"out_msgs"`
	OutBytes           int64            `json:"out_bytes"`
	OutClientMsgs      int64            `json:"out_client_msgs"`
	OutClientBytes     int64            `json:"out_client_bytes"`
	SlowConsumers      int64            `json:"slow_consumers"`
	StaleConnections   int64            `json:"stale_connections"`
	StalledClients     int64            `json:"stalled_clients"`
	MovedClients       int64            `json:"moved_clients,omitempty"` // to servers that had fewer
	EvensOut           bool             `json:"-"`                       // it takes part in that
	NearlyFull         bool             `json:"-"`                       // but takes no clients
	RefusedLogins      int64            `json:"-"`
	AuthCallouts       int64            `json:"-"`
	AuthCalloutWait    time.Duration    `json:"-"` // of all together
	Panics             map[string]int64 `json:"-"` // contained ones, by what they have cost
	Subscriptions      uint32           `json:"subscriptions"`
	HTTPReqStats       ReqStats         `json:"http_req_stats"`
	ConfigLoadTime     time.Time        `json:"config_load_time"`
	ConfigDigest       string           `json:"config_digest"`
	Tags               []string         `json:"tags,omitempty"`
	Metadata           TextMap          `json:"metadata,omitempty"`
	FeatureFlags       Flags            `json:"feature_flags,omitempty"`
	SystemAccount      string           `json:"system_account,omitempty"`
	OperatorJWTs       []string         `json:"trusted_operators_jwt,omitempty"`
	Operators          []any            `json:"trusted_operators_claim,omitempty"` // what these say
	PinnedAccountFails uint64           `json:"pinned_account_fails,omitempty"`
	OCSPCache          *OCSPCache       `json:"ocsp_peer_cache,omitempty"`
	SlowConsumerStats  KindStats        `json:"slow_consumer_stats"`
	StaleStats         KindStats        `json:"stale_connection_stats"`
	DiskIOWait         DiskIO           `json:"disk_io_wait_stats"`
	TLSCertNotAfter    time.Time        `json:"tls_cert_not_after,omitzero"`
	Proxies            *Proxies         `json:"proxies,omitempty"`
}

// WebsocketVarz says how clients over WebSocket connect; the zero value is a server without a listener for them.
type WebsocketVarz struct {
	Host                  string    `json:"host,omitempty"`
	Port                  int       `json:"port,omitempty"`
	Advertise             string    `json:"advertise,omitempty"`
	NoAuthUser            string    `json:"no_auth_user,omitempty"`
	JWTCookie             string    `json:"jwt_cookie,omitempty"`
	HandshakeTimeoutNanos int64     `json:"handshake_timeout,omitempty"`
	AuthTimeoutSeconds    float64   `json:"auth_timeout,omitempty"`
	NoTLS                 bool      `json:"no_tls,omitempty"`
	TLSMap                bool      `json:"tls_map,omitempty"`
	TLSPinnedCerts        []string  `json:"tls_pinned_certs,omitempty"`
	TLSOCSPPeerVerify     bool      `json:"tls_ocsp_peer_verify,omitempty"`
	SameOrigin            bool      `json:"same_origin,omitempty"`
	AllowedOrigins        []string  `json:"allowed_origins,omitempty"`
	Compression           bool      `json:"compression,omitempty"`
	TLSCertNotAfter       time.Time `json:"tls_cert_not_after,omitzero"`
	Connections           int       `json:"connections,omitempty"` // Dunlin's own
}

// OCSPCache is what the server knows of certificates. It is nil without checks.
type OCSPCache struct {
	Type      string `json:"cache_type,omitempty"`
	Hits      int64  `json:"cache_hits,omitempty"`
	Misses    int64  `json:"cache_misses,omitempty"`
	Responses int64  `json:"cached_responses,omitempty"`
	Revoked   int64  `json:"cached_revoked_responses,omitempty"`
	Good      int64  `json:"cached_good_responses,omitempty"`
	Unknown   int64  `json:"cached_unknown_responses,omitempty"`
}

// Proxies are those that may connect clients.
type Proxies struct {
	Trusted []TrustedProxy `json:"trusted,omitempty"`
}

// TrustedProxy is one of them, by its public nkey.
type TrustedProxy struct {
	Key string `json:"key"`
}

// ReqStats counts answered requests by path.
type ReqStats = map[string]uint64

// TextMap holds the metadata an operator gave the server.
type TextMap = map[string]string

// Flags are the feature flags and whether they are on.
type Flags = map[string]bool

// Unserved stands for an area this server has no listener for. It is written
// as {}, as nats-server writes an area that is not configured.
type Unserved struct{}

// MQTTVarz is the port for MQTT clients. It is {} if there is none.
type MQTTVarz struct {
	Host              string        `json:"host,omitempty"`
	Port              int           `json:"port,omitempty"`
	NoAuthUser        string        `json:"no_auth_user,omitempty"`
	AuthTimeout       float64       `json:"auth_timeout,omitempty"`
	TLSMap            bool          `json:"tls_map,omitempty"`
	TLSTimeout        float64       `json:"tls_timeout,omitempty"`
	TLSPinnedCerts    []string      `json:"tls_pinned_certs,omitempty"`
	TLSOCSPPeerVerify bool          `json:"tls_ocsp_peer_verify,omitempty"`
	JsDomain          string        `json:"js_domain,omitempty"`
	AckWait           time.Duration `json:"ack_wait,omitempty"`
	MaxAckPending     int           `json:"max_ack_pending,omitempty"`
	// What nats-server does not tell: clients that are connected, persistent sessions without their client, and messages by QoS.
	Clients      int      `json:"clients,omitempty"`
	AwaySessions int      `json:"away_sessions,omitempty"`
	InMsgs       []uint64 `json:"in_msgs_by_qos,omitempty"`
	OutMsgs      []uint64 `json:"out_msgs_by_qos,omitempty"`
}

// KindStats counts an event by the kind of the remote end.
type KindStats struct {
	Clients  uint64 `json:"clients"`
	Routes   uint64 `json:"routes"`
	Gateways uint64 `json:"gateways"`
	Leafs    uint64 `json:"leafs"`
}

// DiskIO counts waits for a turn to use the disk; times are nanoseconds.
type DiskIO struct {
	Waiters      int64 `json:"waiters"`
	Waits        int64 `json:"waits"`
	WaitNanos    int64 `json:"wait_time"`
	MaxWaitNanos int64 `json:"max_wait_time"`
}
