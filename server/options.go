package server

import (
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/tenancy"
)

// Options configures a server. The zero value of a field means the default; Port -1 means any free port. The types of
// its fields have names in this package. "make docs" shows the fields of all of them; so does "go doc" with the path
// after the = of a type, as in "go doc dunlin/internal/ops/config.Options".
type Options = config.Options

// The types of the fields of Options.
type (
	// Auth is Options.Auth: who may connect.
	Auth = authn.Config
	// User is one entry of Options.Auth.Users.
	User = authn.User
	// Callout is Options.Auth.Callout.
	Callout = authn.Callout
	// OIDC is one of Options.Auth.OIDC.
	OIDC = authn.OIDC
	// Login is the argument of Options.Auth.Custom.
	Login = authn.Request
	// Permissions are what a user may publish and subscribe to.
	Permissions = perm.Permissions
	// Subjects are one side of Permissions, or of RoutePermissions.
	Subjects = perm.Subjects
	// Responses let a user answer requests.
	Responses = perm.Responses
	// Account is one entry of Options.Accounts.
	Account = tenancy.Account
	// Export is one entry of Account.Exports, Import one of Account.Imports.
	Export = tenancy.Export
	Import = tenancy.Import
	// Latency is Export.Latency.
	Latency = tenancy.Latency
	// AccountStreams is Account.JetStream, and Streams is Options.Streams.
	AccountStreams = tenancy.AccountStreams
	Streams        = config.Streams
	// Mapping is one subject mapping of an account, or of Options.Mappings.
	Mapping = mapping.Rule
	// Destination is where a Mapping leads.
	Destination = mapping.Destination
	// TLS is Options.TLS, or that of Cluster, Gateway or RemoteGateway.
	TLS = tlsconf.Options
	// OCSPPeer is TLS.OCSPPeer: how certificates of the other side are checked.
	OCSPPeer = tlsconf.OCSPPeer
	// OCSP is Options.OCSP, and OCSPCache Options.OCSPCache.
	OCSP      = config.OCSP
	OCSPCache = config.OCSPCache
	// RateLimits are the limits of Options or an Account, with the Rates of the account and of each user.
	RateLimits = account.RateLimits
	Rates      = account.Rates
	// CertPair is one of several certificates in TLS.
	CertPair = tlsconf.Pair
	// Cluster is Options.Cluster.
	Cluster = config.Cluster
	// Gateway is Options.Gateway, which joins the cluster with others: its Remotes.
	Gateway       = config.Gateway
	RemoteGateway = config.RemoteGateway
	// MQTT is Options.MQTT, the port for MQTT clients.
	MQTT = config.MQTT
	// WebSocket is Options.WebSocket, with its credentials in ListenerAuth.
	WebSocket    = config.WebSocket
	ListenerAuth = config.ListenerAuth
	// Operator is Options.Operator, and Resolver where it gets accounts.
	Operator     = config.Operator
	Resolver     = config.Resolver
	ResolverType = config.ResolverType
	// LeafNodes is Options.LeafNodes, and RemoteLeaf one of its Remotes.
	LeafNodes  = config.LeafNodes
	RemoteLeaf = config.RemoteLeaf
	// Compression is Options.Cluster.Compression, or that of Gateway.
	Compression = config.Compression
	// RoutePermissions are Options.Cluster.Permissions.
	RoutePermissions = config.RoutePermissions
)

// Nothing, as a limit of an Account, allows none at all. Zero means no limit.
const Nothing = account.Nothing

// How a service answers: Export.Response.
const (
	ResponseSingle  = tenancy.ResponseSingle
	ResponseStream  = tenancy.ResponseStream
	ResponseChunked = tenancy.ResponseChunked
)

// Problems is the error of options that are invalid or contradict each other. Faults that only show in use, such as an
// unreadable certificate, are errors of other types. A Problem is an element of its List, or of Options.Warnings and
// Notes, with its position if it comes from a file.
type (
	Problems = config.Problems
	Problem  = config.Problem
)

// LoadOptions reads a configuration file, as "dunlin -c" does. The error is a *Problems with a line for every mistake
// and its position; an empty file is a mistake, too. Options for a program rather than a server (log file, pid file,
// signals) are read but have no effect.
func LoadOptions(path string) (*Options, error) {
	opts, err := config.Load(path)
	if err != nil {
		return nil, err
	}
	return opts, nil
}
