package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// Last is the sequence of a stream's newest message, 0 if there has been none. Only a stream without other replicas
// knows it without asking; for others, ok is false.
func (e *Engine) Last(account, stream string) (seq uint64, ok bool) {
	p := e.Partition(account, stream)
	if p == nil || p.Replicated() || !p.IsLeader() || p.Fault() != nil {
		return 0, false
	}
	return p.Usage.Last.Load(), true
}

// Varz returns the part of /varz about streams.
func (e *Engine) Varz() sysapi.JetStreamVarz {
	var j sysapi.Jsz
	e.Jsz(&sysapi.JszQuery{}, &j)
	return sysapi.JetStreamVarz{Config: &j.Config, Stats: &j.JetStreamStats, Meta: j.Meta, Limits: j.Limits}
}

// Leads counts the replicated streams that this server leads, and the streams whose only replica is here.
func (e *Engine) Leads() (replicated, single int) {
	for _, t := range e.env.Enabled() {
		for _, p := range t.Partitions() {
			if p.Log() == nil || len(p.Assignment().Replicas) == 1 {
				single++
			} else if p.IsLeader() {
				replicated++
			}
		}
	}
	return replicated, single
}

// syncDefault is shown as the interval of a server that always syncs, as by nats-server: without an interval, tools
// show neither setting.
const syncDefault = 2 * time.Minute

// Jsz returns the content of /jsz. Only details need the loops of the streams.
func (e *Engine) Jsz(q *sysapi.JszQuery, into *sysapi.Jsz) {
	l, all := e.env.Quota.Limits(), e.env.Enabled()
	into.Config = sysapi.JetStreamConfig{
		MaxMemory: max(0, l.MaxMemory), MaxStorage: max(0, e.env.Quota.MaxStorage()), StoreDir: e.o.Dir, SyncInterval: cmp.Or(e.o.SyncInterval, syncDefault), SyncAlways: e.o.SyncInterval == 0,
		Domain: e.o.Domain, CompressOK: true, Strict: e.o.Strict,
	}
	into.Limits = &sysapi.JetStreamLimits{
		MaxRequestBatch: l.RequestBatch, MaxAckPending: l.AckPending, Duplicates: l.Duplicates, DefaultMaxConsumers: l.Consumers, MaxHAAssets: l.Replicated,
	}
	into.API.Level, into.NumAccounts, into.Total = jsapi.APILevel, len(all), len(all)
	for _, t := range all {
		u := t.TotalUsage()
		into.Memory += u.Memory
		into.Storage += u.Storage
		into.ReservedMemory += u.ReservedMemory
		into.ReservedStorage += u.ReservedStorage
		calls := e.api.Stats(t.Account.Name)
		into.API.Total += calls.Total
		into.API.Errors += calls.Errors
		into.Streams += u.Streams
		into.Consumers += u.Consumers
		for _, p := range t.Partitions() {
			into.Messages += p.Usage.Msgs.Load()
			into.Bytes += p.Usage.Bytes.Load()
			if p.Fault() != nil {
				into.Stopped++
			}
			if p.Log() != nil {
				into.HAAssets++
			}
			if q.Raft && p.IsLeader() {
				into.StreamsLeader++
				into.ConsumersLeader += int(p.Usage.Consumers.Load())
			}
		}
	}
	into.Leaderless = len(e.env.SelectUnsettled(func(p *partition.Partition) bool {
		return p.Log() != nil && !p.Tenant.Closing.Load() && !e.env.Net.HasLeader(p.Log(), p.Assignment().Locations())
	}))
	into.LeaderChanges = e.env.TakenOver.Load()
	if g := e.member.Group(); g != nil {
		into.Meta = g.Describe()
		into.HAAssets++
	}
	if err := e.Refusing(); err != nil {
		into.Refusing = err.Error()
	}
	into.DiskFree, into.DiskSize = e.env.Quota.Disk.Space()
	left := cmp.Or(q.MaxStreams, math.MaxInt)
	for _, t := range selectAccounts(all, q) {
		a := e.accountDetail(t, q, left)
		into.AccountDetails = append(into.AccountDetails, a)
		left -= len(a.Streams)
	}
}

// selectAccounts returns the accounts whose details were requested. An account that does not exist changes nothing, as
// with nats-server.
func selectAccounts(all []*partition.Tenant, q *sysapi.JszQuery) []*partition.Tenant {
	if i := slices.IndexFunc(all, func(t *partition.Tenant) bool { return t.Account.Name == q.Account }); i >= 0 {
		return all[i : i+1]
	}
	if !q.Accounts {
		return nil
	}
	all = all[min(q.Offset, len(all)):]
	return all[:min(q.Limit, len(all))]
}

