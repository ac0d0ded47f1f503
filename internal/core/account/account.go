package account

import (
	"cmp"
	"math"
	"sync/atomic"

	"dunlin/internal/core/interest"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
)

// Global and System are the names of the accounts that exist without being declared.
const (
	Global = "$G"
	System = "$SYS"
)

// Limits of one account; 0 or negative means no limit, Nothing means none at all are allowed.
type Limits struct {
	MaxConnections   int64
	MaxSubscriptions int64
	MaxPayload       int64
	MaxLeafNodes     int64 // MaxLeafNodes counts those connected to one server
}

// Nothing is a limit that allows none. It stands for 0 in a configuration file, where a missing limit means no limit.
const Nothing = math.MinInt32

// Full reports whether n has reached the limit.
func Full(limit, n int64) bool { return limit == Nothing || limit > 0 && n >= limit }

// Stricter combines two limits, such as those of an account and of a user.
func Stricter(most, limit int64) int64 {
	switch {
	case limit == Nothing:
		return 0
	case limit > 0:
		return min(most, limit)
	}
	return most
}

// Account is one tenant.
type Account struct {
	Name     string
	IsSystem bool
	Subs     sublist.Table
	// Interest is the part of Subs that this server announces to the other servers of its cluster; nil if there are
	// none.
	Interest *interest.Ledger
	Servers  Announcer
	// Clusters is nil if there are no other clusters.
	Clusters *Clusters
	// Leaves is nil if there are neither leaf nodes nor hubs.
	Leaves *Leaves
	// Tracer is nil if no message is traced.
	Tracer Tracer
	// Distant is nil if there is no other server to share measurements with.
	Distant Distant
	// Loader is nil unless the account is loaded on demand, as in operator mode.
	Loader Loader
	// Links counts the routes, gateways and leaf nodes that have ever carried the account. It rises before a new link
	// delivers anything. Messages may have been lost with the link that it replaces.
	Links atomic.Uint64

	mappings atomic.Pointer[mapping.Table]
	limits   atomic.Pointer[Limits]
	tracing  atomic.Pointer[Tracing]
	imports  atomic.Pointer[imported] // nil until the account has imported something
	streams  atomic.Pointer[jsapi.AccountLimits]
	title    atomic.Pointer[string]
	standby  atomic.Pointer[Standby]
	Stored   StoredSubjects
	sharing  sharing
	watches  watches
	answers  atomic.Pointer[Answers]
	conns    atomic.Int64
	rated    rated
	// elsewhere is how many connections the account has on other servers, as far as a limit needs it.
	elsewhere atomic.Int64

	// What closed connections have counted, and events.
	inMsgs, inBytes, outMsgs, outBytes, slow atomic.Int64
	// Gone: the configuration no longer contains the account.
	gone atomic.Bool
}

// New makes an account without mappings or limits.
func New(name string) *Account {
	a := &Account{Name: name}
	a.limits.Store(&noLimits)
	return a
}

var noLimits Limits

// Mappings are the subject mappings in force, nil if there are none.
func (a *Account) Mappings() *mapping.Table { return a.mappings.Load() }

// SetMappings replaces the mappings; nil means none. Call Tell afterwards.
func (a *Account) SetMappings(t *mapping.Table) { a.Leaves.remap(a.mappings.Swap(t), t) }

// Limits in force; never nil.
func (a *Account) Limits() *Limits { return a.limits.Load() }

// SetLimits replaces the limits.
func (a *Account) SetLimits(l Limits) {
	if *a.Limits() != l {
		now := l
		a.limits.Store(&now)
	}
}

// Streams is what the account's JWT allows it to store, nil for nothing. It is not set for accounts without a JWT.
func (a *Account) Streams() *jsapi.AccountLimits { return a.streams.Load() }

// SetStreams replaces what Streams returns.
func (a *Account) SetStreams(l *jsapi.AccountLimits) { a.streams.Store(l) }

// Title is the name to show to people. The Name of an account of operator mode is a key.
func (a *Account) Title() string {
	if t := a.title.Load(); t != nil && *t != "" {
		return *t
	}
	return a.Name
}

// SetTitle replaces the title; "" stands for the name.
func (a *Account) SetTitle(text string) {
	if a.Title() != cmp.Or(text, a.Name) {
		now := text
		a.title.Store(&now)
	}
}

// Join adds a connection. It returns false if the limit is reached, counting the other servers' connections.
func (a *Account) Join() bool {
	if n := a.conns.Add(1); Full(a.Limits().MaxConnections, n-1+a.elsewhere.Load()) {
		a.conns.Add(-1)
		return false
	}
	return true
}

// HasRoom reports whether the limit allows one more connection, with more others about to join.
func (a *Account) HasRoom(more int64) bool {
	return !Full(a.Limits().MaxConnections, a.conns.Load()+a.elsewhere.Load()+more)
}

// Leave undoes Join.
func (a *Account) Leave() { a.conns.Add(-1) }

// SetElsewhere sets how many connections the account has on other servers.
func (a *Account) SetElsewhere(n int64) { a.elsewhere.Store(n) }

// Crowded reports whether the account has more connections, on all servers, than its limit allows.
func (a *Account) Crowded() bool {
	return Full(a.Limits().MaxConnections, a.conns.Load()+a.elsewhere.Load()-1)
}

// Fold adds the counts of a connection that is leaving the account.
func (a *Account) Fold(inMsgs, inBytes, outMsgs, outBytes int64) {
	a.inMsgs.Add(inMsgs)
	a.inBytes.Add(inBytes)
	a.outMsgs.Add(outMsgs)
	a.outBytes.Add(outBytes)
}

// Folded returns the counts of all connections that have left.
func (a *Account) Folded() (inMsgs, inBytes, outMsgs, outBytes int64) {
	return a.inMsgs.Load(), a.inBytes.Load(), a.outMsgs.Load(), a.outBytes.Load()
}

// AddSlow counts a slow consumer.
func (a *Account) AddSlow() { a.slow.Add(1) }

// Slow is how many slow consumers there have been.
func (a *Account) Slow() int64 { return a.slow.Load() }

// Connections is how many connections are bound to the account.
func (a *Account) Connections() int64 { return a.conns.Load() }

// SetGone sets whether the configuration has dropped the account.
func (a *Account) SetGone(gone bool) { a.gone.Store(gone) }

// Gone reports whether the configuration has dropped the account.
func (a *Account) Gone() bool { return a.gone.Load() }

// Loader loads accounts on demand.
type Loader interface {
	// Request starts to load an account. It does not wait.
	Request(name string)
}

// Unknown reports whether the account is gone, and cannot be loaded on demand.
func (a *Account) Unknown() bool { return a.Gone() && a.Loader == nil }

// Demand starts to load the account if it is gone and has a Loader. The caller holds no lock.
func (a *Account) Demand() {
	if a.Gone() && a.Loader != nil {
		a.Loader.Request(a.Name)
	}
}
