package operator

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/claims"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/directory"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/engine/resolver"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/tenancy"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

// Host is the server, which puts accounts in force.
type Host interface {
	// Install puts accounts in force together, because they may import from each other.
	Install(accounts []Update)
	// Withdraw takes an account out of force. A call of Changed follows, which closes its clients.
	Withdraw(id string)
	// Changed checks the connections of accounts against their new JWTs.
	Changed(ids []string)
	// Lookup asks the other servers for the JWT of an account.
	Lookup(ctx context.Context, id string) (string, error)
}

// Update is an account as its JWT describes it.
type Update struct {
	*tenancy.Signed
	Title string
	New   bool // the account was not in force before
}

// Config contains the parts of the server that operator mode uses.
type Config struct {
	Host    Host
	Known   func(id string) *account.Account // also returns accounts that are gone; nil if the id is unknown
	Streams func() *jetstream.Engine         // returns nil without JetStream
	Leaves  *leafnode.Nodes                  // nil without leaf nodes
	OCSP    *ocsp.Service
	Group   *task.Group
	Log     *slog.Logger
}

// Mode is the operator mode of one server.
type Mode struct {
	Config
	Directory *directory.Directory

	mu     sync.RWMutex
	byID   map[string]*tenancy.Signed // the accounts in force
	timers map[string]*time.Timer     // fire when the activation token of an import expires
}

// New prepares operator mode. No account is loaded yet.
func New(opts *config.Options, cfg Config) (*Mode, error) {
	m := &Mode{Config: cfg, byID: make(map[string]*tenancy.Signed), timers: make(map[string]*time.Timer)}
	c, err := m.directoryConfig(opts)
	if err != nil {
		return nil, err
	}
	m.Directory = directory.New(c, m, m.Group, m.Log)
	return m, nil
}

// Account returns the settings of an account that is in force, or nil.
func (m *Mode) Account(id string) *tenancy.Signed {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.byID[id]
}

func (m *Mode) directoryConfig(opts *config.Options) (c directory.Config, err error) {
	o := &opts.Operator
	c.Timeout = o.Resolver.Timeout
	if c.Trust, err = opts.Trust(); err != nil {
		return c, err
	}
	if len(o.Pinned) > 0 {
		c.Pinned = append([]string{opts.SystemAccount}, o.Pinned...)
	}
	if o.Resolver.Type == config.ResolverFull {
		c.Bootstrap = opts.SystemAccount
	}
	c.Resolver, err = m.resolver(o, c.Trust)
	return c, err
}

// resolver returns the resolver that the options describe. If its directory is unchanged, the current
// resolver continues.
func (m *Mode) resolver(o *config.Operator, trust *claims.Trust) (resolver.Resolver, error) {
	r := &o.Resolver
	switch r.Type {
	case config.ResolverNone:
		return nil, nil
	case config.ResolverMemory:
		return resolver.Memory(o.Preload), nil
	case config.ResolverURL:
		var cfg *tls.Config
		if r.TLS != nil {
			var err error
			if cfg, err = tlsconf.BuildClient(r.TLS); err != nil {
				return nil, fmt.Errorf("resolver_tls: %w", err)
			}
			m.OCSP.Check("Resolver", r.TLS, cfg)
		}
		u, err := resolver.NewURL(r.URL, cfg)
		if err != nil {
			return nil, err
		}
		return resolver.First{resolver.Memory(o.Preload), u}, nil
	}
	limit := int(r.Limit)
	if r.Type == config.ResolverCache && limit <= 0 {
		limit = cacheMax
	}
	f, err := resolver.OpenFolder(resolver.FolderOptions{
		FS: disk.OS, Dir: r.Dir, Log: m.Log, Limit: limit, Cache: r.Type == config.ResolverCache, TTL: r.TTL, Delete: r.AllowDelete, Hard: r.HardDelete,
		Others: func(ctx context.Context, id string) (string, error) {
			ctx, cancel := context.WithTimeout(ctx, r.Timeout)
			defer cancel()
			return m.Host.Lookup(ctx, id)
		},
		Trusts: trust.Account,
	})
	if err != nil {
		return nil, err
	}
	for id, text := range o.Preload {
		a, err := trust.Account(text)
		if err == nil {
			_, err = f.Merge(a)
		}
		if err != nil {
			m.Log.Error(fmt.Sprintf("resolver_preload: the JWT of account %s is not stored: %v", id, err))
		}
	}
	return f, nil
}

// cacheMax is the number of accounts in a cache that sets no limit.
const cacheMax = 1000

// Start loads the system account, whose users must be able to log in even when nobody else can.
func (m *Mode) Start(opts *config.Options) error {
	m.Group.Go("drop unused accounts", func(ctx context.Context) { m.Directory.Sweep(ctx, m.InUse) })
	m.Group.Go("retry accounts of other servers", func(ctx context.Context) { m.Directory.Retry(ctx, m.peersWant) })
	m.Group.Go("verify accounts", func(ctx context.Context) { m.verifyPreload(ctx, opts) })
	if opts.Operator.Resolver.Type == config.ResolverNone || opts.SystemAccount == "" || opts.SystemAccount == account.System {
		return nil
	}
	if err := m.Directory.Load(m.Group.Context(), opts.SystemAccount); err != nil {
		m.Log.Warn("The JWT of the system account is missing, and none of its users can log in: " + err.Error())
	} else if a := m.Directory.Current(opts.SystemAccount); a != nil && a.Provisional() {
		m.Log.Warn("The JWT of the system account is missing. Until it is pushed or another server has it, only users that the account's own key has signed can log in")
	}
	return nil
}

