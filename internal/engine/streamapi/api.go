package streamapi

import (
	"cmp"
	"sync"
	"sync/atomic"

	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// Options are what the API needs from its server.
type Options struct {
	Env *partition.Env
	// Directory returns the current directory, which changes when the server joins a meta group.
	Directory func() Directory
	Strict    bool  // refuse requests with unknown fields
	Requests  int64 // how many calls of one account may wait; 0: 10,000
}

// API answers the JetStream API for all accounts of a server.
type API struct {
	Options
	member   *metagroup.Member // nil outside a cluster
	creators creators
	restores restores

	mu       sync.RWMutex
	services map[string]*Service

	fencedSince atomic.Int64 // when the meta term began for which all links are fenced
	led         atomic.Pointer[leadership]
}

// New returns an API without accounts.
func New(o Options) *API {
	o.Requests = cmp.Or(o.Requests, 10_000)
	a := &API{Options: o, services: map[string]*Service{}}
	o.Env.Confirms = a.confirms
	return a
}

// Join makes the API answer as part of a cluster. It is called before the first account is added.
func (a *API) Join(m *metagroup.Member) {
	a.member = m
	peerrpc.Serve(a.Env.Net, "streams", a.answerInfos)
	peerrpc.Serve(a.Env.Net, "usage", a.answerUsage)
	peerrpc.Serve(a.Env.Net, "creator", a.answerCreator)
	peerrpc.Serve(a.Env.Net, "closed_stream", a.answerClosed)
	a.Env.Tasks.Go("fence terms of the meta leader", a.fenceMetaTerms)
}

// Add begins to answer the calls of an account.
func (a *API) Add(t *partition.Tenant) {
	s := &Service{Tenant: t, api: a, infos: sharedInfos{open: map[infoKey]*sharedInfo{}}}
	s.standby.svc = s
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.services != nil {
		a.services[t.Account.Name] = s
		s.subscribeAPI()
	}
}

// Remove stops receiving the calls of an account.
func (a *API) Remove(account string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := a.services[account]; s != nil {
		s.unsubscribeAPI()
		delete(a.services, account)
	}
}

// Close stops receiving any calls.
func (a *API) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.services {
		s.unsubscribeAPI()
	}
	a.services = nil
}

// Readdress moves all subscriptions to the current prefixes of the API.
func (a *API) Readdress() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.services {
		s.unsubscribeAPI()
		s.subscribeAPI()
		s.Tenant.Readdress()
	}
}

// Stats counts the calls of an account that this server has answered.
func (a *API) Stats(account string) jsapi.APIStats {
	if s := a.service(account); s != nil {
		return jsapi.APIStats{Total: s.counts.total.Load(), Errors: s.counts.errors.Load()}
	}
	return jsapi.APIStats{}
}

func (a *API) service(account string) *Service {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.services[account]
}
