package jetstream

import (
	"errors"
	"math"

	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/streamapi"
	"dunlin/internal/proto/jsapi"
)

// directory returns the list of streams that API calls change.
func (e *Engine) directory() streamapi.Directory {
	if g := e.member.Group(); g != nil {
		return clustered{staging{e}, g}
	}
	return standalone{staging{e}}
}

// staging keeps streams that are being restored, which no directory lists yet.
type staging struct{ *Engine }

// Stage adds the stream to the catalog as a deleted one, so that the next start removes its files after a crash.
func (s staging) Stage(a *meta.Assignment) (to *replica.Restoration, err error) {
	gone := *a
	gone.Deleted, gone.InitialVoters, gone.Replicas, gone.Leaving = true, nil, nil, nil
	if err = s.catalog.Put(&gone); err == nil {
		options := s.env.ReplicaOptions(a)
		if a.InitialVoters != nil {
			options.Join = neverJoins
		}
		to, err = replica.Restore(options, s.env.Clock.Now())
	}
	if err != nil {
		return nil, errors.Join(err, s.discard(&gone))
	}
	return to, nil
}

func (s staging) Unstage(a *meta.Assignment) error { return s.discard(a) }

// standalone is the directory of a server that decides alone. It is the catalog.
type standalone struct{ staging }

func (s standalone) Lookup(account, name string) *meta.Assignment {
	if p := s.Partition(account, name); p != nil {
		return p.Assignment()
	}
	return nil
}

func (s standalone) List(account string) (list []*meta.Assignment) {
	t := s.env.Tenant(account)
	if t == nil || t.Limits() == nil {
		return s.catalog.List(account)
	}
	for _, p := range t.Partitions() {
		list = append(list, p.Assignment())
	}
	return list
}

func (s standalone) Latest(p *partition.Partition) *meta.Assignment {
	if s.member != nil {
		return nil // the server has not found its meta group yet
	}
	return p.Assignment()
}

func (s standalone) Place(t *partition.Tenant, a *meta.Assignment, _ string, _ bool) *jsapi.Error {
	return s.reserve(t, a.Config, nil)
}

func (s standalone) Create(t *partition.Tenant, a *meta.Assignment, from *replica.Restoration) error {
	if err := s.catalog.Put(a); err != nil {
		return err
	}
	a = s.catalog.Get(a.ID) // so that the catalog and the partition share one
	p, err := t.Load(a, from)
	if err != nil {
		p.Delete()
		return errors.Join(err, s.discard(a)) // otherwise the next start would find it
	}
	t.Add(p)
	t.RestartSources(p.Name)
	return nil
}

func (s standalone) Update(p *partition.Partition, old *meta.Assignment, config *jsapi.StreamConfig) (*meta.Assignment, error) {
	if err := s.reserve(p.Tenant, config, old.Config); err != nil {
		return nil, err
	}
	next := *old
	next.Config = config
	if err := s.catalog.Put(&next); err != nil {
		return nil, err
	}
	if err := p.Reconfigure(&next); err != nil {
		return nil, jsapi.ErrStreamUpdate.With(errors.Join(err, s.catalog.Put(old)))
	}
	return &next, nil
}

func (s standalone) Delete(a *meta.Assignment) error {
	p := s.Partition(a.Account, a.Config.Name)
	if p == nil { // the account may no longer have streams
		s.changing.Lock()
		defer s.changing.Unlock()
		if s.Serves(a.Account) {
			return streamapi.ErrAccountBusy
		}
		return s.discard(a)
	}
	gone := *a
	gone.Deleted = true
	if err := s.catalog.Put(&gone); err != nil {
		return err
	}
	s.drop(p)
	return nil
}

// clustered is the directory of a cluster. It is the metadata; each server's reconciler then changes its replicas.
type clustered struct {
	staging
	g *metagroup.Group
}

func (c clustered) Lookup(account, name string) *meta.Assignment { return c.g.Lookup(account, name) }

func (c clustered) List(account string) []*meta.Assignment { return c.g.List(account) }

func (c clustered) Latest(p *partition.Partition) *meta.Assignment { return c.g.Stream(p.ID) }

func (c clustered) Delete(a *meta.Assignment) error { return c.g.DeleteStream(a) }

func (c clustered) Place(_ *partition.Tenant, a *meta.Assignment, near string, restored bool) *jsapi.Error {
	if restored {
		return c.g.Placer.PlaceRestored(a, near)
	}
	return c.g.Placer.PlaceNew(a, near)
}

func (c clustered) Create(_ *partition.Tenant, a *meta.Assignment, _ *replica.Restoration) error {
	return c.g.Propose(c.tasks.Context(), &meta.Command{Stream: a})
}

func (c clustered) Update(p *partition.Partition, old *meta.Assignment, config *jsapi.StreamConfig) (*meta.Assignment, error) {
	checked, logged := string(jsapi.Encode(old.Config)), p.LoggedRevision()
	next, err := c.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
		if string(jsapi.Encode(old.Config)) != checked { // another client has changed the configuration in the meantime
			return nil, jsapi.ErrStreamUpdate.With(meta.ErrRevision)
		}
		return c.g.Placer.Relocate(old, config)
	})
	if err != nil {
		return nil, err
	}
	return c.g.RaiseRevision(next, logged)
}

// neverJoins is for a replica that will only belong to a group once it is restored.
func neverJoins(journal.Position, consensus.Members, replica.Owner) (replica.Log, error) {
	return nil, errors.New("the stream is still being restored")
}

// reserve checks that the space that a configuration reserves is available, to the account and on the server. old is
// the previous configuration, nil for a new stream.
func (e *Engine) reserve(t *partition.Tenant, config, old *jsapi.StreamConfig) *jsapi.Error {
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
	mine, all := t.UsageOf(tier), e.env.Reserved()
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
	all := e.env.Reserved()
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
