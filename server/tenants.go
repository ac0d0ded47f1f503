package server

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/peer/leafnode"
)

// tenants holds the accounts by name. An account that the configuration drops stays in memory for connections
// that are still bound to it, but no client can join it.
type tenants struct {
	mu     sync.RWMutex
	byName map[string]*account.Account
	// foreign counts the accounts that only other servers have named so far.
	foreign int
	// servers receive the interest of the accounts.
	servers neighbours
	// tracer publishes the traces of messages in all accounts.
	tracer account.Tracer
	// loader loads the accounts that other servers name; nil without an operator.
	loader account.Loader
	// distant measures services together with other servers; nil if that is not possible.
	distant account.Distant
	edges   account.Edges
	meters  meters
	// warn logs a warning. The caller may hold a lock.
	warn func(text string)
}

// join sets who receives the interest of accounts. It is called before there are any.
func (t *tenants) join(c *cluster.Cluster, g *gateway.Gateways, l *leafnode.Nodes, e account.Edges) {
	t.servers, t.edges = neighbours{c, g, l}, e
}

func (t *tenants) get(name string) *account.Account {
	if name == "" {
		name = account.Global
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	if a := t.byName[name]; a != nil && !a.Gone() {
		return a
	}
	return nil
}

// known returns an account even if it is gone; nil if it has never been loaded or named by another server.
func (t *tenants) known(name string) *account.Account {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byName[name]
}

// ensure returns the account with that name, creating it if necessary. Which account is the system account never
// changes while the server is running.
func (t *tenants) ensure(name string, system bool) *account.Account {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.byName[name]
	if a == nil {
		a = t.make(name)
		a.IsSystem = system
	}
	a.SetGone(false)
	return a
}

// make adds an account. The caller holds mu.
func (t *tenants) make(name string) *account.Account {
	a := account.New(name)
	a.Tracer, a.Distant = t.tracer, t.distant
	if t.loader != nil && nkeys.IsValidPublicAccountKey(name) {
		a.Loader = t.loader
	}
	if t.servers.cluster != nil {
		a.Interest, a.Servers = new(interest.Ledger), &t.servers
	}
	if t.servers.gateways != nil {
		a.Clusters, a.Servers = t.servers.gateways.ForAccount(), &t.servers
	}
	if t.servers.leaves != nil {
		a.Leaves, a.Servers = account.NewLeaves(t.edges), &t.servers
	}
	if t.byName == nil {
		t.byName = map[string]*account.Account{}
	}
	t.byName[name] = a
	return a
}

// overlongWarning returns a function that logs, at most once a minute, that a mapping of an account has made a subject
// too long.
func (t *tenants) overlongWarning(account string) func(subj []byte) {
	var quietUntil atomic.Int64
	return func(subj []byte) {
		now, until := time.Now().UnixNano(), quietUntil.Load()
		if now >= until && quietUntil.CompareAndSwap(until, now+int64(time.Minute)) {
			t.warn(fmt.Sprintf("Dropping messages on %.64q in account %q: a mapping makes the subject longer than 16 KiB; shorten the subject or the mapping's destination", subj, account))
		}
	}
}

// foreignMax limits how many accounts only other servers have named.
const (
	foreignMax       = 10_000
	foreignSignedMax = 1 << 18 // in operator mode, where accounts are loaded when clients use them
)

// heardOf returns the account that another server names, nil if there are too many. If the configuration does not
// contain it, the account is marked as gone but kept: when a reload adds it to one server after the other, the interest
// of the other servers is already known.
func (t *tenants) heardOf(name string) *account.Account {
	t.mu.Lock()
	a := t.byName[name]
	most := foreignMax
	if t.loader != nil {
		most = foreignSignedMax
	}
	fresh := a == nil && t.foreign < most
	if fresh {
		t.foreign++
		a = t.make(name)
		a.SetGone(true)
	}
	t.mu.Unlock()
	if a != nil {
		a.Demand()
	}
	return a
}

// keep marks every account that is not in names as gone, and returns those accounts.
func (t *tenants) keep(names map[string]bool) (gone []*account.Account) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, a := range t.byName {
		if !names[name] {
			a.SetGone(true)
			gone = append(gone, a)
		}
	}
	return gone
}

func (t *tenants) all() []*account.Account {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*account.Account, 0, len(t.byName))
	for _, a := range t.byName {
		if !a.Gone() {
			list = append(list, a)
		}
	}
	return list
}
