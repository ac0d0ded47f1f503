package config

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/base/tlsconf"
)

// Gateway is the gateway block, which joins the cluster with others. Its zero value does not.
type Gateway struct {
	Name string // of this server's cluster
	Host string // address to listen on for other clusters; default "0.0.0.0"
	Port int    // 0 = none; -1 = any free port

	// Username and Password are asked of servers that connect, and given to
	// servers whose URL has no credentials.
	Username, Password string
	AuthTimeout        time.Duration
	ClosedBy           string // as in Cluster
	// TLS serves both sides. Verify is always set.
	TLS *tlsconf.Options

	Advertise      string // "host" or "host:port" that other clusters are told
	ConnectRetries int    // of clusters that were learnt from others
	ConnectBackoff bool
	RejectUnknown  bool // only clusters of Remotes may connect
	Remotes        []*RemoteGateway
	Compression    Compression // between Dunlin clusters

	PingInterval  time.Duration // default: that of clients; at most GatewayPingIntervalMax
	MaxPingsOut   int           // default: that of clients
	WriteDeadline time.Duration
	WriteTimeout  string // default (retry), close, retry
}

// RemoteGateway is another cluster.
type RemoteGateway struct {
	Name string
	URLs []*url.URL // after SetDefaults each has a host and a port
	TLS  *tlsconf.Options
}

// DefaultGatewayPort is that of a URL that names none.
const DefaultGatewayPort = 7222

// GatewayPingIntervalMax is the longest time between two PINGs to another cluster.
const GatewayPingIntervalMax = 15 * time.Second

// Enabled says whether the cluster has gateways.
func (g *Gateway) Enabled() bool { return g.Port != 0 }

func (g *Gateway) setDefaults(o *Options) {
	if !g.Enabled() {
		return
	}
	fill(&o.Cluster.Name, g.Name)
	fill(&g.Host, DefaultHost)
	fill(&g.WriteDeadline, o.WriteDeadline)
	fill(&g.WriteTimeout, "default")
	fillTimeouts(&g.AuthTimeout, g.TLS)
	if g.TLS != nil {
		g.TLS.Verify = true
	}
	g.Compression.setDefaults()
	for _, r := range g.Remotes {
		if r == nil {
			continue
		}
		if r.TLS != nil {
			fill(&r.TLS.Timeout, DefaultTLSTimeout)
		}
		withPort(r.URLs, DefaultGatewayPort)
	}
}

// setDefaults of the compression between servers.
func (c *Compression) setDefaults() {
	c.Mode = compressionMode(c.Mode, CompressionFast)
	if c.Mode == CompressionAuto && len(c.RTTThresholds) == 0 {
		c.RTTThresholds = slices.Clone(DefaultRTTThresholds)
	}
}

// withPort gives port to those of urls that have none. They may be shared with who made the options.
func withPort(urls []*url.URL, port int) {
	for i, u := range urls {
		if u != nil && u.Port() == "" && u.Hostname() != "" {
			one := *u
			one.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(port))
			urls[i] = &one
		}
	}
}

func (g Gateway) clone() Gateway {
	g.TLS = cloneTLSOf(g.TLS)
	g.Compression.RTTThresholds = slices.Clone(g.Compression.RTTThresholds)
	remotes := g.Remotes
	g.Remotes = nil
	for _, r := range remotes {
		if r == nil {
			continue
		}
		one := RemoteGateway{Name: r.Name, TLS: cloneTLSOf(r.TLS)}
		for _, u := range r.URLs {
			one.URLs = append(one.URLs, cloneURL(u))
		}
		g.Remotes = append(g.Remotes, &one)
	}
	return g
}

func cloneTLSOf(t *tlsconf.Options) *tlsconf.Options {
	if t == nil {
		return nil
	}
	one := cloneTLS(*t)
	return &one
}

// gateway looks at the gateway block as a whole.
func (v *validation) gateway() {
	g := &v.o.Gateway
	switch {
	case g.Name == "" && g.Port == 0:
		return
	case g.Name == "":
		v.fail("gateway", "gateway has no name; expected the name of this cluster")
	case g.Port == 0:
		v.fail("gateway", "gateway has no port; expected listen or port, -1 for any free port")
	case v.o.Cluster.Name != "" && v.o.Cluster.Name != g.Name:
		v.fail("gateway.name", "gateway.name is %q, but cluster.name is %q; expected the same name", g.Name, v.o.Cluster.Name)
	}
	if msg := wrongClusterName(g.Name); msg != "" {
		v.fail("gateway.name", "gateway.name: %s", msg)
	}
	v.port("gateway.port", g.Port)
	v.advertise("gateway.advertise", g.Advertise)
	v.writeTimeout("gateway.write_timeout", g.WriteTimeout)
	v.compression("gateway.compression", &g.Compression)
	if g.TLS != nil && !g.TLS.Shows() {
		v.fail("gateway.tls", "gateway.tls has no certificate; expected cert_file and key_file: servers show each other theirs")
	}
	for i, r := range g.Remotes {
		if r == nil || r.Name == "" {
			v.fail("gateway.gateways", "entry %d of gateway.gateways has no name; expected that of a cluster", i+1)
			continue
		}
		if len(r.URLs) == 0 || slices.ContainsFunc(r.URLs, func(u *url.URL) bool { return u == nil || u.Hostname() == "" }) {
			v.fail("gateway.gateways", "gateway %q has no URL with a host; expected the form nats://host:port", r.Name)
		}
	}
}
