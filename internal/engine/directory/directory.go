package directory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/base/task"
	"dunlin/internal/core/claims"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/resolver"
)

// Host puts accounts in force.
type Host interface {
	// Apply changes accounts to match their JWTs, which Describe returns. There is only one change at a time.
	Apply(ids []string)
	// Loaded is called when an account has been loaded. Clients that are waiting for it wait until Loaded returns.
	Loaded(ctx context.Context, id string)
	// Changed is called after Apply if accounts have changed that clients may be using.
	Changed(ids []string)
}

// Config is what a reload can change.
type Config struct {
	Trust    *claims.Trust
	Resolver resolver.Resolver
	Timeout  time.Duration // for everything that one account requires
	Pinned   []string      // the only accounts that users may log in to; none = all
	// Bootstrap is the system account, if accounts are pushed to this server. Its users can log in before its JWT is known.
	Bootstrap string
}

// Directory manages the accounts that are in use.
type Directory struct {
	host  Host
	log   *slog.Logger
	group *task.Group

	changing sync.Mutex // held while accounts are being put in force; taken before mu

	mu        sync.RWMutex
	config    Config
	accounts  map[string]*claims.Account // in force
	described map[string]*claims.Account // the same, plus those that Apply is about to put in force
	importers map[string]map[string]bool // by account: the accounts that import from it
	loads     map[string]*load
	missing   map[string]miss
	named     named

	slots    chan struct{} // a place for each account that is being fetched
	unpinned atomic.Uint64 // logins refused by Open
}

// miss is the reason why an account could not be loaded, and until when there is no other attempt.
type miss struct {
	until time.Time
	err   error
}

// load is an account that is being fetched.
type load struct {
	done    chan struct{}
	err     error
	waiting int // clients that need the account
}

const (
	// missingFor is for how long a failure to load an account is remembered: clients that cannot log in keep trying.
	missingFor = time.Second
	missingMax = 10_000
	slotsMax   = 64 // further ones wait, because a client that is refused twice gives up for good
	// togetherMax limits how many accounts are fetched because one imports from another.
	togetherMax = 10_000
)

// New makes a Directory without accounts.
func New(c Config, host Host, group *task.Group, log *slog.Logger) *Directory {
	return &Directory{
		host: host, log: log, group: group, config: c,
		accounts: make(map[string]*claims.Account), described: make(map[string]*claims.Account), importers: make(map[string]map[string]bool),
		loads: make(map[string]*load), missing: make(map[string]miss), slots: make(chan struct{}, slotsMax),
		named: named{byID: make(map[string]*request)},
	}
}

// Current is the account's JWT in force, nil if the account is not loaded.
func (d *Directory) Current(id string) *claims.Account {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.accounts[id]
}

// Describe is Current for Host.Apply, including accounts that are just being put in force.
func (d *Directory) Describe(id string) *claims.Account {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.described[id]
}

// Loaded are the public nkeys of all accounts in force.
func (d *Directory) Loaded() []string {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Keys(d.accounts))
}

// Open returns the reason why users of the account may not use this server, nil if they may.
func (d *Directory) Open(id string) error {
	if pinned := d.current().Pinned; len(pinned) > 0 && !slices.Contains(pinned, id) {
		return fmt.Errorf("account %s is not in resolver_pinned_accounts", id)
	}
	return nil
}

// Unpinned is how many logins were refused because the account is not one of Config.Pinned.
func (d *Directory) Unpinned() uint64 { return d.unpinned.Load() }

// Find returns the account for a user that wants to log in. It loads it if necessary.
func (d *Directory) Find(ctx context.Context, id string) (*claims.Account, error) {
	if err := d.Open(id); err != nil {
		d.unpinned.Add(1)
		return nil, err
	}
	a := d.Current(id)
	if a != nil && (a.Expired(time.Now()) || a.Provisional()) {
		a = d.refreshExpired(ctx, a)
	}
	if a != nil {
		return a, nil
	}
	if err := d.Load(ctx, id); err != nil {
		return nil, err
	}
	if a = d.Current(id); a == nil {
		return nil, fmt.Errorf("account %s has been deleted", id)
	}
	return a, nil
}

