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

// Check returns an error if next does not fit. all are the existing streams, and may contain several revisions of one;
// the largest counts. A change that needs no more than before always fits, even if a limit has been lowered since.
func (b *Budget) Check(next *Assignment, all []*Assignment) *jsapi.Error {
	counts := func(a *Assignment) bool {
		return a.Account == next.Account && (!b.Tiered || max(1, a.Config.Replicas) == max(1, next.Config.Replicas))
	}
	kind := next.Config.Storage
	switch {
	case b.Streams > 0 && exceeds(int64(b.Streams), next, all, counts, func(*Assignment) int64 { return 1 }):
		return jsapi.ErrMaximumStreamsLimit
	case exceeds(b.Bytes, next, all, counts, func(a *Assignment) int64 {
		if b.Tiered {
			return a.Reserved(kind)
		}
		replicas := int64(max(1, a.Config.Replicas))
		return min(a.Reserved(kind), math.MaxInt64/replicas) * replicas
	}):
		return jsapi.ErrExceeded(kind)
	}
	for server, capacity := range b.Capacity {
		if exceeds(capacity, next, all, func(a *Assignment) bool { return a.ReplicaOn(server) != nil }, func(a *Assignment) int64 { return a.Reserved(kind) }) {
			return ErrServerFull
		}
	}
	return nil
}

// exceeds reports whether next grows, and so takes the total size of the streams that count over a limit.
func exceeds(limit int64, next *Assignment, all []*Assignment, counts func(*Assignment) bool, size func(*Assignment) int64) bool {
	if limit < 0 || next.Deleted || !counts(next) || size(next) == 0 {
		return false
	}
	sizes := map[raftid.Group]int64{}
	for _, a := range all {
		if !a.Deleted && counts(a) {
			sizes[a.ID] = max(sizes[a.ID], size(a))
		}
	}
	if size(next) <= sizes[next.ID] {
		return false
	}
	sizes[next.ID] = size(next)
	for _, s := range sizes {
		if limit -= s; limit < 0 {
			return true
		}
	}
	return false
}

// Reserved is how much each replica of the stream reserves in a type of storage.
func (a *Assignment) Reserved(kind jsapi.Storage) int64 {
	if a.Config.Storage != kind {
		return 0
	}
	return max(0, a.Config.MaxBytes)
}

// Load is what streams put on one server. A replica counts until it has left.
type Load struct {
	Streams    int
	Replicated int   // how many of the streams have several replicas
	Reserved   int64 // in one type of storage
}

// Loads returns the load of each server that has a replica of the streams.
func Loads(streams []*Assignment, kind jsapi.Storage) map[raftid.Node]Load {
	loads := map[raftid.Node]Load{}
	for _, a := range streams {
		for _, list := range [...][]ReplicaRef{a.Replicas, a.Leaving} {
			for _, c := range list {
				l := loads[c.Server]
				l.Streams++
				l.Reserved += min(a.Reserved(kind), math.MaxInt64-l.Reserved)
				if a.Config.Replicas > 1 {
					l.Replicated++
				}
				loads[c.Server] = l
			}
		}
	}
	return loads
}
