package quota

import (
	"sync/atomic"

	"dunlin/internal/proto/jsapi"
)

// replicasMax is the largest number of replicas that a stream may have.
const replicasMax = 5

// tierOf is the index of the counters for streams with a number of replicas.
func tierOf(replicas int) int { return min(max(1, replicas), replicasMax) - 1 }

// Stored are the message bytes of streams, by type of storage and number of replicas. Each stream counts once.
type Stored [2][replicasMax]int64

// Count adds the bytes of a stream.
func (s *Stored) Count(config *jsapi.StreamConfig, bytes int64) {
	s[config.Storage][tierOf(config.Replicas)] += bytes
}

// Add adds the bytes of other.
func (s *Stored) Add(other Stored) {
	for kind := range other {
		for tier, bytes := range other[kind] {
			s[kind][tier] += bytes
		}
	}
}

// Account has the limits of an account, and counts what its streams store.
type Account struct {
	server    *Server
	limits    atomic.Pointer[jsapi.AccountLimits]
	stored    [2][replicasMax]atomic.Int64 // message bytes on this server, by type of storage and number of replicas
	elsewhere atomic.Pointer[Stored]       // the streams that have no replica on this server
}

// NewAccount returns the quota for an account. Without limits, the account may have no streams.
func (s *Server) NewAccount(limits *jsapi.AccountLimits) *Account {
	a := &Account{server: s}
	a.SetLimits(limits)
	a.elsewhere.Store(new(Stored))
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

// LimitsBytes reports whether the account's stored bytes may be limited.
func (a *Account) LimitsBytes() bool {
	l := a.Limits()
	return l != nil && (len(l.Tiers) > 0 || l.MaxMemory >= 0 || l.MaxStorage >= 0)
}

// SetElsewhere records the size of the account's streams that have no replica on this server.
func (a *Account) SetElsewhere(s Stored) { a.elsewhere.Store(&s) }

// InTier is the size of the account's streams with a number of replicas, on any server. Each stream counts once.
func (a *Account) InTier(kind jsapi.Storage, replicas int) int64 {
	tier := tierOf(replicas)
	return a.stored[kind][tier].Load() + a.elsewhere.Load()[kind][tier]
}

// Left returns by how many bytes a stream may grow until the account is at its limit, if there is one. The result is
// negative if the account is over its limit. Every replica counts, unless the limit is that of a tier.
func (a *Account) Left(config *jsapi.StreamConfig) (bytes int64, limited bool) {
	limits := a.Limits()
	switch bytes = limits.Bytes(config); {
	case bytes < 0:
		return 0, false
	case len(limits.Tiers) > 0:
		return bytes - a.InTier(config.Storage, config.Replicas), true
	}
	for replicas := 1; replicas <= replicasMax; replicas++ {
		bytes -= int64(replicas) * a.InTier(config.Storage, replicas)
	}
	return bytes / int64(max(1, config.Replicas)), true
}

// Usage is the size of one replica of a stream. Any goroutine may read it.
type Usage struct {
	Msgs, Bytes atomic.Uint64
	Last        atomic.Uint64 // the sequence of the newest message
	Consumers   atomic.Int64
	// ConsumerCounts has the same consumers, by the replicas that they ask for; nil before the first one.
	ConsumerCounts atomic.Pointer[jsapi.ConsumerCounts]

	tier int // the tier in which Bytes is counted
}

// Count records what a replica stores now, and updates the totals of the account and the server. Only one goroutine at
// a time may call it for the same Usage.
func (a *Account) Count(u *Usage, config *jsapi.StreamConfig, msgs, bytes uint64) {
	u.Msgs.Store(msgs)
	before, counters := int64(u.Bytes.Swap(bytes)), &a.stored[config.Storage]
	if tier := tierOf(config.Replicas); tier != u.tier {
		counters[u.tier].Add(-before)
		counters[tier].Add(before)
		u.tier = tier
	}
	if more := int64(bytes) - before; more != 0 {
		counters[u.tier].Add(more)
		a.server.stored[config.Storage].Add(more)
	}
}
