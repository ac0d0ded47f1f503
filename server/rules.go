package server

import (
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"slices"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/callout"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/engine/oidc"
	"dunlin/internal/ops/operator"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// rules contains everything that is derived from the options. It is completed before any of it is applied, so that an
// invalid option changes nothing.
type rules struct {
	opts     *Options
	auth     *authn.Authenticator
	tokens   *oidc.Verifier // nil without issuers
	asker    *callout.Asker
	operator *operator.Mode // nil without an operator
	ocsp     *ocsp.Plan
	accounts []accountRules
	commits  []func()
	renewed  []string // log lines about new certificates
}

// then registers a function to be called once all options have been accepted. It cannot fail.
func (r *rules) then(fn func()) { r.commits = append(r.commits, fn) }

// renews records the certificates of a block that are not in use yet. They were made from o.
func (r *rules) renews(block string, o *TLS, before, now *tls.Config) {
	for _, c := range tlsconf.Renewed(o, before, now) {
		r.renewed = append(r.renewed, fmt.Sprintf("%s has a new certificate, %q, valid until %s", block, c.Name, c.End.UTC().Format("2006-01-02 15:04:05 MST")))
	}
}

type accountRules struct {
	name     string
	system   bool
	mappings *mapping.Table
	limits   account.Limits
	rates    account.RateLimits
	imports  []importRule
	tracing  *account.Tracing
	streams  *jsapi.AccountLimits // in operator mode
	title    string               // also in operator mode
}

// apiLevel is the JetStream API level of the nats-server version that Dunlin is compatible with.
const apiLevel = 5

// compile checks and prepares opts.
func (s *Server) compile(opts *Options) (*rules, error) {
	r := &rules{opts: opts, asker: s.asker, operator: s.operator, ocsp: s.ocsp.Plan(ocspConfig(opts))}
	if err := (*issuerHost)(s).compile(r); err != nil {
		return nil, err
	}
	policy, err := s.nats.compilePolicy(r, "tls", opts.TLS, &opts.Auth)
	if err != nil {
		return nil, err
	}
	r.auth = policy.auth
	r.then(func() { s.tokens.Swap(r.tokens).Retire(r.tokens) })
	if err := r.compileAccounts(); err != nil {
		return nil, err
	}
	for _, p := range s.subsystems() {
		if p.compile == nil {
			continue
		}
		if err := p.compile(r); err != nil {
			return nil, err
		}
	}
	r.then(func() { s.ocsp.Use(r.ocsp) })
	if s.serving() { // otherwise the start does that later
		if err := r.ocsp.Prepare(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// newAuthenticator returns an authenticator for cfg that also uses callouts, tokens, certificates and JWTs.
func (r *rules) newAuthenticator(cfg *authn.Config) (*authn.Authenticator, error) {
	a, err := authn.New(cfg)
	if err != nil {
		return nil, err
	}
	a.UseService(r.asker)
	if r.tokens != nil {
		a.UseTokens(r.tokens, systemName(r.opts))
	}
	a.UseCertificates(certified(r.opts)...)
	if r.opts.Operator.On() {
		a.UseJWTs(r.operator.Directory, r.opts.Operator.Sentinel)
	}
	return a, nil
}

// certified returns the types of connections whose certificates identify users in the options.
func certified(o *Options) (types []string) {
	if o.Auth.VerifyAndMap || o.TLS != nil && o.TLS.VerifyAndMap {
		types = append(types, "STANDARD")
	}
	if w := &o.WebSocket; w.Enabled() && w.TLS != nil && w.TLS.VerifyAndMap {
		types = append(types, "WEBSOCKET")
	}
	if m := &o.MQTT; m.Enabled() && m.TLS != nil && m.TLS.VerifyAndMap && m.Username == "" && m.Token == "" {
		types = append(types, "MQTT", "MQTT_WS")
	}
	if l := &o.LeafNodes; l.Port != 0 && l.TLS != nil && l.TLS.VerifyAndMap && len(l.Auth.Users) == 0 {
		types = append(types, "LEAFNODE", "LEAFNODE_WS")
	}
	return types
}

// compileAccounts prepares the accounts in the options. In operator mode, accounts are applied when they are used.
func (r *rules) compileAccounts() (err error) {
	opts := r.opts
	global := accountRules{name: account.Global, rates: opts.RateLimits}
	if global.mappings, err = compileMappings(opts, &global, opts.Mappings, nil); err != nil {
		return err
	}
	system := systemName(opts)
	seen, shared := map[string]bool{account.Global: true}, newSharing(opts.Accounts)
	r.accounts = make([]accountRules, 0, len(opts.Accounts)+2)
	for _, a := range opts.Accounts {
		ar, err := compileAccount(opts, a, shared)
		if err != nil {
			return err
		}
		if a.Name == account.Global {
			global = ar
			continue
		}
		seen[a.Name] = true
		r.accounts = append(r.accounts, ar)
	}
	r.accounts = append(r.accounts, global)
	if system != "" && !seen[system] {
		r.accounts = append(r.accounts, accountRules{name: system, system: true})
	}
	return nil
}

// systemName returns the name of the system account, or "" if there is none.
func systemName(o *Options) string {
	if o.SystemAccount == "" && !o.NoSystemAccount {
		return account.System
	}
	return o.SystemAccount
}

// compileAccount prepares a, whose imports are among those in shared.
func compileAccount(opts *Options, a *Account, shared *sharing) (ar accountRules, err error) {
	ar = accountRules{name: a.Name, system: a.Name == systemName(opts), limits: account.Limits{
		MaxConnections: a.MaxConnections, MaxSubscriptions: a.MaxSubscriptions, MaxPayload: a.MaxPayload, MaxLeafNodes: a.MaxLeafNodes,
	}, tracing: tracingOf(a)}
	if ar.rates = a.RateLimits; !ar.rates.On() && !ar.system {
		ar.rates = opts.RateLimits
	}
	if opts.Operator.On() {
		ar.streams = accountLimits(a.JetStream)
	}
	if ar.imports, err = shared.compile(a); err != nil {
		return ar, err
	}
	ar.mappings, err = compileMappings(opts, &ar, a.Mappings, a.Imports)
	return ar, err
}

func compileMappings(opts *Options, of *accountRules, list []mapping.Rule, imports []*Import) (*mapping.Table, error) {
	if len(list) == 0 && opts.Streams.Domain == "" && len(opts.DefaultDomains) == 0 {
		return nil, nil
	}
	name := of.name
	a := &account.Account{Name: name, IsSystem: name == opts.SystemAccount}
	a.SetStreams(of.streams)
	list = slices.Concat(domainMappings(opts, a, imports), list)
	if len(list) == 0 {
		return nil, nil
	}
	t, err := mapping.Compile(list)
	if err != nil {
		return nil, fmt.Errorf("mappings of account %q: %w", name, err)
	}
	return t, nil
}

// commitAccount applies everything except the imports, which require that all accounts exist.
func (t *tenants) commitAccount(ar *accountRules) *account.Account {
	a := t.ensure(ar.name, ar.system)
	a.SetMappings(ar.mappings.Reporting(t.overlongWarning(ar.name)))
	a.SetLimits(ar.limits)
	a.SetRates(ar.rates)
	a.SetTracing(ar.tracing)
	a.SetStreams(ar.streams)
	a.SetTitle(ar.title)
	return a
}

// commit applies r. It cannot fail.
func (s *Server) commit(r *rules) {
	names := make(map[string]bool, len(r.accounts))
	for i := range r.accounts {
		s.tenants.commitAccount(&r.accounts[i])
		names[r.accounts[i].name] = true
	}
	if s.operator != nil {
		for _, id := range s.operator.Directory.Loaded() {
			names[id] = true
			if a := s.tenants.get(id); a != nil && !a.IsSystem {
				a.SetRates(r.opts.RateLimits)
			}
		}
	}
	gone := s.tenants.keep(names)
	s.tenants.commitImports(r.opts, r.accounts, gone)
	o := r.opts
	policy := conn.PolicyClose
	if o.WriteTimeout == "retry" {
		policy = conn.PolicyRetry
	}
	limits := conn.NewLimits(o.MaxPending, o.WriteDeadline, policy)
	limits.DropSlow = o.NoFastProducerStall
	s.limits.Store(limits)
	s.life.Lock()
	s.loaded = time.Now()
	s.life.Unlock()
	for _, fn := range r.commits {
		fn()
	}
	s.infoMu.Lock()
	defer s.infoMu.Unlock()
	s.opts.Store(o)
	s.configure(s.clientConfig(r))
}

// configure applies cfg to clients, and the resulting settings to other ports. The caller holds infoMu.
func (s *Server) configure(cfg *client.Config) {
	s.cfg.Store(cfg)
	opts := s.opts.Load()
	s.dashboard.configure(cfg)
	if opts.WebSocket.Enabled() {
		s.webSocket.configure(cfg, &opts.WebSocket)
	}
	if s.mqtt.on {
		s.mqtt.configure(cfg, &opts.MQTT, s.webSocket.policy.Load())
	}
}

func (s *Server) clientConfig(r *rules) *client.Config {
	o, policy := r.opts, s.nats.policy.Load()
	cfg := &client.Config{
		Info:           s.info(o, r.auth),
		MaxControlLine: int(o.MaxControlLine), MaxConnectLine: o.ConnectLineMax(), MaxPayload: o.MaxPayload,
		MaxSubs: max(o.MaxSubs, 0), MaxSubTokens: o.MaxSubTokens,
		Headers: !o.NoHeaderSupport, ProxyProtocol: o.ProxyProtocol,
		PingInterval: o.PingInterval, MaxPingsOut: o.MaxPingsOut, AuthTimeout: o.Auth.Timeout,
		Auth: r.auth, TLS: policy.tls, AllowNonTLS: o.AllowNonTLS,
		Tracing: tracing(o),
	}
	if t := o.TLS; t != nil {
		cfg.TLSTimeout = t.Timeout
		cfg.TLSFirst, cfg.TLSFallback = t.HandshakeFirst, t.HandshakeFirstFallback
		cfg.PinnedCerts = policy.pins
		if t.RateLimit > 0 {
			cfg.TLSRate = tlsconf.NewRateLimiter(t.RateLimit)
		}
	}
	return cfg
}

// tracing returns how much of the protocol is logged.
func tracing(o *Options) conn.Tracing {
	return conn.Tracing{Trace: o.Trace, TraceHeaders: o.TraceHeaders, MaxTracedSize: o.MaxTracedMsgLen}
}

// info returns the part of INFO that is the same for all clients.
func (s *Server) info(o *Options, auth *authn.Authenticator) wire.Info {
	info := wire.Info{
		ServerID: s.id, ServerName: o.ServerName, Version: version.NATS, Proto: 1, GitCommit: version.Commit(),
		Go: runtime.Version(), Host: o.Host, Port: o.Port, Headers: !o.NoHeaderSupport,
		AuthRequired: auth.Required(), MaxPayload: o.MaxPayload, APILevel: apiLevel, XKey: s.xkey, Dunlin: version.Dunlin,
	}
	if o.TLS != nil {
		info.TLSRequired, info.TLSAvailable = !o.AllowNonTLS, o.AllowNonTLS
		info.TLSVerify = o.TLS.Verify || o.TLS.VerifyAndMap
	}
	if a, ok := s.nats.lastAddr().(*net.TCPAddr); ok {
		info.Port = a.Port
	}
	info.LameDuckMode = s.lameDuck()
	if s.streams.engine.Load() != nil {
		info.JetStream, info.Domain = true, o.Streams.Domain
	}
	s.clusterInfo(o, &info)
	if o.ClientAdvertise != "" {
		info.Host, info.Port = advertised(o.ClientAdvertise, info.Port)
	}
	return info
}

// refreshInfo rebuilds INFO, for instance after the port or the cluster has changed.
func (s *Server) refreshInfo() {
	s.infoMu.Lock()
	defer s.infoMu.Unlock()
	old := s.cfg.Load()
	next := *old
	next.Info = s.info(s.opts.Load(), old.Auth)
	s.configure(&next)
}

// tracingOf returns the trace configuration of a, or nil if it has none.
func tracingOf(a *Account) *account.Tracing {
	if a.TraceDest == "" {
		return nil
	}
	t := &account.Tracing{Subject: a.TraceDest, Sampling: a.TraceSampling}
	if t.Sampling == 0 {
		t.Sampling = 100
	}
	return t
}
