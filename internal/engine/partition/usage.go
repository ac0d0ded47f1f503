package partition

import "dunlin/internal/proto/jsapi"

// updateUsage reports the partition's size to the quota.
func (p *Partition) updateUsage() {
	msgs, bytes := p.replica.Store.Held()
	p.Tenant.Quota.Count(&p.Usage, p.Assignment().Config, msgs, bytes)
	p.Usage.Last.Store(p.replica.Store.Last())
	p.Usage.Consumers.Store(int64(p.replica.Consumers.Count()))
	if old := p.Usage.ConsumerCounts.Load(); old == nil && p.replica.Consumers.Count() > 0 || old != nil && *old != p.replica.Consumers.Counts {
		p.Usage.ConsumerCounts.Store(new(p.replica.Consumers.Counts))
	}
	p.listing.noteApplied()
}

// allowance is how many bytes the stream may hold, unless the account's other streams shrink. near is false while the
// stream is far from that limit, or if it stays within it by discarding old messages.
func (p *Partition) allowance() (limit uint64, near bool) {
	config := p.Assignment().Config
	left, limited := p.Tenant.Quota.Left(config)
	if !limited || left > 2*p.env.BufferedBytes { // more than the pending messages can use
		return 0, false
	}
	bytes := max(0, left+int64(p.Usage.Bytes.Load()))
	return uint64(bytes), config.Discard != jsapi.DiscardOld || config.MaxBytes <= 0 || config.MaxBytes > bytes
}

// TotalUsage is what the account uses, and what it may use.
func (t *Tenant) TotalUsage() (u jsapi.Tier) {
	for _, p := range t.Partitions() {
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
