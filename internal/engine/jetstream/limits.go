package jetstream

import (
	"math"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/jsapi"
)

// usage is what the account uses, and what it may use.
func (t *Tenant) usage() jsapi.Tier { return t.usageOf("") }

// usageOf is usage for the streams of one tier.
func (t *Tenant) usageOf(tier string) (u jsapi.Tier) {
	for _, p := range t.Partitions() {
		if tier != "" && jsapi.TierOf(p.Assignment().Config.Replicas) != tier {
			continue
		}
		u.Streams++
		u.Consumers += int(p.Usage.Consumers.Load())
		config := p.Assignment().Config
		used, reserved := &u.Storage, &u.ReservedStorage
		if config.Storage == jsapi.MemoryStorage {
			used, reserved = &u.Memory, &u.ReservedMemory
		}
		*used += p.Usage.Bytes.Load()
		*reserved += uint64(max(0, config.MaxBytes))
	}
	if l := t.Limits(); l != nil {
		u.Limits = *l
	}
	return u
}

// updateUsage updates the stream's usage.
func (p *Partition) updateUsage() {
	msgs, bytes := p.replica.Store.Held()
	p.Tenant.Count(&p.Usage, p.Assignment().Config, msgs, bytes)
	p.Usage.Last.Store(p.replica.Store.Last())
	p.Usage.Consumers.Store(int64(p.replica.Consumers.Count()))
}

// allowance is how many bytes the stream may have without counting on the other streams of the account to shrink; near is
// false while the stream is far from that.
func (p *Partition) allowance() (most uint64, near bool) {
	left, limited := p.Tenant.Left(p.Assignment().Config)
	if !limited || left > 2*p.env.BufferedBytes { // more than can be pending
		return 0, false
	}
	return uint64(max(0, left+int64(p.Usage.Bytes.Load()))), true
}

// reclaim makes partitions write checkpoints, at most once a second: only then are the files of deleted messages
// removed. Idle partitions have already written theirs.
func (e *Env) reclaim() {
	now, last := e.Clock.Now(), e.reclaimed.Load()
	if now < last+int64(time.Second) || !e.reclaimed.CompareAndSwap(last, now) {
		return
	}
	for _, p := range e.Select(func(p *Partition) bool { return p.checkpointer.idleDetail.Load() == nil }) {
		p.enqueue(nil, op{run: p.replica.Checkpoint, refuse: func(*jsapi.Error) {}, passive: true, anywhere: true})
	}
}

// reserve checks that the space that a configuration reserves is available, to the account and on the server. old is
// the previous configuration, nil for a new stream.
func (e *Engine) reserve(t *Tenant, config, old *jsapi.StreamConfig) *jsapi.Error {
	limits, tier, server := t.Limits(), "", e.env.Quota.Limits()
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
	mine, all := t.usageOf(tier), e.env.reserved()
	if config.Storage == jsapi.MemoryStorage {
		if limits.MaxMemory >= 0 && int64(mine.ReservedMemory)+more > limits.MaxMemory ||
			server.MaxMemory > 0 && int64(all.ReservedMemory)+more > server.MaxMemory {
			return jsapi.ErrMemoryResourcesExceeded
		}
		return nil
	}
	most := e.env.Quota.MaxStorage()
	if limits.MaxStorage >= 0 && int64(mine.ReservedStorage)+more > limits.MaxStorage || most > 0 && int64(all.ReservedStorage)+more > most {
		return jsapi.ErrStorageResourcesExceeded
	}
	return nil
}

// unreserved is how much streams may still reserve on this server, in files and in memory.
func (e *Engine) unreserved() (files, memory int64) {
	all := e.env.reserved()
	left := func(most int64, taken uint64) int64 {
		switch most {
		case account.Nothing:
			return 0
		case 0:
			return math.MaxInt64
		}
		return max(0, most-int64(taken))
	}
	return left(e.env.Quota.MaxStorage(), all.ReservedStorage), left(e.env.Quota.Limits().MaxMemory, all.ReservedMemory)
}

// reserved is the sum over all accounts.
func (e *Env) reserved() (sum jsapi.Tier) {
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
