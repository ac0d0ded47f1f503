package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/quota"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Tenant is an account with its partitions on this server.
type Tenant struct {
	Quota   *quota.Account
	Env     *Env
	Account *account.Account
	Client  *local.Client // publishes advisories; its goroutine executes the account's API calls
	Closing atomic.Bool   // set when API calls may no longer change anything

	scope string // the scope of the account's streams, if clients can reach them by their domain: see jsapi.Scope

	mu         sync.RWMutex
	partitions map[string]*Partition
	index      meta.Index // the assignments of the partitions; empty once the tenant is closed
}

// NewTenant returns a tenant without partitions. Without limits, the account may have none.
func (e *Env) NewTenant(acc *account.Account, limits *jsapi.AccountLimits) *Tenant {
	t := &Tenant{
		Quota: e.Quota.NewAccount(limits), Env: e, Account: acc, partitions: map[string]*Partition{},
		Client: local.New(acc, e.Tasks, "", rand.Uint64()),
	}
	if e.HasDomain() || e.ScopedAcks {
		t.scope = jsapi.Scope(cmp.Or(e.Domain, "_"), acc.Name)
	}
	return t
}

// Limits returns the account's limits, or nil if it may have no streams.
func (t *Tenant) Limits() *jsapi.AccountLimits { return t.Quota.Limits() }

func (t *Tenant) Partition(name []byte) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.partitions[string(name)]
}

func (t *Tenant) Partitions() []*Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.AppendSeq(make([]*Partition, 0, len(t.partitions)), maps.Values(t.partitions))
}

// Close stops the streams of an account that may no longer have any. Their files stay.
func (t *Tenant) Close() {
	t.Closing.Store(true)
	idle := make(chan struct{})
	if t.Client.Take(func(*local.Msg) { close(idle) }, new(wire.Msg)) { // waits for an API call that may be creating a stream
		t.Env.await([]<-chan struct{}{idle})
	}
	var left []<-chan struct{}
	for _, p := range t.Partitions() {
		t.mu.Lock()
		t.reindex(p, nil)
		t.mu.Unlock()
		p.listing.noteChange()
		p.subs.unsubscribe()
		done := make(chan struct{})
		leave := func() {
			_ = p.close(jsapi.ErrNotEnabledForAccount) // close logs its errors
			close(done)
		}
		p.enqueue(nil, op{run: func() { p.leader.stop(leave) }, refuse: func(*jsapi.Error) { leave() }})
		left = append(left, done)
	}
	t.Env.await(left)
	t.Client.Close()
}

// Add makes a stream available to clients.
func (t *Tenant) Add(p *Partition) {
	t.mu.Lock()
	if old := t.partitions[p.Name]; old != nil {
		t.reindex(old, nil)
	}
	t.partitions[p.Name] = p
	t.reindex(p, p.Assignment())
	t.mu.Unlock()
	t.Env.mu.Lock()
	t.Env.byID[p.ID] = p
	t.Env.mu.Unlock()
	p.listing.noteChange()
	p.serve(p.Assignment().Config)
	if n := t.Env.Net; n != nil {
		n.Changed.Notify()
	}
}

// Forget makes a stream unavailable to clients.
func (t *Tenant) Forget(p *Partition) {
	t.mu.Lock()
	delete(t.partitions, p.Name)
	t.reindex(p, nil)
	t.mu.Unlock()
	t.Env.mu.Lock()
	delete(t.Env.byID, p.ID)
	t.Env.mu.Unlock()
	p.listing.noteChange()
}

// assign gives a partition its next assignment.
func (t *Tenant) assign(p *Partition, a *meta.Assignment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.assignment.Store(a)
	p.listing.noteChange()
	if t.index.Get(p.ID) != nil {
		t.reindex(p, a)
	}
}

// reindex records the assignment of a partition, or nil if it is no longer served. The caller holds mu.
func (t *Tenant) reindex(p *Partition, a *meta.Assignment) {
	e := t.Env
	e.reservedMu.Lock()
	defer e.reservedMu.Unlock()
	if old := t.index.Get(p.ID); old != nil {
		e.reserved[old.Config.Storage].Add(-old.Reserved(old.Config.Storage))
		t.index.Remove(p.ID)
	}
	if a != nil {
		e.reserved[a.Config.Storage].Add(a.Reserved(a.Config.Storage))
		t.index.Put(a)
	}
}

// Inspect calls read with the index of the account's streams on this server. read runs under a lock, and must not keep
// the index.
func (t *Tenant) Inspect(read func(*meta.Index)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	read(&t.index)
}

// copiers returns the partitions that have a mirror or a source with a name.
func (t *Tenant) copiers(name string) (list []*Partition) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, a := range t.index.Copiers(name) {
		if p := t.partitions[a.Config.Name]; p != nil {
			list = append(list, p)
		}
	}
	return list
}

// Shutdown stops receiving messages, and sends the clients of consumers to other servers. It is the first of the three
// steps of stopping a server.
func (t *Tenant) Shutdown() {
	t.Unsubscribe()
	for _, p := range t.Partitions() {
		if !p.IsIdle() {
			p.ask(func() { p.leader.shutdown() }, func(*jsapi.Error) {})
		}
	}
}

// StopWaiting is the second step, after the journal has been closed.
func (t *Tenant) StopWaiting() {
	for _, p := range t.Partitions() {
		p.inbox.stopWaiting()
	}
}

// Stop is the last step, after all goroutines have ended. It closes the files.
func (t *Tenant) Stop() (err error) {
	t.Client.Close()
	for _, p := range t.Partitions() {
		p.inbox.seal()
		err = errors.Join(err, p.replica.Stop())
	}
	return err
}

// Unsubscribe stops all partitions from receiving messages.
func (t *Tenant) Unsubscribe() {
	for _, p := range t.Partitions() {
		p.subs.unsubscribe()
	}
}

// Readdress moves the subscriptions of all partitions to the current prefixes of the API.
func (t *Tenant) Readdress() {
	for _, p := range t.Partitions() {
		p.Do(p.readdress)
	}
}

// OpenAll opens streams in parallel: one for each processor, and one more, since some are waiting for the disk. A
// stream that cannot be opened refuses everything except its deletion. OpenAll returns when the streams are available,
// and messages that expired in the meantime have been removed.
func (t *Tenant) OpenAll(assignments []*meta.Assignment) {
	partitions := make([]*Partition, len(assignments))
	var next atomic.Int64
	openNext := func(context.Context) {
		for i := int(next.Add(1)) - 1; i < len(assignments); i = int(next.Add(1)) - 1 {
			p, err := t.Load(assignments[i], nil)
			if partitions[i] = p; err == nil {
				p.releaseFiles()
			} else { // the other streams can be used
				t.Env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, t.Account.Name, err))
			}
		}
	}
	workers := t.Env.Tasks.Child("opening")
	for range min(runtime.GOMAXPROCS(0), len(assignments)-1) {
		workers.Go("streams", openNext)
	}
	openNext(workers.Context())
	workers.Close()
	var started []<-chan struct{}
	for _, p := range partitions {
		started = append(started, p.start())
		t.Add(p)
	}
	t.Env.await(started)
}

// Listens reports whether anybody subscribes to a subject.
func (t *Tenant) Listens(subj string) bool { return t.Account.Subs.Listens(subj) }
