package client

import (
	"crypto/tls"
	"log/slog"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Config contains the settings for all clients of a listener. It never changes; a reload replaces it.
type Config struct {
	Info wire.Info // without the fields that depend on the client

	MaxControlLine int
	MaxConnectLine int // 0 = MaxControlLine
	MaxPayload     int32
	MaxSubs        int // per connection; 0: no limit
	MaxSubTokens   int // 0 = no limit
	Headers        bool
	ProxyProtocol  bool

	PingInterval time.Duration
	MaxPingsOut  int
	AuthTimeout  time.Duration

	Auth *authn.Authenticator

	TLS         *tls.Config // nil: no TLS
	TLSTimeout  time.Duration
	AllowNonTLS bool
	TLSFirst    bool
	TLSFallback time.Duration // with TLSFirst: after this time without data, INFO is sent unencrypted; 0: never
	PinnedCerts tlsconf.Pins
	TLSRate     *tlsconf.RateLimiter

	conn.Tracing
}

// Host is what a client needs of its server.
type Host interface {
	// Config returns the current settings.
	Config() *Config
	// Account returns the account with this name, or nil.
	Account(name string) *account.Account
	// OtherClusters returns the clusters that the server is connected to, nearest first.
	OtherClusters() []string
	// Park starts watching the connection of client id without a goroutine. Resume will be called when there is
	// something to read. After an error, the connection is not watched.
	Park(c *conn.Conn, id uint64) error
	// Ended is called once by the reader, after everything that belongs to the client has been removed.
	Ended(c *Client)
	// Slow, Stale and Stalled count events. Stalled means that c's queue has delayed a publisher.
	Slow(c *Client)
	Stale(c *Client)
	Stalled(c *Client)
	// LoggedIn is called after each login. left is the account that the client has left, or nil.
	LoggedIn(c *Client, left *account.Account)
	// AuthFailed is called when a login is refused. why is the reason given by an external service, or "". It returns
	// how long to delay the response.
	AuthFailed(c *Client, reason sysapi.CloseReason, why string) time.Duration
	// Throttled reports that clients of acc exceed its rate limits.
	Throttled(acc *account.Account)
	// Log returns the server's logger.
	Log() *slog.Logger
}

// Type says how a client has connected.
type Type string

// The types of connection, with the names used in allowed_connection_types.
const (
	Standard  Type = "STANDARD"
	InProcess Type = "IN_PROCESS"
	MQTT      Type = "MQTT"
	MQTTWeb   Type = "MQTT_WS" // over WebSocket
	WebSocket Type = "WEBSOCKET"
)

// Protocol returns the name of the type in monitoring and events.
func (t Type) Protocol() string {
	if t == WebSocket {
		return sysapi.TypeWebsocket
	}
	return sysapi.TypeNATS
}

// reasonOf returns the close reason for an error of the parser.
func reasonOf(err *wire.Error) sysapi.CloseReason {
	switch err {
	case wire.ErrControlLine:
		return sysapi.MaxControlLineExceeded
	case wire.ErrMaxPayload:
		return sysapi.MaxPayloadExceeded
	case wire.ErrPeer:
		return sysapi.ParseError
	}
	return sysapi.ProtocolViolation
}
