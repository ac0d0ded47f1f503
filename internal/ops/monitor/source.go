package monitor

import (
	"iter"
	"time"

	"dunlin/internal/proto/sysapi"
)

// Source provides the data for the monitoring endpoints. Any goroutine may call any method. Methods must return soon:
// they may hold a lock to copy, but never to compute, and never while they yield.
type Source interface {
	// ID is the server's public nkey.
	ID() string
	// Varz sets all of v except now, uptime, the process figures (go, mem, cpu, cores, gomaxprocs, gomemlimit) and
	// http_req_stats.
	Varz(v *sysapi.Varz)
	// Health is nil if the server accepts connections; otherwise the error explains why it does not, in a sentence that
	// helps an operator.
	Health() error
	// StreamsOff returns the reason why the server has no streams although they are configured; nil if it has them, or
	// if they are not configured.
	StreamsOff() error
	// Jsz sets everything except ID, Now and Disabled; it returns false without JetStream.
	Jsz(q *sysapi.JszQuery, into *sysapi.Jsz) bool
	// StreamHealth looks for problems of an account's streams, of one stream, or of a consumer. Without an account, it
	// looks for problems that keep all streams from accepting messages. It returns nil if there are none, or without
	// JetStream.
	StreamHealth(account, stream, consumer string) *sysapi.HealthFault
	// ClusterHealth looks for replicas on this server that are behind others; with metaOnly, it only checks the meta
	// group. It may query other servers for up to a second. It returns nil if there are none.
	ClusterHealth(metaOnly bool) *sysapi.HealthFault
	// Raftz returns the groups of an account that this server takes part in, or only the one with a name. Without an
	// account, it returns the groups of the servers themselves. It is nil if the server is not in a cluster with
	// streams.
	Raftz(account, group string) sysapi.Raftz

	// ConnIDs appends the ids of the open connections to dst, in any order. It only includes those that /connz shows:
	// clients and leaf nodes.
	ConnIDs(dst []uint64) []uint64
	// Conn sets all fields for the connection with this id, and returns false if it is no longer open. c is reused for
	// the next one, so its texts have to stay valid, and its slices must not be modified later.
	Conn(id uint64, c *Conn) bool
	// ConnSubs yields the subscriptions of an open connection in batches of at most BatchMax. Each batch is only valid
	// until the next one. Account is not set.
	ConnSubs(id uint64) iter.Seq[[]Sub]
	// Closed is the ring of closed connections.
	Closed() *Ring

	// Subscriptions yields every subscription of this server's clients in an account, or in all accounts with "", in
	// batches like ConnSubs; RouteSubs returns those of other servers. As long as nothing changes, the order is the
	// same in each call, because paging relies on it.
	Subscriptions(account string) iter.Seq[[]Sub]
	// Sublist describes the interest table of an account, or of all accounts together with ""; it is zero if there is
	// no such account. Unlike the list above, it includes the interest of other servers.
	Sublist(account string) sysapi.SublistStats

	// Routes takes a snapshot of the connections to other servers of the cluster, in any order, with every field except
	// Uptime and Idle. Texts and permissions must not be modified later.
	Routes() []sysapi.RouteInfo
	// RouteSubs yields the interest that was announced on a route, like ConnSubs; none if the route is no longer open.
	// Sid is "R <account> <subject>", followed by " <queue>" for a queue group, and without the account on a route for
	// a single account.
	RouteSubs(id uint64) iter.Seq[[]Sub]
	// RoutePermissions are the configured permissions of the cluster, nil for none.
	RoutePermissions() (imports, exports *sysapi.SubjectPermission)

	// Gateways takes a snapshot of the connections to and from other clusters, in any order, with every field except
	// Uptime and Idle of the connection.
	Gateways() []Gateway
	// Leaves are the connections to leaf nodes and hubs, sorted by id; only those of one account, unless that is "".
	// With subs, they include the interest of the other sides.
	Leaves(account string, subs bool) []sysapi.Leaf
	// LostHubs describes each enabled remote of leafnodes that is not connected, sorted.
	LostHubs() []string
	// GatewayAccounts is the interest on one of these connections, in one account, or in all with "". With subs or
	// detail, it includes the subscriptions. It is empty if the connection is no longer open.
	GatewayAccounts(id uint64, account string, subs, detail bool) []sysapi.GatewayAccount

	// SystemAccount is the name of the system account, "" for none.
	SystemAccount() string
	// Accounts lists the names of all accounts, in any order.
	Accounts() []string
	// Account describes an account; it returns false if there is none with that name.
	Account(name string) (sysapi.AccountInfo, bool)
	// AccountStats returns the statistics of accounts, sorted by name: of the existing ones in names or, without names,
	// of all.
	AccountStats(names ...string) []sysapi.AccountStat
}

// BatchMax is how many subscriptions a Source yields at once. It limits the work between two checks of the clock.
const BatchMax = 64

// Conn is a snapshot of one connection, without its subscriptions. The zero value of a field means that it does not
// apply.
type Conn struct {
	ID           uint64
	Kind         string // sysapi.KindClient, ...
	Type         string // sysapi.TypeNATS, ...; "" for anything other than a client
	IP           string
	Port         int
	Start        time.Time
	LastActivity time.Time
	RTT          time.Duration

	PendingBytes      int64
	InMsgs, OutMsgs   int64
	InBytes, OutBytes int64
	Stalls            int64 // how often this connection was held back because of a slow one
	NumSubs           uint32

	// As the client has reported in CONNECT.
	Name, Lang, Version string

	TLSVersion   uint16 // tls.VersionTLS13, ...; 0 without TLS
	TLSCipher    uint16
	TLSPeerCerts []sysapi.TLSPeerCert
	TLSFirst     bool

	// User is the user name or public nkey, or sysapi.Redacted for a token. It is the name that the client has
	// presented, even if it was refused.
	User      string
	Account   string // "" before authentication
	NameTag   string // the account's display name; "" means Account
	JWT       string
	IssuerKey string
	Tags      []string

	MQTTClient string

	// Only for closed connections.
	Stop   time.Time
	Reason sysapi.CloseReason
}

// Gateway is one connection to another cluster, or from it.
type Gateway struct {
	Cluster    string
	Outbound   bool // this side dialed: messages go out there
	Configured bool
	Conn       sysapi.ConnInfo
}

// Sub is one subscription.
type Sub struct {
	Account string
	Subject string
	Queue   string
	Sid     string
	Msgs    int64
	Max     int64 // the number of messages after which it ends by itself; 0 for never
	ConnID  uint64
}
