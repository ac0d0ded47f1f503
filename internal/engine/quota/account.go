package quota

import (
	"sync/atomic"

	"dunlin/internal/proto/jsapi"
)

// replicasMax is the largest number of replicas that a stream may have.
const replicasMax = 5

// tierOf is the index of the counters for a stream.
func tierOf(config *jsapi.StreamConfig) int { return min(max(1, config.Replicas), replicasMax) - 1 }

// Account has the limits of an account, and counts what its streams store.
type Account struct {
	server *Server
	limits atomic.Pointer[jsapi.AccountLimits]
	stored [2][replicasMax]atomic.Int64 // message bytes on this server, by type of storage and number of replicas
}

// NewAccount returns the quota for an account. Without limits, the account may have no streams.
func (s *Server) NewAccount(limits *jsapi.AccountLimits) *Account {
	a := &Account{server: s}
	a.SetLimits(limits)
	return a
}

// Limits returns the account's limits, or nil if it may have no streams.
func (a *Account) Limits() *jsapi.AccountLimits { return a.limits.Load() }

// SetLimits changes the limits for requests from now on.
func (a *Account) SetLimits(l *jsapi.AccountLimits) { a.limits.Store(l) }

// Stored is the number of message bytes that the account has on this server.
func (a *Account) Stored(kind jsapi.Storage) (bytes int64) {
	for i := range a.stored[kind] {
		bytes += a.stored[kind][i].Load()
	}
	return bytes
}

// Left returns by how many bytes a stream may grow until the account is at its limit, if there is one. The result is
// negative if the account is over its limit.
func (a *Account) Left(config *jsapi.StreamConfig) (bytes int64, limited bool) {
	limits := a.Limits()
	limit := byteLimit(limits, config)
	switch {
	case limit < 0:
		return 0, false
	case len(limits.Tiers) > 0:
		return limit - a.stored[config.Storage][tierOf(config)].Load(), true
	}
	return limit - a.Stored(config.Storage), true
}

// byteLimit is the limit that applies to a stream's tier and type of storage; it is negative if there is none.
func byteLimit(limits *jsapi.AccountLimits, config *jsapi.StreamConfig) int64 {
	switch tier := limits.For(config.Replicas); {
	case tier == nil:
		return -1
	case config.Storage == jsapi.MemoryStorage:
		return tier.MaxMemory
	default:
		return tier.MaxStorage
	}
}

// Usage is what one replica of a stream has. Any goroutine may read it.
type Usage struct {
	Msgs, Bytes atomic.Uint64
	Last        atomic.Uint64 // the sequence of the newest message
	Consumers   atomic.Int64

	tier int // in which Bytes is counted
}

// Count records what a replica stores now, and updates the totals of the account and the server. Only one goroutine at
// a time may call it for the same Usage.
func (a *Account) Count(u *Usage, config *jsapi.StreamConfig, msgs, bytes uint64) {
	u.Msgs.Store(msgs)
	before, counters := int64(u.Bytes.Swap(bytes)), &a.stored[config.Storage]
	if tier := tierOf(config); tier != u.tier {
		counters[u.tier].Add(-before)
		counters[tier].Add(before)
		u.tier = tier
	}
	if more := int64(bytes) - before; more != 0 {
		counters[u.tier].Add(more)
		a.server.stored[config.Storage].Add(more)
	}
}
