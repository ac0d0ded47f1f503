package jetstream

import (
	"math"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/jsapi"
)

// usage is what a stream uses, for goroutines other than its loop.
type usage struct {
	msgs      atomic.Uint64
	bytes     atomic.Uint64
	last      atomic.Uint64 // sequence of the newest message
	consumers atomic.Int64
}

// usage is what the account uses, and what it may use.
func (t *tenant) usage() jsapi.Tier { return t.usageOf("") }

// usageOf is usage for the streams of one tier.
func (t *tenant) usageOf(tier string) (u jsapi.Tier) {
	for _, p := range t.list() {
		if tier != "" && jsapi.TierOf(p.assignment.Load().Config.Replicas) != tier {
			continue
		}
		u.Streams++
		u.Consumers += int(p.used.consumers.Load())
		config := p.assignment.Load().Config
		used, reserved := &u.Storage, &u.ReservedStorage
		if config.Storage == jsapi.MemoryStorage {
			used, reserved = &u.Memory, &u.ReservedMemory
		}
		*used += p.used.bytes.Load()
		*reserved += uint64(max(0, config.MaxBytes))
	}
	if l := t.limits.Load(); l != nil {
		u.Limits = *l
	}
	return u
}

// held is the number of message bytes, by type of storage.
type held [2]atomic.Int64

// updateUsage updates the stream's usage.
func (p *Partition) updateUsage() {
	p.setUsage(p.replica.Store.Held())
	p.used.last.Store(p.replica.Store.Last())
	p.used.consumers.Store(int64(p.replica.Consumers.Count()))
}

// heldLike is the number of bytes that count towards the same limit as those of a stream with that configuration.
func (t *tenant) heldLike(config *jsapi.StreamConfig, limits *jsapi.AccountLimits) int64 {
	if limits == nil || len(limits.Tiers) == 0 {
		return t.held[config.Storage].Load()
	}
	u := t.usageOf(jsapi.TierOf(config.Replicas))
	if config.Storage == jsapi.MemoryStorage {
		return int64(u.Memory)
	}
	return int64(u.Storage)
}

func (p *Partition) setUsage(msgs, bytes uint64) {
	p.used.msgs.Store(msgs)
	if more := int64(bytes - p.used.bytes.Swap(bytes)); more != 0 {
		kind := p.assignment.Load().Config.Storage
		p.tenant.held[kind].Add(more)
		p.engine.held[kind].Add(more)
	}
}

// checkRoom returns the reason why there is no room for messages in one type of storage: all streams together are over
// their limit.
func (e *Engine) checkRoom(kind jsapi.Storage) *jsapi.Error {
	limits := e.limits.Load()
	most := limits.MaxStorage
	if kind == jsapi.MemoryStorage {
		most = limits.MaxMemory
	}
	if most == account.Nothing || most > 0 && e.held[kind].Load() > most {
		return jsapi.ErrInsufficientResources
	}
	return nil
}

// allowance is how many bytes the stream may have without counting on the other streams of the account to shrink; near is
// false while the stream is far from that.
func (p *Partition) allowance() (most uint64, near bool) {
	config, all := p.assignment.Load().Config, p.tenant.limits.Load()
	limits, kind := all.For(config.Replicas), config.Storage
	mine := limits.MaxStorage
	if kind == jsapi.MemoryStorage {
		mine = limits.MaxMemory
	}
	if mine < 0 {
		return 0, false
	}
	left := mine - p.tenant.heldLike(config, all)
	if left > 2*p.engine.o.BufferedBytes { // more than can be pending
		return 0, false
	}
	return uint64(max(0, left+int64(p.used.bytes.Load()))), true
}

// reclaim makes streams write checkpoints, at most once a second: only then are the files of deleted messages removed.
func (e *Engine) reclaim() {
	now, last := e.clock.Now(), e.reclaimed.Load()
	if now < last+int64(time.Second) || !e.reclaimed.CompareAndSwap(last, now) {
		return
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, p := range e.byID {
		if p.checkpointer.idleDetail.Load() == nil { // idle streams have already written theirs
			p.enqueue(nil, op{run: p.replica.Checkpoint, refuse: func(*jsapi.Error) {}, passive: true, anywhere: true})
		}
	}
}

// reserve checks that the space that a configuration reserves is available, to the account and on the server. old is
// the previous configuration, nil for a new stream.
func (t *tenant) reserve(config, old *jsapi.StreamConfig) *jsapi.Error {
	limits, tier, server := t.limits.Load(), "", t.engine.limits.Load()
	if limits != nil && len(limits.Tiers) > 0 {
		limits, tier = limits.For(config.Replicas), jsapi.TierOf(config.Replicas)
		if old != nil && jsapi.TierOf(old.Replicas) != tier {
			old = &jsapi.StreamConfig{} // all of it is new in this tier
		}
	}
	more := max(0, config.MaxBytes)
	switch {
	case old != nil:
		more -= max(0, old.MaxBytes)
	case config.Storage == jsapi.MemoryStorage && server.MaxMemory == account.Nothing:
		return jsapi.ErrMemoryResourcesExceeded
	case config.Storage == jsapi.FileStorage && server.MaxStorage == account.Nothing:
		return jsapi.ErrStorageResourcesExceeded
	}
	if more <= 0 {
		return nil
	}
	mine, all := t.usageOf(tier), t.engine.reserved()
	if config.Storage == jsapi.MemoryStorage {
		if limits.MaxMemory >= 0 && int64(mine.ReservedMemory)+more > limits.MaxMemory ||
			server.MaxMemory > 0 && int64(all.ReservedMemory)+more > server.MaxMemory {
			return jsapi.ErrMemoryResourcesExceeded
		}
		return nil
	}
	most := t.engine.maxStorage()
	if limits.MaxStorage >= 0 && int64(mine.ReservedStorage)+more > limits.MaxStorage || most > 0 && int64(all.ReservedStorage)+more > most {
		return jsapi.ErrStorageResourcesExceeded
	}
	return nil
}

// maxStorage is how much of the disk streams may use: if it is not configured, 75% of the space that is free or that
// they already use.
func (e *Engine) maxStorage() int64 {
	if most := e.limits.Load().MaxStorage; most > 0 || most == account.Nothing {
		return most
	}
	free, err := e.o.FS.Free(e.o.Dir)
	if err != nil {
		return 0 // no limit; writing will fail if the disk is full
	}
	return (free + e.held[jsapi.FileStorage].Load()) / 4 * 3
}

// unreserved is how much streams may still reserve on this server, in files and in memory.
func (e *Engine) unreserved() (files, memory int64) {
	all := e.reserved()
	left := func(most int64, taken uint64) int64 {
		switch most {
		case account.Nothing:
			return 0
		case 0:
			return math.MaxInt64
		}
		return max(0, most-int64(taken))
	}
	return left(e.maxStorage(), all.ReservedStorage), left(e.limits.Load().MaxMemory, all.ReservedMemory)
}

// reserved is the sum over all accounts.
func (e *Engine) reserved() (sum jsapi.Tier) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, t := range e.tenants {
		u := t.usage()
		sum.ReservedMemory += u.ReservedMemory
		sum.ReservedStorage += u.ReservedStorage
		sum.Memory += u.Memory
		sum.Storage += u.Storage
		sum.Streams += u.Streams
		sum.Consumers += u.Consumers
	}
	return sum
}
