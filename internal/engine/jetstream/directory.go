package jetstream

import (
	"errors"
	"math"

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

// checkAccount returns an error if a new or changed stream would exceed the limits of its account.
func checkAccount(dir streamapi.Directory, t *partition.Tenant, next *meta.Assignment) (err *jsapi.Error) {
	if next.Config.MaxBytes <= 0 {
		return nil // jsapi has checked the number of streams
	}
	budget := meta.NewBudget(t.Limits(), next.Config)
	dir.Inspect(next.Account, func(x *meta.Index) { err = budget.Check(next, x) })
	return err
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

// standalone is the directory of a server without a meta group: its catalog.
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

func (s standalone) Inspect(account string, read func(*meta.Index)) {
	if t := s.env.Tenant(account); t != nil && t.Limits() != nil {
		t.Inspect(read)
		return
	}
	var closed meta.Index
	for _, a := range s.catalog.List(account) {
		closed.Put(a)
	}
	read(&closed)
}

func (s standalone) Latest(p *partition.Partition) *meta.Assignment {
	if s.member != nil {
		return nil // the server has not found its meta group yet
	}
	return p.Assignment()
}

func (s standalone) Place(t *partition.Tenant, a *meta.Assignment, _ string, _ bool) *jsapi.Error {
	if s.env.Quota.Capacity(a.Config.Storage) == 0 {
		return jsapi.ErrExceeded(a.Config.Storage)
	}
	return s.checkRoom(t, a, 0)
}

// checkRoom returns an error if a stream does not fit its account or the server. before is what it has reserved so far.
func (s standalone) checkRoom(t *partition.Tenant, next *meta.Assignment, before int64) *jsapi.Error {
	kind := next.Config.Storage
	if more := next.Reserved(kind) - before; more > 0 && more > s.unreserved(kind) {
		return jsapi.ErrExceeded(kind)
	}
	return checkAccount(s, t, next)
}

// unreserved is how much streams may still reserve on this server.
func (e *Engine) unreserved(kind jsapi.Storage) int64 {
	left := e.env.Quota.Capacity(kind)
	if left == math.MaxInt64 {
		return left
	}
	return max(0, left-e.env.Reserved(kind))
}

func (s standalone) Create(t *partition.Tenant, a *meta.Assignment, from *replica.Restoration) error {
	if a.Config.MaxBytes > 0 {
		s.reserving.Lock()
		defer s.reserving.Unlock()
		if err := s.checkRoom(t, a, 0); err != nil { // another account may have been faster
			return err
		}
	}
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
	next := *old
	next.Config = config
	before := old.Reserved(config.Storage)
	if config.MaxBytes > before {
		s.reserving.Lock()
		defer s.reserving.Unlock()
	}
	if err := s.checkRoom(p.Tenant, &next, before); err != nil {
		return nil, err
	}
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

func (c clustered) Inspect(account string, read func(*meta.Index)) { c.g.Inspect(account, read) }

func (c clustered) Latest(p *partition.Partition) *meta.Assignment { return c.g.Stream(p.ID) }

func (c clustered) Delete(a *meta.Assignment) error { return c.g.DeleteStream(a) }

func (c clustered) Place(t *partition.Tenant, a *meta.Assignment, near string, restored bool) *jsapi.Error {
	if err := checkAccount(c, t, a); err != nil {
		return err
	}
	if restored {
		return c.g.Placer.PlaceRestored(a, near)
	}
	return c.g.Placer.PlaceNew(a, near)
}

func (c clustered) Create(_ *partition.Tenant, a *meta.Assignment, _ *replica.Restoration) error {
	return c.g.PutStream(a)
}

func (c clustered) Update(p *partition.Partition, old *meta.Assignment, config *jsapi.StreamConfig) (*meta.Assignment, error) {
	checked, logged := string(jsapi.Encode(old.Config)), p.LoggedRevision()
	if config.MaxBytes > 0 && (config.MaxBytes > old.Config.MaxBytes || config.Replicas != old.Config.Replicas) {
		if !c.g.CatchUp(c.tasks.Context()) { // a stream that was just deleted must not count
			return nil, metagroup.ErrNoQuorum
		}
	}
	next, err := c.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
		if string(jsapi.Encode(old.Config)) != checked { // another client has changed the configuration in the meantime
			return nil, jsapi.ErrStreamUpdate.With(meta.ErrRevision)
		}
		if err := checkAccount(c, p.Tenant, &meta.Assignment{ID: old.ID, Account: old.Account, Config: config}); err != nil {
			return nil, err
		}
		return c.g.Placer.Relocate(old, config)
	})
	if err != nil && err.Error() == meta.ErrServerFull.Error() && config.Replicas == old.Config.Replicas && config.MaxBytes > old.Config.MaxBytes {
		return nil, jsapi.ErrExceeded(config.Storage) // as on a single server
	}
	if err != nil {
		return nil, err
	}
	return c.g.RaiseRevision(next, logged)
}

// neverJoins is for a replica that will only belong to a group once it is restored.
func neverJoins(journal.Position, consensus.Members, replica.Owner) (replica.Log, error) {
	return nil, errors.New("the stream is still being restored")
}
