package leafnode

import (
	"crypto/tls"
	"net/url"
	"slices"
	"time"

	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

// Config is the configuration of leaf nodes and hubs. It is immutable; a reload replaces it as a whole.
type Config struct {
	// Info is the part of INFO that is the same for all connections. Its Cluster is empty if this server belongs to no
	// cluster and has no hub.
	Info routewire.LeafInfo
	link.Config
	Web       link.Config          // the same for leaf nodes over WebSocket
	Auth      *authn.Authenticator // who may connect as a leaf node
	WebAuth   *authn.Authenticator // the same over WebSocket
	Advertise string               // host:port announced to leaf nodes; "" = the address to which they have connected
	// Streams: this server has streams, or is in a cluster that may have some.
	Streams bool
	// DefaultDomains is default_js_domain, by account.
	DefaultDomains map[string]string
	// PatientPings: an unanswered PING is only repeated after PingInterval, because the operator has chosen that.
	PatientPings bool
	// TLSFirst: leaf nodes begin the TLS handshake before INFO. If one sends nothing for TLSFallback, unless that is 0,
	// it gets INFO first.
	TLSFirst    bool
	TLSFallback time.Duration
	// NoAdvertise: leaf nodes learn no addresses to which they could connect later.
	NoAdvertise bool
	Remotes     []Remote
	Reconnect   time.Duration // shortest wait before a hub is dialed again
	// Compression is the mode for leaf nodes that connect, as INFO names it. Thresholds are those of s2_auto.
	Compression string
	Thresholds  []time.Duration
	MaxSubs     int    // that one leaf node may announce; 0 = no limit
	MinVersion  string // the nats-server version that a leaf node has to have, or to be compatible with; "" = any
}

// auth returns the authenticator for leaf nodes that have connected with or without WebSocket.
func (cfg *Config) auth(web bool) *authn.Authenticator {
	if web {
		return cfg.WebAuth
	}
	return cfg.Auth
}

// home returns the domain that an account's subjects without a domain stand for on this server.
func (cfg *Config) home(account string) string {
	if !cfg.Info.JetStream || cfg.DefaultDomains[account] != "" {
		return anyDomain
	}
	return cfg.Info.Domain
}

// Remote is a hub that this server connects to.
type Remote struct {
	URLs        []*url.URL
	Account     string // here
	Credentials string // file with a user JWT and its seed
	Seed        string // of an nkey
	Hub         bool   // the other side is the leaf node
	InOrder     bool   // the URLs are tried in the given order
	// IgnoreAnnounced: only URLs are dialed, not the addresses that the hub announces.
	IgnoreAnnounced bool
	// Isolate: the interest of leaf nodes is not announced to the other side. RequestIsolation asks it to do the same.
	Isolate, RequestIsolation bool
	Compression               string
	Thresholds                []time.Duration

	TLS        *tls.Config // nil = none, unless the hub or the URL asks for it
	TLSTimeout time.Duration
	TLSFirst   bool

	DenyImports, DenyExports []string

	Proxy *Proxy // nil = none
	Web   WebConfig
	// Migrate: this server gives up leading streams when the hub has been unreachable for MigrateDelay.
	Migrate      bool
	MigrateDelay time.Duration

	FirstInfo   time.Duration // how long to wait for INFO
	DialTimeout time.Duration
}

// same reports whether a connection that was made for r may be kept for other.
func (r *Remote) same(other *Remote) bool {
	return r.Account == other.Account && r.Credentials == other.Credentials && r.Seed == other.Seed &&
		slices.EqualFunc(r.URLs, other.URLs, func(a, b *url.URL) bool { return a.String() == b.String() })
}
