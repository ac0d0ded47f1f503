package jetstream

import (
	"errors"

	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// directory returns the list of streams that API calls change.
func (e *Engine) directory() Directory {
	if g := e.member.group(); g != nil {
		return clustered{staging{e}, g}
	}
	return standalone{staging{e}}
}

// staging keeps streams that are being restored, which no directory lists yet.
type staging struct{ *Engine }

// Stage adds the stream to the catalog as a deleted one, so that the next start removes its files after a crash.
func (s staging) Stage(a *Assignment) (to *replica.Restoration, err error) {
	gone := *a
	gone.Deleted, gone.InitialVoters, gone.Replicas, gone.Leaving = true, nil, nil, nil
	if err = s.catalog.Put(&gone); err == nil {
		options := s.env.replicaOptions(a)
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

func (s staging) Unstage(a *Assignment) error { return s.discard(a) }

// standalone is the directory of a server that decides alone. It is the catalog.
type standalone struct{ staging }

func (s standalone) Lookup(account, name string) *Assignment {
	if p := s.Partition(account, name); p != nil {
		return p.Assignment()
	}
	return nil
}

func (s standalone) List(account string) (list []*Assignment) {
	t := s.env.Tenant(account)
	if t == nil || t.Limits() == nil {
		return s.catalog.List(account)
	}
	for _, p := range t.Partitions() {
		list = append(list, p.Assignment())
	}
	return list
}

func (s standalone) Latest(p *Partition) *Assignment {
	if s.member != nil {
		return nil // the server has not found its meta group yet
	}
	return p.Assignment()
}

func (s standalone) Place(t *Tenant, a *Assignment, _ string, _ bool) *jsapi.Error {
	return s.reserve(t, a.Config, nil)
}

func (s standalone) Create(t *Tenant, a *Assignment, from *replica.Restoration) error {
	if err := s.catalog.Put(a); err != nil {
		return err
	}
	a = s.catalog.Get(a.ID) // so that the catalog and the partition share one
	p, err := t.Load(a, from)
	if err != nil {
		p.Delete()
		return errors.Join(err, s.discard(a)) // otherwise the next start would find it
	}
	t.add(p)
	t.restartSources(p.Name)
	return nil
}

func (s standalone) Update(p *Partition, old *Assignment, config *jsapi.StreamConfig) (*Assignment, error) {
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

func (s standalone) Delete(a *Assignment) error {
	p := s.Partition(a.Account, a.Config.Name)
	if p == nil { // the account may no longer have streams
		s.changing.Lock()
		defer s.changing.Unlock()
		if s.Serves(a.Account) {
			return errAccountBusy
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
	g *Group
}

func (c clustered) Lookup(account, name string) *Assignment { return c.g.Lookup(account, name) }

func (c clustered) List(account string) []*Assignment { return c.g.List(account) }

func (c clustered) Latest(p *Partition) *Assignment { return c.g.Stream(p.ID) }

func (c clustered) Delete(a *Assignment) error { return c.g.DeleteStream(a) }

func (c clustered) Place(_ *Tenant, a *Assignment, near string, restored bool) *jsapi.Error {
	if restored {
		return c.g.Placer.PlaceRestored(a, near)
	}
	return c.g.Placer.PlaceNew(a, near)
}

func (c clustered) Create(_ *Tenant, a *Assignment, _ *replica.Restoration) error {
	return c.g.Propose(c.tasks.Context(), &Command{Stream: a})
}

func (c clustered) Update(p *Partition, old *Assignment, config *jsapi.StreamConfig) (*Assignment, error) {
	checked, logged := string(jsapi.Encode(old.Config)), p.LoggedRevision()
	next, err := c.g.Revise(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		if string(jsapi.Encode(old.Config)) != checked { // another client has changed the configuration in the meantime
			return nil, jsapi.ErrStreamUpdate.With(ErrRevision)
		}
		return c.g.Placer.relocate(old, config)
	})
	if err != nil {
		return nil, err
	}
	return c.g.RaiseRevision(next, logged)
}
