package ocsp

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/task"
)

// Mode says for which of the server's certificates answers are stapled.
type Mode string

// The modes. ModeAuto and ModeMust staple for certificates that demand it, ModeAlways for all. With ModeMust and
// ModeAlways, the server does not start if a certificate was revoked, or its issuer or responder is unknown.
const (
	ModeAuto   Mode = "auto"
	ModeMust   Mode = "must"
	ModeAlways Mode = "always"
	ModeNever  Mode = "never"
)

// strict reports whether a certificate for which no good answer can ever be stapled is an error.
func (m Mode) strict() bool { return m == ModeMust || m == ModeAlways }

const (
	renewAfterMax = 12 * time.Hour
	renewAfterMin = time.Second
	retryAfter    = 30 * time.Second // unless the staple expires sooner
)

// own is a certificate of the server for which answers are stapled.
type own struct {
	name         string // of its block
	cert, issuer *x509.Certificate
	urls         []string
	skew         time.Duration // tolerance for the times in answers
	next         time.Time     // when to ask again; for the goroutine that renews
	status       int           // as last logged; also for that goroutine
}

// tlsFeature is the extension with which a certificate demands TLS features; statusRequest means stapling.
var tlsFeature = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}

const statusRequest = 5

// mustStaple reports whether cert is only valid with an answer of its issuer (RFC 7633).
func mustStaple(cert *x509.Certificate) bool {
	for _, e := range cert.Extensions {
		var features []int
		if e.Id.Equal(tlsFeature) {
			_, err := asn1.Unmarshal(e.Value, &features)
			return err == nil && slices.Contains(features, statusRequest)
		}
	}
	return false
}

// issuerOf finds the certificate that has signed leaf: next to it in the same file, or among the authorities of cfg.
func issuerOf(leaf *x509.Certificate, c *tls.Certificate, cfg *tls.Config) (*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: cfg.ClientCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if time.Now().After(leaf.NotAfter) {
		opts.CurrentTime = leaf.NotAfter // an expired certificate still has an issuer
	}
	for _, der := range c.Certificate[1:] {
		next, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		if leaf.CheckSignatureFrom(next) == nil {
			return next, nil
		}
		opts.Intermediates.AddCert(next)
	}
	chains, err := leaf.Verify(opts)
	if err != nil {
		return nil, fmt.Errorf("the certificate of its issuer %q is in neither cert_file nor ca_file; add it to one of them (%w)", leaf.Issuer, err)
	}
	if len(chains[0]) < 2 {
		return nil, errors.New("it is self-signed; use a certificate from an authority")
	}
	return chains[0][1], nil
}

// staple makes cfg send answers with its certificates, if the mode requires it.
func (p *Plan) staple(name string, cfg *tls.Config) (any bool, err error) {
	for i := range cfg.Certificates {
		c := &cfg.Certificates[i]
		if len(c.Certificate) == 0 {
			continue
		}
		leaf, err := x509.ParseCertificate(c.Certificate[0])
		if err != nil {
			continue // a program has supplied it, and handshakes will fail
		}
		must := mustStaple(leaf)
		switch {
		case p.cfg.Mode == ModeNever && must:
			p.warn("%s: the certificate %q demands OCSP stapling, which is off: clients may refuse it", name, leaf.Subject)
			continue
		case p.cfg.Mode == ModeNever || p.cfg.Mode != ModeAlways && !must:
			continue
		}
		urls := responders(p.cfg.URLs)
		if len(urls) == 0 {
			urls = responders(leaf.OCSPServer)
		}
		issuer, err := issuerOf(leaf, c, cfg)
		if err == nil && len(urls) == 0 {
			err = errors.New("it names no responder; set ocsp.url")
		}
		if err != nil && p.cfg.Mode.strict() {
			return false, fmt.Errorf("%s: ocsp mode %s needs a response for the certificate %q, but %w", name, p.cfg.Mode, leaf.Subject, err)
		}
		if err != nil {
			p.warn("%s: no OCSP response can be stapled to the certificate %q: %v", name, leaf.Subject, err)
			continue
		}
		any = true
		if !slices.ContainsFunc(p.own, func(o *own) bool { return o.cert.Equal(leaf) }) {
			p.own = append(p.own, &own{name: name, cert: leaf, issuer: issuer, urls: urls, skew: p.cfg.skew(), status: ocsp.Good})
		}
	}
	if any {
		st := &stapler{from: p.service, base: cfg}
		cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return st.config(), nil }
		cfg.GetClientCertificate = st.forServer
	}
	return any, nil
}

