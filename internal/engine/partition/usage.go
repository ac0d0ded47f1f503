package partition

import "dunlin/internal/proto/jsapi"

// updateUsage updates the stream's usage.
func (p *Partition) updateUsage() {
	msgs, bytes := p.replica.Store.Held()
	p.Tenant.Quota.Count(&p.Usage, p.Assignment().Config, msgs, bytes)
	p.Usage.Last.Store(p.replica.Store.Last())
	p.Usage.Consumers.Store(int64(p.replica.Consumers.Count()))
}

// allowance is how many bytes the stream may have without counting on the other streams of the account to shrink; near is
// false while the stream is far from that.
func (p *Partition) allowance() (most uint64, near bool) {
	left, limited := p.Tenant.Quota.Left(p.Assignment().Config)
	if !limited || left > 2*p.env.BufferedBytes { // more than can be pending
		return 0, false
	}
	return uint64(max(0, left+int64(p.Usage.Bytes.Load()))), true
}

// TotalUsage is what the account uses, and what it may use.
func (t *Tenant) TotalUsage() jsapi.Tier { return t.UsageOf("") }

// UsageOf is usage for the streams of one tier.
func (t *Tenant) UsageOf(tier string) (u jsapi.Tier) {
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
