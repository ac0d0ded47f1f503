package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/claims"
	"dunlin/internal/engine/directory"
	"dunlin/internal/engine/resolver"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/system"
	"dunlin/internal/proto/sysapi"
)

// operatorMode are the accounts of operator mode.
type operatorMode struct {
	dir *directory.Directory // nil without an operator

	mu     sync.RWMutex
	byID   map[string]*config.Signed // in force
	timers map[string]*time.Timer    // for when a token of an import expires
}

func (g *operatorMode) loaded() []string {
	if g.dir == nil {
		return nil
	}
	return g.dir.Loaded()
}

func (g *operatorMode) get(id string) *config.Signed {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.byID[id]
}

// initOperator prepares operator mode, if the options ask for it.
func (s *Server) initOperator(opts *Options) error {
	if !opts.Operator.On() {
		return nil
	}
	c, err := s.directoryConfig(opts)
	if err != nil {
		return err
	}
	s.operator.byID, s.operator.timers = make(map[string]*config.Signed), make(map[string]*time.Timer)
	s.operator.dir = directory.New(c, (*operatorHost)(s), s.group, s.log)
	s.tenants.loader = s.operator.dir
	return nil
}

// claims is the part of operator mode that the system account serves.
func (s *Server) claims() system.Claims {
	if s.operator.dir == nil {
		return nil
	}
	return s.operator.dir
}

func (s *Server) directoryConfig(opts *Options) (c directory.Config, err error) {
	o := &opts.Operator
	c.Timeout = o.Resolver.Timeout
	if c.Trust, err = claims.NewTrust(o.JWTs, o.Keys); err != nil {
		return c, err
	}
	if len(o.Pinned) > 0 {
		c.Pinned = append([]string{opts.SystemAccount}, o.Pinned...)
	}
	c.Resolver, err = s.resolver(o, c.Trust)
	return c, err
}

// resolver returns the resolver that the options describe. If the folder is the same, the current one continues.
func (s *Server) resolver(o *config.Operator, trust *claims.Trust) (resolver.Resolver, error) {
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
			s.ocsp.Check("Resolver", r.TLS, cfg)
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
		FS: disk.OS, Dir: r.Dir, Log: s.log, Limit: limit, Cache: r.Type == config.ResolverCache, TTL: r.TTL, Delete: r.AllowDelete, Hard: r.HardDelete,
		Others: func(ctx context.Context, id string) (string, error) {
			if s.system == nil {
				return "", resolver.ErrUnknown
			}
			ctx, cancel := context.WithTimeout(ctx, r.Timeout)
			defer cancel()
			return s.system.LookupAccount(ctx, id)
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
			s.log.Error(fmt.Sprintf("resolver_preload: the JWT of account %s is not stored: %v", id, err))
		}
	}
	return f, nil
}

// cacheMax is the number of accounts in a cache that sets no limit.
const cacheMax = 1000

// startOperator loads the system account, whose users must be able to log in even when nobody else can.
func (s *Server) startOperator(opts *Options) error {
	s.group.Go("drop unused accounts", func(ctx context.Context) { s.operator.dir.Sweep(ctx, s.accountUsed) })
	s.group.Go("retry accounts of other servers", func(ctx context.Context) { s.operator.dir.Retry(ctx, s.peersWant) })
	s.group.Go("verify accounts", s.verifyPreload)
	if opts.Operator.Resolver.Type == config.ResolverNone || opts.SystemAccount == "" || opts.SystemAccount == account.System {
		return nil
	}
	if err := s.operator.dir.Load(s.group.Context(), opts.SystemAccount); err != nil {
		s.log.Warn("The JWT of the system account is missing, and none of its users can log in: " + err.Error())
	}
	return nil
}

// accountUsed reports whether an account has to stay loaded.
func (s *Server) accountUsed(id string) bool {
	if c := s.operator.dir.Current(id); c != nil && c.Authorization.IsEnabled() {
		return true // its service may have let in users of other accounts
	}
	a := s.tenants.get(id)
	return a != nil && (a.IsSystem || a.Connections() > 0 || a.Streams() != nil || s.leaves != nil && s.leaves.In(a) > 0 || s.peersWant(id))
}

// verifyPreload reports configured JWTs that nobody could use, before somebody tries to.
func (s *Server) verifyPreload(ctx context.Context) {
	o := &s.opts.Load().Operator
	trust, err := claims.NewTrust(o.JWTs, o.Keys)
	if err != nil { // Validate has read the same
		return
	}
	for id, text := range o.Preload {
		if ctx.Err() != nil {
			return
		}
		if _, err := trust.Account(text); err != nil {
			s.log.Error(fmt.Sprintf("resolver_preload: users of account %s cannot log in: %v", id, err))
		}
	}
}

func (s *Server) warnOperator(opts *Options) {
	if opts.Operator.Resolver.Type == config.ResolverNone {
		s.log.Warn("There are trusted_keys and no resolver: no account is known, and users cannot log in")
	}
}

