package mesh

import (
	"log/slog"
	"time"

	"dunlin/internal/proto/sysapi"
)

// Limits on what other servers can make this one remember.
const (
	ServersMax    = 1024 // other servers in the cluster
	HandshakesMax = 1024 // connections before they are registered
	LearntMax     = 1024 // addresses learnt from others
	ClientURLsMax = 64   // client addresses of one server
	AccountsMax   = 1024 // pinned accounts one server may connect for
	PoolSizeMax   = 256  // connections of a pool
	textMax       = 512  // bytes of a name or an address
)

// ConnID identifies a connection, from the Dial effect or Accepted until it ends. It is never reused.
type ConnID uint64

// Self is what never changes while the server runs.
type Self struct {
	ID, Name string
	// Cluster is the configured name or, with Dynamic, a generated one that yields to others.
	Cluster string
	Dynamic bool
	// Version of Dunlin, announced as "dunlin" in INFO; "" acts as a nats-server.
	Version string
	// Seed of the jitter of retries.
	Seed uint64
}

// Options are the configuration, which Reload may replace.
type Options struct {
	// Cluster and Dynamic are only compared by Reload, which refuses a change. Both empty: not compared.
	Cluster string
	Dynamic bool

	Routes    []string // configured, "host:port"
	Addresses []string // this server's own listen and advertised "host:port"; never dialed
	// PoolSize is the number of connections to each server; < 1: no pool.
	PoolSize int
	// Accounts that have their own connection while there is a pool. The system account is one of them.
	Accounts []string
	// Replicates: this server shares streams with others that do, over connections of their own.
	Replicates bool
	// CoreOnly: this server is configured without streams. Unlike !Replicates, that does not end with its start.
	CoreOnly       bool
	ConnectRetries int // of learnt addresses
	ConnectBackoff bool
	// After the first failure, only one in this many attempts is logged as an error; < 1: none. Reconnect is
	// for a server that was connected before.
	ConnectErrorReports, ReconnectErrorReports int
	// NoAdvertise: clients of this server learn no addresses, and other servers do not learn ours.
	NoAdvertise   bool
	ClientURLs    []string // "host:port" of this server's client listener
	WSClientURLs  []string
	MQTTURLs      []string
	LeafURLs      []string // "host:port" of its listener for leaf nodes
	AdvertisedURL string   // "nats-route://host:port/" that others dial
}

// Slot is a place for one connection to a server: a pinned account's, the one for Replication, or an
// index of the pool (0 without a pool).
type Slot struct {
	Index   int
	Account string
}

// Replication takes the place of an account's name in the Slot of the connection over which two servers
// replicate streams. No account with that name can be pinned.
const Replication = "$REPLICATION"

// Gossip modes, as gossip_mode in INFO.
const (
	GossipDefault  = 0 // announce the sender to others
	GossipDisabled = 1 // another server announces it
	GossipOverride = 2 // announce it to others, which announce it in turn
)

// Info is the part of an INFO on a route that this package reads and decides.
type Info struct {
	ID, Name string
	Version  string // of the nats-server it is or plays
	Dunlin   string // version of Dunlin, "" = another server
	Cluster  string
	Dynamic  bool
	// IP is the address to dial, "nats-route://host:port/". If INFO has none, the shell uses the address that
	// the connection comes from, with the port of INFO.
	IP            string
	ConnectURLs   []string
	WSConnectURLs []string
	MQTTURLs      []string
	LeafURLs      []string
	PoolSize      int // 0 = no pool
	PoolIdx       int
	Account       string // route_account
	AccAddReqID   string
	GossipMode    int
	LameDuck      bool
	Replicates    bool
	CoreOnly      bool
	Gateway       string
	Client        bool // sent by a port for clients or leaf nodes
}

// Connect is the part of a CONNECT on a route that this package reads and decides.
type Connect struct {
	ID      string // "name" on the wire
	Cluster string
	Dynamic bool
	Lang    string
	Gateway string
}

// Peer is another server as far as connections need to know it.
type Peer struct {
	ID, Name, Version, Dunlin, IP string
	// Pool is the number of pool connections, 0 = one for everything.
	Pool int
}

// Effect is something to do. The shell carries effects out in order.
type Effect interface{ effect() }

// Dial opens a connection. The shell reports Dialed.
type Dial struct {
	Conn     ConnID
	Addr     string // "host:port"
	Explicit bool   // a configured route
	Attempt  int    // from 1, since the last success
	Slot     Slot   // what it is meant for
	Peer     string
}

// Send writes those of CONNECT, INFO and PING that are set, in this order and at once.
type Send struct {
	Conn    ConnID
	Connect *Connect
	Info    *Info
	Ping    bool // and to report Confirmed
}

// Register: the connection now has this slot of the server. Interest is sent after the effects before this one
// have been carried out.
type Register struct {
	Conn  ConnID
	Peer  Peer
	Slot  Slot
	First bool // the first connection of this server
	// Solicited: this side dialed. Configured: by a configured route.
	Solicited, Configured bool
}

// Close closes a connection, after a -ERR with Err if it is not "".
type Close struct {
	Conn   ConnID
	Reason sysapi.CloseReason
	Err    string
	Log    string // "" = nothing to log but the closing
	Level  slog.Level
}

// Forward announces the server at the other end of About to other servers (To): its original INFO without
// nonce and route_pool_idx, but with this route_account, ip and gossip_mode, and with the cluster's current
// name.
type Forward struct {
	To         []ConnID
	About      ConnID
	Account    string
	IP         string
	Cluster    string
	GossipMode int
}

// ClientURLs is the new list for the INFO of clients, own addresses first.
type ClientURLs struct{ URLs, WS, MQTT []string }

// LeafURLs is the new list for the INFO of leaf nodes.
type LeafURLs struct{ URLs []string }

// ServerGone: the last connection of the server is closed.
type ServerGone struct{ Peer Peer }

// PinnedRefused: the server has no connection of its own for the account. The pool carries it until a Register
// for the account.
type PinnedRefused struct {
	Peer    string
	Account string
}

// ClusterName: this server has taken over another name for the cluster.
type ClusterName struct{ Name string }

// Log is a line for the log; Conn may be 0.
type Log struct {
	Conn  ConnID
	Level slog.Level
	Text  string
}

func (Dial) effect()          {}
func (Send) effect()          {}
func (Register) effect()      {}
func (Close) effect()         {}
func (Forward) effect()       {}
func (ClientURLs) effect()    {}
func (LeafURLs) effect()      {}
func (ServerGone) effect()    {}
func (PinnedRefused) effect() {}
func (ClusterName) effect()   {}
func (Log) effect()           {}

// Times, in the order of their length.
const (
	jitterMax     = 100 * time.Millisecond
	retryEvery    = time.Second
	settleAfter   = 2 * time.Second // from then on a connection cannot be one of two that crossed
	introduceWait = 2 * time.Second // a server that was left to others is announced after all
	takeOverAfter = 3 * time.Second // the side that waited opens a missing slot itself
	retryMax      = 30 * time.Second
	handshakeMax  = 30 * time.Second // until registered; the shell's own limits are shorter
	retryLearnt   = 5 * time.Minute  // at most between tries of a learnt address
	forgetAfter   = time.Hour        // a learnt address that never answers
)
