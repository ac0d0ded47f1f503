package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/latency"
	"dunlin/internal/engine/local"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/routewire"
)

// answerTime is how long a service may take to answer if its export sets no threshold.
const answerTime = 2 * time.Minute

// importRule is an import whose exporting account does not exist yet. Either stream or service is set.
type importRule struct {
	from    string
	stream  *account.StreamImport
	service *account.ServiceImport
}

// sharing compiles what accounts export and import.
type sharing struct {
	accounts map[string]*config.Account
	exports  map[*config.Export]*account.ServiceExport
}

func newSharing(accounts []*config.Account) *sharing {
	s := &sharing{accounts: make(map[string]*config.Account), exports: make(map[*config.Export]*account.ServiceExport)}
	if !slices.ContainsFunc(accounts, func(a *config.Account) bool { return len(a.Imports) > 0 }) {
		return s
	}
	for _, a := range accounts {
		s.accounts[a.Name] = a
	}
	return s
}

// compile prepares the imports of a, which have already been checked.
func (s *sharing) compile(a *config.Account) (list []importRule, err error) {
	for _, i := range a.Imports {
		r := importRule{from: i.Account}
		if i.Service {
			x := s.accounts[i.Account].ExportFor(a.Name, i)
			r.service, err = account.NewService(nil, i.Subject, i.Here(), s.export(x))
			if err == nil {
				r.service.Share = i.Share
			}
		} else if r.stream, err = account.NewStream(nil, i.Subject, i.Here()); err == nil {
			r.stream.Trace.Store(i.AllowTrace)
		}
		if err != nil {
			return nil, fmt.Errorf("account %q imports %q from account %q: %w", a.Name, i.Subject, i.Account, err)
		}
		list = append(list, r)
	}
	return list, nil
}

func (s *sharing) export(x *config.Export) *account.ServiceExport {
	e := s.exports[x]
	if e != nil {
		return e
	}
	e = &account.ServiceExport{Response: account.Response(x.Response), Threshold: x.Threshold, Trace: x.AllowTrace}
	if e.Threshold <= 0 {
		e.Threshold = answerTime
	}
	if l := x.Latency; l != nil {
		e.Latency = &account.Latency{Subject: l.Subject, Sampling: l.Sampling}
	}
	s.exports[x] = e
	return e
}

// commitImports applies the imports once all accounts exist. Accounts that no longer exist lose theirs.
func (t *tenants) commitImports(o *Options, rules []accountRules, gone []*account.Account) {
	system := t.systemAccount(o)
	for i := range rules {
		t.commitImportsOf(o, &rules[i], system)
	}
	for _, a := range gone {
		a.SetImports(nil)
	}
	for _, a := range t.all() {
		a.Tell(false)
	}
}

// systemAccount is nil if there is none.
func (t *tenants) systemAccount(o *Options) *account.Account {
	if name := systemName(o); name != "" {
		return t.get(name)
	}
	return nil
}

func (t *tenants) commitImportsOf(o *Options, ar *accountRules, system *account.Account) {
	im := new(account.Imports)
	for _, r := range ar.imports {
		from := t.get(r.from)
		if from == nil { // an account of operator mode that a reload has just dropped: the reload then applies all accounts again
			continue
		}
		if r.service != nil {
			r.service.From = from
			if l := r.service.Export.Latency; l != nil {
				l.Meter = t.meters.of(from)
			}
			im.Services = append(im.Services, r.service)
		} else {
			r.stream.From = from
			im.Streams = append(im.Streams, r.stream)
		}
	}
	a := t.get(ar.name)
	im.Services = append(im.Services, systemImports(a, system, im.Services)...)
	im.Services = append(im.Services, streamImports(o, a, system, im.Services)...)
	a.SetImports(im)
}

// meters hold the latency meters, by the name of the account that answers.
type meters struct {
	*env
	tenants *tenants
	distant *latency.Exchange // nil without other servers or without a system account

	mu     sync.Mutex
	byName map[string]*latency.Meter
}

// initDistant prepares the measurement of services across servers.
func (s *meters) initDistant(opts *Options) {
	if opts.SystemAccount == "" || s.tenants.servers.cluster == nil && s.tenants.servers.gateways == nil {
		return
	}
	system := s.tenants.ensure(opts.SystemAccount, true)
	s.distant = latency.NewExchange(routewire.Hash(s.id), local.New(system, s.group, s.tenants.servers.clusterName(), rand.Uint64()))
	s.tenants.distant, system.Distant = s.distant, s.distant
}

func (s *meters) of(a *account.Account) *latency.Meter {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.byName[a.Name]
	if m != nil {
		return m
	}
	if s.byName == nil {
		s.byName = make(map[string]*latency.Meter)
		s.group.Go("latency", s.watchLate)
		if s.distant != nil {
			s.distant.Listen()
		}
	}
	m = latency.New(local.New(a, s.group, s.tenants.servers.clusterName(), uint64(len(s.byName))+1), s.distant)
	s.byName[a.Name] = m
	return m
}

// watchLate reports requests that were not answered in time.
func (s *meters) watchLate(ctx context.Context) {
	for now := range task.Ticks(ctx, time.Second) {
		for _, a := range s.tenants.all() {
			account.GiveUp(a.Late(now.UnixNano()))
		}
		if s.distant != nil {
			s.distant.Late(now)
		}
	}
}
