package config

import (
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
)

// LeafNodes is the leafnodes block: servers at the edge that connect to this one, and hubs that this one connects to.
// Its zero value has neither.
type LeafNodes struct {
	Host string // address to listen on for leaf nodes; default "0.0.0.0"
	Port int    // 0 = none; -1 = any free port

	// Auth says which leaf nodes may connect. Without users, those of Options.Auth may, as they may as clients.
	Auth        authn.Config
	AuthTimeout time.Duration
	TLS         *tlsconf.Options // for leaf nodes that connect; nil = no TLS
	Advertise   string           // "host" or "host:port" that leaf nodes are told
	NoAdvertise bool
	Compression Compression // default s2_auto
	Isolate     bool        // leaf nodes are not told what other leaf nodes want
	MinVersion  string      // oldest nats-server that may connect, or that a server plays; "" = any

	Remotes   []*RemoteLeaf
	Reconnect time.Duration // wait before a hub is dialed again; default 1 s
	// DialTimeout is that of remotes without their own; default 1 s.
	DialTimeout time.Duration

	PingInterval  time.Duration // default: that of clients, at most LeafPingIntervalMax
	MaxPingsOut   int           // default: that of clients
	WriteDeadline time.Duration
	WriteTimeout  string // default (retry), close, retry
}

// RemoteLeaf is a hub that this server connects to as a leaf node.
type RemoteLeaf struct {
	URLs        []*url.URL // of its servers; after SetDefaults each has a host and a port
	Account     string     // here; default "$G"
	Credentials string     // file with a user JWT and its seed
	Nkey        string     // seed
	TLS         *tlsconf.Options
	Hub         bool // the roles are the other way round: this side is the hub
	NoRandomize bool
	Disabled    bool
	Compression Compression // default s2_auto
	// Isolate: the hub is not told what the leaf nodes of this server want, or with Hub, the other side is not told what other
	// leaf nodes want. RequestIsolation asks the other side for the same.
	Isolate, RequestIsolation bool
	// Migrate: other servers of the cluster lead the streams when the hub has been out of reach for MigrateDelay.
	Migrate      bool
	MigrateDelay time.Duration
	Proxy        *LeafProxy // nil = none
	// WebSocketCompression and WebSocketNoMasking are for URLs ws and wss: frames are compressed, and not masked, if the hub
	// agrees.
	WebSocketCompression, WebSocketNoMasking bool
	// IgnoreDiscoveredServers: only URLs are dialed, and no servers that the hub announces.
	IgnoreDiscoveredServers bool
	DenyImports             []string
	DenyExports             []string

	FirstInfoTimeout time.Duration // default 5 s
	DialTimeout      time.Duration // default 1 s
}

// LeafProxy is an HTTP proxy through which a hub is reached.
type LeafProxy struct {
	URL                *url.URL // http or https
	Username, Password string
	Timeout            time.Duration    // of connecting through it; default 10 s
	TLS                *tlsconf.Options // to the proxy, with https; nil = as the system does
}

// Defaults of leaf nodes.
const (
	DefaultLeafPort         = 7422 // of a URL that names none
	DefaultLeafReconnect    = time.Second
	DefaultFirstInfoTimeout = 5 * time.Second
	DefaultLeafDialTimeout  = time.Second
	DefaultProxyTimeout     = 10 * time.Second
	// LeafPingIntervalMax: a link that carries nothing is looked at so often, or the loss of it would go unnoticed for minutes.
	LeafPingIntervalMax = 10 * time.Second
)

// Enabled says whether there may be leaf nodes or hubs.
func (l *LeafNodes) Enabled() bool { return l.Port != 0 || len(l.Remotes) > 0 }

func (l *LeafNodes) setDefaults(o *Options) {
	if !l.Enabled() {
		return
	}
	fill(&l.Host, DefaultHost)
	fill(&l.Reconnect, DefaultLeafReconnect)
	fill(&l.DialTimeout, DefaultLeafDialTimeout)
	fill(&l.WriteDeadline, o.WriteDeadline)
	fill(&l.WriteTimeout, "default")
	l.Compression.setLeafDefaults()
	fillTimeouts(&l.AuthTimeout, l.TLS)
	for _, r := range l.Remotes {
		if r == nil {
			continue
		}
		fill(&r.Account, authn.DefaultAccount)
		fill(&r.FirstInfoTimeout, DefaultFirstInfoTimeout)
		fill(&r.DialTimeout, l.DialTimeout)
		r.Compression.setLeafDefaults()
		if r.Proxy != nil {
			fill(&r.Proxy.Timeout, DefaultProxyTimeout)
		}
		if r.TLS != nil {
			fill(&r.TLS.Timeout, DefaultTLSTimeout)
		}
		withPort(r.URLs, DefaultLeafPort)
	}
}