// Load puts an account in force, and returns nil once it is. All clients that need it share one fetch.
func (d *Directory) Load(ctx context.Context, id string) error {
	if !nkeys.IsValidPublicAccountKey(id) {
		return errors.New("the account is not a public account nkey")
	}
	d.mu.Lock()
	if d.accounts[id] != nil {
		d.mu.Unlock()
		return nil
	}
	l := d.loads[id]
	if l == nil {
		if err := d.mayLoad(id); err != nil {
			d.mu.Unlock()
			return err
		}
		l = &load{done: make(chan struct{})}
		d.loads[id] = l
		if !d.group.Go("load account", func(ctx context.Context) { d.run(ctx, id, l) }) {
			l.err = errors.New("the server is shutting down")
			delete(d.loads, id)
			close(l.done)
		}
	}
	l.waiting++
	d.mu.Unlock()
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		d.mu.Lock()
		l.waiting--
		d.mu.Unlock()
		return fmt.Errorf("account %s: its JWT was not found in time; %w", id, authn.ErrLater)
	}
}

// mayLoad refuses to look for an account again that was missing just before. The caller holds mu.
func (d *Directory) mayLoad(id string) error {
	if m, ok := d.missing[id]; ok && time.Now().Before(m.until) {
		return m.err
	}
	delete(d.missing, id)
	return nil
}

func (d *Directory) run(ctx context.Context, id string, l *load) {
	d.mu.RLock()
	c := d.config
	d.mu.RUnlock()
	d.slots <- struct{}{} // each place becomes free within the time limit of a fetch
	defer func() { <-d.slots }()
	if d.givenUp(id, l) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	fresh, err := d.fetch(ctx, &c, id)
	if err == nil {
		d.change(fresh, nil, false)
		d.host.Loaded(ctx, id)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if l.err = err; err != nil {
		d.remember(id, err)
	}
	delete(d.loads, id)
	close(l.done)
}

// givenUp drops a load that has not started, if no client is waiting for it any more: clients can name any number of
// accounts, and must not delay others.
func (d *Directory) givenUp(id string, l *load) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l.waiting > 0 {
		return false
	}
	delete(d.loads, id)
	close(l.done)
	return true
}

// remember prevents further attempts to load an account for a while. The caller holds mu.
func (d *Directory) remember(id string, err error) {
	if len(d.missing) >= missingMax {
		clear(d.missing)
	}
	d.missing[id] = miss{time.Now().Add(missingFor), err}
}

// fetch gets the JWT of an account, and those of the accounts from which it imports. The latter may be missing.
func (d *Directory) fetch(ctx context.Context, c *Config, id string) (fresh []*claims.Account, err error) {
	waiting, seen := []string{id}, map[string]bool{id: true}
	for len(waiting) > 0 {
		next := waiting[0]
		waiting = waiting[1:]
		a, err := d.fetchOne(ctx, c, next)
		if err != nil && next == id {
			return nil, err
		}
		if err != nil {
			d.log.Warn(fmt.Sprintf("An account that others import from cannot be loaded: %v", err))
			continue
		}
		fresh = append(fresh, a)
		for _, i := range a.Imports {
			if !seen[i.Account] && len(seen) < togetherMax && d.Current(i.Account) == nil {
				seen[i.Account] = true
				waiting = append(waiting, i.Account)
			}
		}
	}
	return fresh, nil
}

func (d *Directory) fetchOne(ctx context.Context, c *Config, id string) (*claims.Account, error) {
	if c.Resolver == nil {
		return nil, errors.New("there is no resolver to ask for accounts")
	}
	text, err := c.Resolver.Fetch(ctx, id)
	switch {
	case errors.Is(err, resolver.ErrUnknown) && id == c.Bootstrap:
		if known := d.Current(id); known != nil { // a lost file must not lift its revocations and limits
			return known, nil
		}
		if f, ok := c.Resolver.(*resolver.Folder); ok && f.HasFile(id) {
			return nil, fmt.Errorf("account %s: its file cannot be used; restore or remove it: %w", id, err)
		}
		return c.Trust.Provisional(id), nil
	case errors.Is(err, resolver.ErrUnknown):
		return nil, fmt.Errorf("account %s: %w", id, err)
	case err != nil:
		return nil, fmt.Errorf("account %s: %w; %w", id, err, authn.ErrLater)
	}
	a, err := c.Trust.Account(text)
	if err != nil {
		return nil, fmt.Errorf("account %s: %w", id, err)
	}
	if a.Subject != id {
		return nil, fmt.Errorf("account %s: its JWT is that of account %s", id, a.Subject)
	}
	return a, nil
}
