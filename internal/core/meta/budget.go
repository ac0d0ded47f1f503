package meta

import (
	"math"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Budget has the limits into which a new or changed stream has to fit, together with all others.
type Budget struct {
	// Bytes limits the sum of max_bytes of the account's streams with the same type of storage; negative: no limit.
	// Every replica counts, unless the limit is that of a tier.
	Bytes int64 `json:"bytes"`
	// Streams limits the number of the account's streams; 0 or less: no limit.
	Streams int `json:"streams,omitempty"`
	// Tiered means that both limits are only for streams with the same number of replicas.
	Tiered bool `json:"tiered,omitempty"`
	// Capacity is how much streams may reserve on each server, in the same type of storage.
	Capacity map[raftid.Node]int64 `json:"capacity,omitempty"`
}

// ErrServerFull refuses a stream because another one has taken the space on one of its servers.
var ErrServerFull = jsapi.ErrClusterNoPeers.With("no suitable peers for placement, insufficient storage")

// NewBudget returns the account's part of the budget for a stream. limits may be nil.
func NewBudget(limits *jsapi.AccountLimits, config *jsapi.StreamConfig) *Budget {
	b := &Budget{Bytes: limits.Bytes(config)}
	if limits != nil {
		b.Streams, b.Tiered = limits.For(config.Replicas).MaxStreams, len(limits.Tiers) > 0
	}
	return b
}

// Check returns an error if next does not fit its account, whose streams are in x. pending are revisions that are about
// to be applied; of the revisions of a stream, the largest counts. A change that needs no more than before always fits,
// even if a limit has been lowered since.
func (b *Budget) Check(next *Assignment, x *Index, pending ...*Assignment) *jsapi.Error {
	kind, replicas := next.Config.Storage, max(1, next.Config.Replicas)
	counts := func(a *Assignment) bool {
		return a.Account == next.Account && (!b.Tiered || max(1, a.Config.Replicas) == replicas)
	}
	streams := usage{applied: x.streams, counts: counts, size: func(*Assignment) int64 { return 1 }}
	bytes := usage{applied: x.streams, counts: counts, size: func(a *Assignment) int64 {
		if b.Tiered {
			return a.Reserved(kind)
		}
		return a.reservedAll(kind)
	}}
	for key, totals := range x.tiers {
		if b.Tiered && key.replicas != replicas {
			continue
		}
		streams.total.Add(int64(totals.streams))
		if key.storage == kind && b.Tiered {
			bytes.total.addSum(totals.reserved)
		} else if key.storage == kind {
			bytes.total.addSum(totals.reservedAll)
		}
	}
	switch {
	case b.Streams > 0 && streams.exceeds(int64(b.Streams), next, pending):
		return jsapi.ErrMaximumStreamsLimit
	case bytes.exceeds(b.Bytes, next, pending):
		return jsapi.ErrExceeded(kind)
	}
	return nil
}

// CheckBudget is Budget.Check, and also returns an error if next does not fit one of its servers.
func (st *State) CheckBudget(b *Budget, next *Assignment, pending []*Assignment) *jsapi.Error {
	if err := b.Check(next, st.Account(next.Account), pending...); err != nil {
		return err
	}
	kind := next.Config.Storage
	for server, capacity := range b.Capacity {
		reserved := usage{
			total: st.totals[server].reserved[kind], applied: st.Streams,
			counts: func(a *Assignment) bool { return a.ReplicaOn(server) != nil },
			size:   func(a *Assignment) int64 { return a.Reserved(kind) },
		}
		if reserved.exceeds(capacity, next, pending) {
			return ErrServerFull
		}
	}
	return nil
}

// usage is what counts towards one limit.
type usage struct {
	applied map[raftid.Group]*Assignment
	counts  func(*Assignment) bool
	size    func(*Assignment) int64
	total   Sum // the sizes of the applied streams that count
}

// of returns how much a stream uses. a may be nil.
func (u usage) of(a *Assignment) int64 {
	if a == nil || a.Deleted || !u.counts(a) {
		return 0
	}
	return u.size(a)
}

// exceeds reports whether next grows, and so takes the total over a limit.
func (u usage) exceeds(limit int64, next *Assignment, pending []*Assignment) bool {
	if limit < 0 {
		return false
	}
	largest := map[raftid.Group]int64{}
	grow := func(a *Assignment) bool {
		more := u.of(a) - max(largest[a.ID], u.of(u.applied[a.ID]))
		if more > 0 {
			largest[a.ID] = u.of(a)
			u.total.Add(more)
		}
		return more > 0
	}
	for _, a := range pending {
		grow(a)
	}
	return grow(next) && u.total.Exceeds(limit)
}

// Reserved is how much each replica of the stream reserves in a type of storage.
func (a *Assignment) Reserved(kind jsapi.Storage) int64 {
	if a.Config.Storage != kind {
		return 0
	}
	return max(0, a.Config.MaxBytes)
}

// reservedAll is how much all replicas of the stream reserve together.
func (a *Assignment) reservedAll(kind jsapi.Storage) int64 {
	replicas := int64(max(1, a.Config.Replicas))
	return min(a.Reserved(kind), math.MaxInt64/replicas) * replicas
}