func (c *Compression) setLeafDefaults() {
	fill(&c.Mode, CompressionAuto)
	c.setDefaults()
}

func (l LeafNodes) clone() LeafNodes {
	l.Auth, l.TLS = cloneAuth(l.Auth), cloneTLSOf(l.TLS)
	l.Compression.RTTThresholds = slices.Clone(l.Compression.RTTThresholds)
	remotes := l.Remotes
	l.Remotes = nil
	for _, r := range remotes {
		if r == nil {
			l.Remotes = append(l.Remotes, nil)
			continue
		}
		one := *r
		one.TLS, one.URLs = cloneTLSOf(r.TLS), nil
		for _, u := range r.URLs {
			one.URLs = append(one.URLs, cloneURL(u))
		}
		one.Compression.RTTThresholds = slices.Clone(r.Compression.RTTThresholds)
		if r.Proxy != nil {
			proxy := *r.Proxy
			proxy.URL, proxy.TLS = cloneURL(proxy.URL), cloneTLSOf(proxy.TLS)
			one.Proxy = &proxy
		}
		one.DenyImports, one.DenyExports = slices.Clone(r.DenyImports), slices.Clone(r.DenyExports)
		l.Remotes = append(l.Remotes, &one)
	}
	return l
}

// leafNodes looks at the leafnodes block as a whole.
func (v *validation) leafNodes() {
	l := &v.o.LeafNodes
	if !l.Enabled() {
		return
	}
	v.port("leafnodes.port", l.Port)
	v.atLeastZero("leafnodes.ping_interval", l.PingInterval < 0, l.PingInterval)
	v.atLeastZero("leafnodes.ping_max", l.MaxPingsOut < 0, l.MaxPingsOut)
	v.advertise("leafnodes.advertise", l.Advertise)
	v.writeTimeout("leafnodes.write_timeout", l.WriteTimeout)
	v.compression("leafnodes.compression", &l.Compression)
	if l.TLS != nil && !l.TLS.Shows() {
		v.fail("leafnodes.tls", "leafnodes.tls has no certificate; expected cert_file and key_file")
	}
	for _, u := range l.Auth.Users {
		if u != nil && !v.hasAccount(u.Account) {
			v.fail("leafnodes.authorization", "user %q of leaf nodes has the account %q, which is not defined; expected one of accounts", u.Name+u.Nkey, u.Account)
		}
	}
	for i, r := range l.Remotes {
		switch {
		case r == nil || len(r.URLs) == 0 || slices.ContainsFunc(r.URLs, func(u *url.URL) bool { return u == nil || u.Hostname() == "" }):
			v.fail("leafnodes.remotes", "entry %d of leafnodes.remotes has no URL with a host; expected the form nats-leaf://host:port", i+1)
			continue
		case !v.hasAccount(r.Account):
			v.fail("leafnodes.remotes", "entry %d of leafnodes.remotes has the account %q, which is not defined; expected one of accounts", i+1, r.Account)
		case r.Credentials != "" && r.Nkey != "":
			v.fail("leafnodes.remotes", "entry %d of leafnodes.remotes has credentials and also an nkey; expected one of them", i+1)
		}
		v.compression("leafnodes.remotes.compression", &r.Compression)
		if p := r.Proxy; p != nil && (p.URL == nil || p.URL.Hostname() == "") {
			v.fail("leafnodes.remotes.proxy", "entry %d of leafnodes.remotes has a proxy without url; expected http://host:port or https://host:port", i+1)
		}
	}
}

func (v *validation) hasAccount(name string) bool {
	if name == "" || name == authn.DefaultAccount || name == v.o.SystemAccount && !v.o.NoSystemAccount {
		return true
	}
	if nkeys.IsValidPublicAccountKey(name) {
		return true // with an operator, accounts are not in the configuration
	}
	return slices.ContainsFunc(v.o.Accounts, func(a *Account) bool { return a != nil && a.Name == name })
}
