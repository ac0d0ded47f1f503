package jetstream

import (
	"cmp"
	"sync"
	"sync/atomic"

	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Directory is the list of streams that API calls read and change. A server on its own has one implementation and a
// cluster another, so that every call has a single path.
type Directory interface {
	// Lookup returns a stream, or nil.
	Lookup(account, name string) *Assignment
	// List returns the streams of an account, including those that are set aside.
	List(account string) []*Assignment
	// Latest returns the newest assignment of a local partition, or nil if the directory does not list it yet.
	Latest(p *Partition) *Assignment

	// Place checks that there is room for a new stream, and chooses its servers, preferably in the cluster near.
	Place(t *Tenant, a *Assignment, near string, restored bool) *jsapi.Error
	// Create adds a stream that was placed. from is nil, except for a restored stream without files.
	Create(t *Tenant, a *Assignment, from *replica.Restoration) error
	// Update changes the configuration of a stream that this server leads. config was checked against old.
	Update(p *Partition, old *Assignment, config *jsapi.StreamConfig) (*Assignment, error)
	// Delete deletes a stream with its messages.
	Delete(a *Assignment) error

	// Stage prepares the files of a stream that is about to be restored, and Unstage removes them.
	Stage(a *Assignment) (*replica.Restoration, error)
	Unstage(a *Assignment) error
}

// APIOptions are what the API needs from its server.
type APIOptions struct {
	Env *Env
	// Directory returns the current directory, which changes when the server joins a meta group.
	Directory func() Directory
	Strict    bool  // refuse requests with unknown fields
	Requests  int64 // how many calls of one account may wait; 0: 10,000
}

// API answers the JetStream API for all accounts of a server.
type API struct {
	APIOptions
	member    *Member // nil outside a cluster
	creators  creators
	restoring atomic.Int64 // the number of streams that are being restored

	mu       sync.RWMutex
	services map[string]*Service
}

// NewAPI returns an API without accounts.
func NewAPI(o APIOptions) *API {
	o.Requests = cmp.Or(o.Requests, 10_000)
	return &API{APIOptions: o, services: map[string]*Service{}}
}

// Join makes the API answer as part of a cluster. It is called before the first account is added.
func (a *API) Join(m *Member) {
	a.member = m
	Serve(a.Env.Net, "streams", a.answerInfos)
	Serve(a.Env.Net, "usage", a.answerUsage)
	Serve(a.Env.Net, "creator", a.answerCreator)
}

// Add begins to answer the calls of an account.
func (a *API) Add(t *Tenant) {
	s := &Service{Tenant: t, api: a}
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