// loadAccounts loads the accounts of operator mode that have streams, in parallel.
func (s *Server) loadAccounts(ids []string) {
	if s.operator.dir == nil {
		return
	}
	loads := s.group.Child("accounts with streams")
	for _, id := range ids {
		loads.Go("load", func(ctx context.Context) {
			if err := s.operator.dir.Load(ctx, id); err != nil {
				s.log.Warn("The streams of an account are not served: " + err.Error())
			}
		})
	}
	loads.Wait()
	loads.Close()
}

// reloadOperator applies changed JWTs, and other changes that affect all accounts.
func (s *Server) reloadOperator(_, opts *Options) {
	c, err := s.directoryConfig(opts)
	if err != nil { // Validate has read the same
		s.log.Error("Cannot apply the new configuration of operator mode: " + err.Error())
		return
	}
	s.operator.dir.Configure(s.group.Context(), c)
	if s.leaves != nil { // they were reloaded with the old accounts; clients are next
		s.leaves.Judge()
	}
}

func (s *Server) stopOperator() {
	s.operator.mu.Lock()
	for _, t := range s.operator.timers {
		t.Stop()
	}
	s.operator.mu.Unlock()
	s.operator.dir.Close()
	disk.CloseIdle()
}

func (s *source) reportOperator(opts *Options, v *sysapi.Varz) {
	v.PinnedAccountFails, v.OperatorJWTs = s.operator.dir.Unpinned(), opts.Operator.JWTs
	for _, text := range v.OperatorJWTs {
		if c, err := jwt.DecodeOperatorClaims(text); err == nil { // the options have been checked
			v.Operators = append(v.Operators, c)
		}
	}
}

// operatorHost puts accounts of operator mode in force.
type operatorHost Server

var _ directory.Host = (*operatorHost)(nil)

// Apply implements directory.Host.
func (h *operatorHost) Apply(ids []string) {
	s, o, now := (*Server)(h), h.opts.Load(), time.Now()
	var rules []accountRules
	fresh := make(map[string]bool)
	for _, id := range ids {
		c := h.operator.dir.Describe(id)
		if c == nil {
			s.withdraw(id)
			continue
		}
		a := config.ReadSigned(c, h.operator.dir.Describe, now)
		for _, why := range a.Refused {
			s.log.Warn(fmt.Sprintf("Account %s (%q): %s", id, c.Name, why))
		}
		ar, err := compileAccount(o, a.Account, newSharing(a.Among))
		if err != nil { // only mappings are affected: the account works without them
			s.log.Error(fmt.Sprintf("Account %s (%q) has no mappings: %v", id, c.Name, err))
		}
		ar.title = c.Name
		fresh[id] = s.operator.get(id) == nil
		s.operator.record(id, a, func() { s.group.Run(func() { h.operator.dir.Again([]string{id}) }) })
		rules = append(rules, ar)
	}
	for i := range rules {
		s.commitAccount(&rules[i])
	}
	for i := range rules {
		s.commitImportsOf(o, &rules[i], s.systemAccount(o))
		a := s.tenants.get(rules[i].name)
		if fresh[a.Name] {
			s.tenants.servers.add(a)
		}
		a.Tell(false)
		s.shareStreamsOf(o, a)
		if s.system != nil {
			s.system.LimitOf(a)
		}
	}
}

// record records that a is in force, and arranges for expired to be called when the token of an import expires.
func (g *operatorMode) record(id string, a *config.Signed, expired func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := g.timers[id]; t != nil {
		t.Stop()
		delete(g.timers, id)
	}
	if a == nil {
		delete(g.byID, id)
		return
	}
	if g.byID[id] = a; !a.Until.IsZero() {
		g.timers[id] = time.AfterFunc(time.Until(a.Until), expired)
	}
}

// withdraw takes an account out of force. Changed closes its clients.
func (s *Server) withdraw(id string) {
	s.operator.record(id, nil, nil)
	a := s.tenants.get(id)
	if a == nil || a.IsSystem {
		return
	}
	a.SetGone(true)
	a.SetImports(nil)
	a.SetStreams(nil)
	s.shareStreamsOf(s.opts.Load(), a)
}

// Changed implements directory.Host.
func (h *operatorHost) Changed(ids []string) {
	affected := make(map[string]bool, len(ids))
	for _, id := range ids {
		affected[id] = true
	}
	for _, c := range h.clients.all() {
		id := c.Identity()
		if id == nil || !id.DependsOn(affected) || !c.Reauthorize() || !c.WithinLimits() || c.ClosedFor() != sysapi.NotClosed {
			continue
		}
		c.PushInfo() // limits in it may have changed
	}
	if h.leaves != nil {
		h.leaves.Judge()
	}
	for id := range affected {
		if a := h.tenants.get(id); a != nil && a.Crowded() {
			(*systemHost)(h).Evict(a, 0)
		}
	}
}