// stapler is a configuration whose certificates contain the latest staples.
type stapler struct {
	from *Service
	base *tls.Config
	made atomic.Pointer[stapled]
}

type stapled struct {
	cfg     *tls.Config
	version uint64
	until   time.Time // when the first staple expires
}

func (s *stapler) config() *tls.Config {
	version, now := s.from.version.Load(), time.Now()
	if m := s.made.Load(); m != nil && m.version == version && now.Before(m.until) {
		return m.cfg
	}
	cfg := s.base.Clone()
	cfg.GetConfigForClient = nil
	cfg.Certificates = slices.Clone(cfg.Certificates)
	until := now.Add(renewAfterMax)
	for i := range cfg.Certificates {
		c := &cfg.Certificates[i]
		if len(c.Certificate) == 0 {
			continue
		}
		if a := s.from.stapleOf(c.Certificate[0]); a != nil && now.Before(a.end(DefaultTTL)) {
			c.OCSPStaple = a.raw
			if end := a.end(DefaultTTL); end.Before(until) {
				until = end
			}
		}
	}
	s.made.Store(&stapled{cfg, version, until})
	return cfg
}

// forServer selects the certificate to present to another server, like the TLS library.
func (s *stapler) forServer(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	cfg := s.config()
	for i := range cfg.Certificates {
		if asked.SupportsCertificate(&cfg.Certificates[i]) == nil {
			return &cfg.Certificates[i], nil
		}
	}
	return new(tls.Certificate), nil
}

// keepStapled renews the staple of o until ctx ends. Each certificate has its own goroutine, so that a responder that
// hangs does not let the staples of others expire.
func (s *Service) keepStapled(ctx context.Context, o *own) {
	for task.Sleep(ctx, time.Until(o.next)) && ctx.Err() == nil {
		s.renew(ctx, o)
	}
}

// renew asks about o again unless its answer is recent, and sets the next time.
func (s *Service) renew(ctx context.Context, o *own) {
	valid := func(a *answer) error { return a.current(time.Now(), o.skew, DefaultTTL) }
	a := s.cache.get(o.cert, o.issuer)
	if a == nil || valid(a) != nil {
		a = cmp.Or(s.stapleOf(o.cert.Raw), revocation(a)) // the cache may have dropped it to make room
	}
	var err error
	if a == nil || !time.Now().Before(middle(a)) {
		var next *answer
		if next, err = s.ask.ask(ctx, o.cert, o.issuer, o.urls, func(a *answer) *answer { return s.cache.put(o.cert, a) }); err == nil {
			err = valid(next)
		}
		if err == nil {
			a = next
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return // by a reload or the shutdown
	}
	if a != nil {
		s.setStaple(o.cert.Raw, a)
	}
	wait := untilRenewal(a)
	o.next = time.Now().Add(wait)
	if err != nil {
		s.log.Warn(fmt.Sprintf("%s: no new OCSP response for the certificate %q; asking again in %s: %v", o.name, o.cert.Subject, wait.Round(time.Second), err))
		return
	}
	if a.Status != ocsp.Good && a.Status != o.status {
		s.log.Error(fmt.Sprintf("%s: the status of the certificate %q is %s; clients that check it will not connect", o.name, o.cert.Subject, a.verdict()))
	}
	o.status = a.Status
}

// untilRenewal returns how long to wait before replacing a, which may be nil. The first attempt is in the middle of its
// period. If that brings no newer answer, attempts become more frequent as the end approaches.
func untilRenewal(a *answer) time.Duration {
	if a == nil {
		return retryAfter
	}
	if wait := time.Until(middle(a)); wait > 0 {
		return min(max(wait, renewAfterMin), renewAfterMax)
	}
	// After the end, the intervals grow again. Some responders only make a new answer once the last one has expired.
	return min(max(time.Until(a.end(DefaultTTL)).Abs()/2, renewAfterMin), retryAfter)
}

// revocation returns a if it says that the certificate was revoked, which stays true when it is out of date.
func revocation(a *answer) *answer {
	if a == nil || a.Status != ocsp.Revoked {
		return nil
	}
	return a
}

// middle is the middle of the period in which a is valid.
func middle(a *answer) time.Time {
	return a.ThisUpdate.Add(a.end(DefaultTTL).Sub(a.ThisUpdate) / 2)
}
