package ocsp

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
)

// firstAnswers is how long a start or reload waits for staples.
const firstAnswers = 2 * time.Second

// Config holds the options that Plan needs.
type Config struct {
	Mode  Mode
	URLs  []string // responders for the server's own certificates, instead of those named in the certificates
	Cache CacheConfig
	// ClockSkew is the tolerance for the times in staples; 0 = DefaultClockSkew, negative = none.
	ClockSkew time.Duration
}

func (c *Config) skew() time.Duration { return max(cmp.Or(c.ClockSkew, DefaultClockSkew), 0) }

// CacheConfig configures the cache of answers.
type CacheConfig struct {
	Off             bool   // ask about each certificate in each handshake
	Dir             string // "" = only in memory
	PreserveRevoked bool   // never drop the information that a certificate was revoked
	SaveInterval    time.Duration
}

// Reports is told about refused certificates.
type Reports interface {
	// Refused: a connection was refused because of the certificate that the other side has presented.
	Refused(kind Kind, peer *x509.Certificate, why string)
	// LinkInvalid: link, a certificate in the chain of peer, is invalid.
	LinkInvalid(peer, link *x509.Certificate, why string)
}

// Service is shared by all listeners.
type Service struct {
	group    *task.Group
	log      *slog.Logger
	reports  Reports
	ask      *asker
	cache    cache
	version  atomic.Uint64 // changes whenever the staples change
	checking atomic.Bool   // certificates of others are, or were, being checked
	wake     chan struct{}

	mu      sync.Mutex
	plan    *Plan
	staples map[string]*answer // by certificate
	started bool               // Start was called
	running bool               // there is a goroutine that saves the cache
}

// New returns a Service that does not ask anybody yet.
func New(group *task.Group, log *slog.Logger, reports Reports) *Service {
	group = group.Child("ocsp")
	return &Service{
		group: group, log: log, reports: reports, ask: newAsker(group), wake: make(chan struct{}, 1),
		cache: cache{fs: disk.OS, answers: make(map[fingerprint]*kept)}, staples: make(map[string]*answer),
	}
}

// Plan is the result of new options, before it is in force.
type Plan struct {
	service  *Service
	cfg      Config
	own      []*own
	warnings []string
	renewers *task.Group // nil until the plan's staples are being renewed; guarded by the service's mu
}

// Plan begins one.
func (s *Service) Plan(cfg Config) *Plan { return &Plan{service: s, cfg: cfg} }

func (p *Plan) warn(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

// Secure adds staples and the check of the other side's certificates to cfg, which was created from o for the block
// called name.
func (p *Plan) Secure(name string, kind Kind, o *tlsconf.Options, cfg *tls.Config) error {
	stapled, err := p.staple(name, cfg)
	if err != nil {
		return err
	}
	p.service.Check(kind, o, cfg)
	if !o.AskRevoked && stapled && (kind == Router || kind == Gateway) {
		c := p.service.checks(kind, o)
		// Not every version staples, and the responder may be unreachable from here.
		c.rules.AllowUnreachable, c.rules.ClockSkew, c.strict = true, p.cfg.skew(), false
		cfg.VerifyConnection = c.verify
	}
	return nil
}

// Check adds the check of the other side's certificates to cfg, if o requests it.
func (s *Service) Check(kind Kind, o *tlsconf.Options, cfg *tls.Config) {
	if o.AskRevoked {
		cfg.VerifyConnection = s.checks(kind, o).verify
	}
}

// Prepare gets the first answers for the server's certificates. It fails if one was revoked and the mode forbids that.
// If a responder does not answer, it only logs a warning.
func (p *Plan) Prepare() error {
	if len(p.own) == 0 {
		return nil
	}
	s := p.service
	s.configure(p.cfg.Cache)
	ctx, cancel := context.WithTimeout(s.group.Context(), firstAnswers)
	defer cancel()
	var wait sync.WaitGroup
	for _, o := range p.own {
		wait.Add(1)
		if !s.group.Go("ocsp staple", func(context.Context) { defer wait.Done(); s.renew(ctx, o) }) {
			wait.Done()
		}
	}
	wait.Wait()
	if !p.cfg.Mode.strict() {
		return nil
	}
	var errs []error
	for _, o := range p.own {
		if a := s.stapleOf(o.cert.Raw); a != nil && a.Status == ocsp.Revoked {
			errs = append(errs, fmt.Errorf("%s: the certificate %q was revoked; replace it, or set ocsp { mode: auto }", o.name, o.cert.Subject))
		}
	}
	return errors.Join(errs...)
}

// configure sets where answers are stored, and reads the existing ones.
func (s *Service) configure(c CacheConfig) {
	s.cache.mu.Lock()
	elsewhere := s.cache.cfg.Dir != c.Dir
	s.cache.cfg = c
	s.cache.changed = s.cache.changed || elsewhere && len(s.cache.answers) > 0
	s.cache.mu.Unlock()
	if elsewhere {
		if err := s.cache.load(); err != nil {
			s.log.Error(err.Error())
		}
	}
}

// Use puts p in force.
func (s *Service) Use(p *Plan) {
	s.mu.Lock()
	if s.plan != nil && s.plan.renewers != nil {
		s.plan.renewers.Cancel()
	}
	s.plan = p
	maps.DeleteFunc(s.staples, func(der string, _ *answer) bool {
		return !slices.ContainsFunc(p.own, func(o *own) bool { return string(o.cert.Raw) == der })
	})
	s.mu.Unlock()
	s.begin()
}

// Warnings lists the options that cannot take effect as intended.
func (s *Service) Warnings() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.plan.warnings
}

// Start gets the first staples like Prepare. Then it starts renewing them, and saving answers if there will be any.
func (s *Service) Start() error {
	s.mu.Lock()
	p := s.plan
	s.mu.Unlock()
	if err := p.Prepare(); err != nil {
		return err
	}
	s.mu.Lock()
	s.started = true
	s.mu.Unlock()
	s.begin()
	return nil
}

func (s *Service) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.plan
	if !s.started || len(p.own) == 0 && !s.checking.Load() {
		return
	}
	s.configure(p.cfg.Cache)
	if p.renewers == nil {
		p.renewers = s.group.Child("staples")
		for _, o := range p.own {
			p.renewers.Go("renew", func(ctx context.Context) { s.keepStapled(ctx, o) })
		}
	}
	if s.running {
		select {
		case s.wake <- struct{}{}:
		default:
		}
		return
	}
	s.running = s.group.Go("ocsp", s.run)
}

// Stop saves the answers.
func (s *Service) Stop() {
	s.group.Close()
	s.ask.http.CloseIdleConnections()
	disk.CloseIdle()
}

// run saves the cache from time to time, after a reload, and at the end.
func (s *Service) run(ctx context.Context) {
	for ctx.Err() == nil {
		s.save()
		s.mu.Lock()
		interval := s.plan.cfg.Cache.SaveInterval
		s.mu.Unlock()
		timer := time.NewTimer(max(interval, time.Second))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.wake:
		}
		timer.Stop()
	}
	s.save()
}

func (s *Service) save() {
	if err := s.cache.save(); err != nil {
		s.log.Error(err.Error())
	}
}

func (s *Service) stapleOf(der []byte) *answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.staples[string(der)]
}

func (s *Service) setStaple(der []byte, a *answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.staples[string(der)] != a {
		s.staples[string(der)] = a
		s.version.Add(1)
	}
}

// CacheStats are the numbers of the cache.
func (s *Service) CacheStats() Stats { return s.cache.stats() }