// accountDetail describes an account, and at most the given number of its streams.
func (e *Engine) accountDetail(t *partition.Tenant, q *sysapi.JszQuery, limit int) *sysapi.JszAccount {
	u := t.TotalUsage()
	a := &sysapi.JszAccount{Name: t.Account.Name, ID: t.Account.Name, JetStreamStats: sysapi.JetStreamStats{
		Memory: u.Memory, Storage: u.Storage,
		// Like nats-server, this shows the account's limits, and the largest number if there is no limit.
		ReservedMemory: uint64(u.Limits.MaxMemory), ReservedStorage: uint64(u.Limits.MaxStorage),
		API: e.api.Stats(t.Account.Name),
	}}
	if !q.Streams {
		return a
	}
	list := t.Partitions()
	slices.SortFunc(list, func(a, b *partition.Partition) int { return strings.Compare(a.Name, b.Name) })
	for _, p := range list {
		if len(a.Streams) >= limit {
			break
		}
		if q.Led && !p.IsLeader() {
			continue
		}
		d := filterDetail(p.Detail(q.Consumers || q.DirectConsumers), q)
		d.Refused = p.Refused()
		if c := p.ClusterInfo(); c != nil { // it can change while the stream is idle
			d.Cluster = c
		}
		if q.Raft && d.Cluster != nil {
			d.RaftGroup = d.Cluster.RaftGroup
			for _, c := range d.Consumers {
				d.ConsumerGroups = append(d.ConsumerGroups, sysapi.ConsumerGroup{Name: c.Name, RaftGroup: d.RaftGroup})
			}
		}
		a.Streams = append(a.Streams, d)
	}
	return a
}

// filterDetail returns a copy of a stream's details with only the requested parts.
func filterDetail(whole *sysapi.JszStream, q *sysapi.JszQuery) *sysapi.JszStream {
	d := *whole
	if !q.Conf {
		d.Config = nil
	}
	consumers := func(list []*jsapi.ConsumerInfo, wanted bool) (out []*jsapi.ConsumerInfo) {
		if !wanted {
			return nil
		}
		for _, c := range list {
			c := *c
			if !q.Conf {
				c.Config = nil
			}
			out = append(out, &c)
		}
		return out
	}
	d.Consumers, d.DirectConsumers = consumers(d.Consumers, q.Consumers), consumers(d.DirectConsumers, q.DirectConsumers)
	return &d
}

// Health reports problems of an account's streams, of one of them, or of a consumer; without an account, it reports
// problems that keep all streams from accepting messages. The texts for missing things are those of nats-server.
func (e *Engine) Health(account, stream, consumer string) *sysapi.HealthFault {
	if account == "" {
		return e.refusingFault()
	}
	t := e.env.Tenant(account)
	if t == nil || t.Limits() == nil {
		return &sysapi.HealthFault{Type: sysapi.HealthAccount, Account: account, Missing: true,
			Error: fmt.Sprintf("JetStream account %q not found", account)}
	}
	list := t.Partitions()
	if stream != "" {
		p := t.Partition([]byte(stream))
		if p == nil {
			return &sysapi.HealthFault{Type: sysapi.HealthStream, Account: account, Stream: stream, Missing: true,
				Error: fmt.Sprintf("JetStream stream %q not found on account %q", stream, account)}
		}
		list = []*partition.Partition{p}
	}
	for _, p := range list {
		if why := p.Fault(); why != nil {
			return &sysapi.HealthFault{Type: sysapi.HealthStream, Account: account, Stream: p.Name,
				Error: fmt.Sprintf("JetStream stream %q of account %q is stopped: %s", p.Name, account, why.Description)}
		}
	}
	if consumer != "" && !list[0].HasConsumer(consumer) {
		return &sysapi.HealthFault{Type: sysapi.HealthConsumer, Account: account, Stream: stream, Consumer: consumer, Missing: true,
			Error: fmt.Sprintf("JetStream consumer %q not found for stream %q on account %q", consumer, stream, account)}
	}
	if slices.ContainsFunc(list, func(p *partition.Partition) bool { return p.Durable() }) {
		return e.refusingFault()
	}
	return nil
}

func (e *Engine) refusingFault() *sysapi.HealthFault {
	if err := e.Unfit(); errors.Is(err, errSlowDisk) { // first, because Refusing uses the disk
		return &sysapi.HealthFault{Type: sysapi.HealthJetStream, Error: err.Error()}
	}
	if err := e.Refusing(); err != nil {
		return &sysapi.HealthFault{Type: sysapi.HealthJetStream, Error: "JetStream accepts no messages: " + err.Error()}
	}
	return nil
}