// InUse reports whether an account has to stay loaded.
func (m *Mode) InUse(id string) bool {
	if c := m.Directory.Current(id); c != nil && c.Authorization.IsEnabled() {
		return true // its auth callout may have let in users of other accounts
	}
	a := m.Known(id)
	if a == nil || a.Gone() {
		return false
	}
	return a.IsSystem || a.Connections() > 0 || a.Streams() != nil || m.Leaves != nil && m.Leaves.In(a) > 0 || m.peersWant(id)
}

// verifyPreload logs the configured JWTs that are invalid, before a user fails to log in with one.
func (m *Mode) verifyPreload(ctx context.Context, opts *config.Options) {
	trust, err := opts.Trust()
	if err != nil { // cannot happen: the options have been validated
		return
	}
	for id, text := range opts.Operator.Preload {
		if ctx.Err() != nil {
			return
		}
		if _, err := trust.Account(text); err != nil {
			m.Log.Error(fmt.Sprintf("resolver_preload: users of account %s cannot log in: %v", id, err))
		}
	}
}

// Warn logs questionable options.
func (m *Mode) Warn(opts *config.Options) {
	if opts.Operator.Resolver.Type == config.ResolverNone {
		m.Log.Warn("There are trusted_keys and no resolver: no account is known, and users cannot log in")
	}
}

// LoadAll loads the accounts that have streams, in parallel.
func (m *Mode) LoadAll(ids []string) {
	loads := m.Group.Child("accounts with streams")
	for _, id := range ids {
		loads.Go("load", func(ctx context.Context) {
			if err := m.Directory.Load(ctx, id); err != nil {
				m.Log.Warn("The streams of an account are not served: " + err.Error())
			}
		})
	}
	loads.Wait()
	loads.Close()
}

// Reload applies changed JWTs, and other changes that affect all accounts.
func (m *Mode) Reload(_, opts *config.Options) {
	c, err := m.directoryConfig(opts)
	if err != nil { // cannot happen: the options have been validated
		m.Log.Error("Cannot apply the new configuration of operator mode: " + err.Error())
		return
	}
	m.Directory.Configure(m.Group.Context(), c)
	if m.Leaves != nil { // leaf nodes were reloaded with the old accounts; clients are reloaded next
		m.Leaves.Judge()
	}
}

// Stop ends all loading of accounts.
func (m *Mode) Stop() {
	m.mu.Lock()
	for _, t := range m.timers {
		t.Stop()
	}
	m.mu.Unlock()
	m.Directory.Close()
	disk.CloseIdle()
}

// Report adds the operators to /varz.
func (m *Mode) Report(opts *config.Options, v *sysapi.Varz) {
	v.PinnedAccountFails, v.OperatorJWTs = m.Directory.Unpinned(), opts.Operator.JWTs
	for _, text := range v.OperatorJWTs {
		if c, err := jwt.DecodeOperatorClaims(text); err == nil { // the options have been checked
			v.Operators = append(v.Operators, c)
		}
	}
}

// Apply implements directory.Host.
func (m *Mode) Apply(ids []string) {
	now := time.Now()
	var updates []Update
	for _, id := range ids {
		c := m.Directory.Describe(id)
		if c == nil {
			m.record(id, nil)
			m.Host.Withdraw(id)
			continue
		}
		a := tenancy.ReadSigned(c, m.Directory.Describe, now)
		for _, why := range a.Refused {
			m.Log.Warn(fmt.Sprintf("Account %s (%q): %s", id, c.Name, why))
		}
		updates = append(updates, Update{Signed: a, Title: c.Name, New: m.Account(id) == nil})
		m.record(id, a)
	}
	m.Host.Install(updates)
}

// Changed implements directory.Host.
func (m *Mode) Changed(ids []string) { m.Host.Changed(ids) }

// record records that a is in force, or with nil that the account is withdrawn. The account is applied again when the
// token of one of its imports expires.
func (m *Mode) record(id string, a *tenancy.Signed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.timers[id]; t != nil {
		t.Stop()
		delete(m.timers, id)
	}
	if a == nil {
		delete(m.byID, id)
		return
	}
	m.byID[id] = a
	if !a.Until.IsZero() {
		m.timers[id] = time.AfterFunc(time.Until(a.Until), func() { m.Group.Run(func() { m.Directory.Again([]string{id}) }) })
	}
}

// peersWant reports whether a route, gateway or leaf node has interest in an account, loaded or not.
func (m *Mode) peersWant(id string) (wanted bool) {
	if a := m.Known(id); a != nil {
		a.Subs.All(func(sub *sublist.Sub) bool {
			wanted = !sub.Kind.Local()
			return !wanted
		})
	}
	return wanted
}

// streamsWait is how long the first client of an account waits for other servers to load the account, too.
const streamsWait = 500 * time.Millisecond

// Loaded implements directory.Host. An account with streams is ready once all servers that keep streams have
// subscribed to its API. Otherwise the first API request would be lost.
func (m *Mode) Loaded(ctx context.Context, id string) {
	e, a := m.Streams(), m.Known(id)
	if e == nil || a == nil || a.Gone() || a.Streams() == nil || e.Others() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, streamsWait)
	defer cancel()
	const call = "$JS.API.INFO"
	changed := make(chan struct{}, 1)
	watch := a.Watch(call, func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	defer watch.Stop()
	var found sublist.Result
	for {
		a.Subs.Match([]byte(call), &found)
		if len(found.Peers)+len(found.Beyond) >= e.Others() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
