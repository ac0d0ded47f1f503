package ocsp

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/tlsconf"
)

// Kind is the kind of a connection, as named in events.
type Kind string

// The kinds.
const (
	Client  Kind = "Client"
	Router  Kind = "Router"
	Gateway Kind = "Gateway"
	Leaf    Kind = "Leafnode"
)

// ErrRevoked ends the handshake if the other side presents a certificate that may not be accepted.
var ErrRevoked = errors.New("the certificate was revoked, or its issuer does not vouch for it")

// check decides about the certificates of the other side.
type check struct {
	*Service
	kind  Kind
	rules tlsconf.OCSPPeer
	// strict: certificates that the TLS library has not verified are refused. Between servers, the check is only an
	// additional precaution.
	strict bool
}

// checks returns the check that o requests.
func (s *Service) checks(kind Kind, o *tlsconf.Options) *check {
	s.checking.Store(true)
	c := &check{Service: s, kind: kind, rules: o.OCSPPeer, strict: true}
	r := &c.rules
	r.ClockSkew, r.TTL = max(cmp.Or(r.ClockSkew, DefaultClockSkew), 0), max(cmp.Or(r.TTL, DefaultTTL), 0)
	// If a responder does not answer and the client may be accepted anyway, it must not have given up by then.
	longest := cmp.Or(o.Timeout, tlsconf.DefaultTimeout) * 3 / 4
	if r.Timeout = cmp.Or(r.Timeout, DefaultTimeout); r.Timeout < 0 || r.Timeout > longest {
		r.Timeout = longest
	}
	return c
}

// verify is for tls.Config.VerifyConnection. A single chain without an objection is enough.
func (c *check) verify(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return nil
	}
	if len(cs.VerifiedChains) == 0 {
		if c.strict {
			return errors.New("ocsp_peer: a certificate that is not verified cannot be checked; remove insecure: true")
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(c.group.Context(), c.rules.Timeout)
	defer cancel()
	peer := cs.PeerCertificates[0]
	var why error
	for _, chain := range cs.VerifiedChains {
		link, err := c.objection(ctx, chain, cs.OCSPResponse)
		if err == nil {
			return nil
		}
		c.reports.LinkInvalid(peer, link, err.Error())
		why = fmt.Errorf("%q: %w", link.Subject.String(), err)
	}
	c.reports.Refused(c.kind, peer, why.Error())
	return fmt.Errorf("%w: %w", ErrRevoked, why)
}

// objection returns the first certificate of chain that is not acceptable, and the reason. The root is trusted.
func (c *check) objection(ctx context.Context, chain []*x509.Certificate, staple []byte) (*x509.Certificate, error) {
	for i := 0; i+1 < len(chain); i++ {
		cert, issuer := chain[i], chain[i+1]
		if i == 0 && len(staple) > 0 {
			if a, err := read(staple, cert, issuer, time.Now()); err == nil && a.current(time.Now(), c.rules.ClockSkew, c.rules.TTL) == nil {
				c.cache.put(cert, a)
			}
		}
		if err := c.judge(ctx, cert, issuer); err != nil {
			if !c.rules.WarnOnly {
				return cert, err
			}
			c.log.Warn(fmt.Sprintf("Accepted the certificate %q because of warn_only: %v", cert.Subject, err))
		}
	}
	return nil, nil
}

// judge returns the reason why cert is not accepted.
func (c *check) judge(ctx context.Context, cert, issuer *x509.Certificate) error {
	a := c.cache.get(cert, issuer)
	wasRevoked := revocation(a) != nil
	switch urls := responders(cert.OCSPServer); {
	case c.reusable(a):
		c.cache.count(true)
	case len(urls) > 0:
		c.cache.count(false)
		var err error
		if a, err = c.fetch(ctx, cert, issuer, urls); err == nil {
			break
		}
		if !c.rules.AllowUnreachable || wasRevoked || revocation(a) != nil {
			return fmt.Errorf("it could not be checked: %w", err)
		}
		c.log.Warn(fmt.Sprintf("Accepted the certificate %q although it could not be checked: %v", cert.Subject, err))
		return nil
	case !wasRevoked:
		return nil // the issuer has no responder
	}
	if a.Status == ocsp.Good || a.Status == ocsp.Unknown && c.rules.UnknownIsGood {
		return nil
	}
	return fmt.Errorf("its status is %s", a.verdict())
}

// reusable reports whether a, which is from the cache and may be nil, saves a question.
func (c *check) reusable(a *answer) bool {
	if a == nil || c.cache.off() || a.NextUpdate.IsZero() && c.rules.TTL == 0 {
		return false
	}
	return a.current(time.Now(), c.rules.ClockSkew, c.rules.TTL) == nil
}

// fetch asks about cert, and fails unless the answer is valid now.
func (c *check) fetch(ctx context.Context, cert, issuer *x509.Certificate, urls []string) (*answer, error) {
	a, err := c.ask.ask(ctx, cert, issuer, urls, func(a *answer) *answer { return c.cache.put(cert, a) })
	if err != nil {
		return nil, err
	}
	return a, a.timely(time.Now(), c.rules.ClockSkew, c.rules.TTL)
}
