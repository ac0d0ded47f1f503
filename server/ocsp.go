package server

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/status"
	"dunlin/internal/proto/sysapi"
)

// buildTLS creates the TLS configuration of a block, with OCSP staples and the revocation check of the other side's
// certificates.
func (r *rules) buildTLS(block string, kind ocsp.Kind, o *TLS) (*tls.Config, error) {
	cfg, err := tlsconf.Build(o)
	if err == nil {
		r.ocsp.Secure(block, kind, o, cfg)
	}
	return cfg, err
}

// listenerTLS is buildTLS for a listener, which may also pin certificates. t is nil without TLS. old is the configuration
// in use, or nil.
func (r *rules) listenerTLS(block string, kind ocsp.Kind, t *TLS, old *tls.Config) (cfg *tls.Config, pins tlsconf.Pins, err error) {
	if t == nil {
		return nil, nil, nil
	}
	if cfg, err = r.buildTLS(block, kind, t); err != nil {
		return nil, nil, err
	}
	r.renews(block, t, old, cfg)
	pins, err = tlsconf.ParsePins(t.PinnedCerts)
	return cfg, pins, err
}

func ocspConfig(o *Options) ocsp.Config {
	c := ocsp.Config{Mode: ocsp.Mode(o.OCSP.Mode), URLs: o.OCSP.URLs}
	c.Cache = ocsp.CacheConfig{Off: o.OCSPCache.Off, Dir: o.OCSPDir(), PreserveRevoked: o.OCSPCache.PreserveRevoked, SaveInterval: cmp.Or(o.OCSPCache.SaveInterval, config.DefaultOCSPSaveInterval)}
	return c
}

func (s *Server) startOCSP(*Options) error { return s.ocsp.Start() }

func (s *Server) warnOCSP(*Options) {
	for _, text := range s.ocsp.Warnings() {
		s.log.Warn(text)
	}
}

// refusals reports refused certificates in the system account.
type refusals Server

var _ ocsp.Reports = (*refusals)(nil)

// Refused implements ocsp.Reports.
func (r *refusals) Refused(kind ocsp.Kind, peer *x509.Certificate, why string) {
	if r.system != nil {
		r.system.CertificateRefused(string(kind), peer, why)
	}
}

// LinkInvalid implements ocsp.Reports.
func (r *refusals) LinkInvalid(peer, link *x509.Certificate, why string) {
	if r.system != nil {
		r.system.CertificateInvalid(peer, link, why)
	}
}

func (s *Server) reportOCSP(opts *Options, v *sysapi.Varz) {
	v.TLSOCSPPeerVerify = status.ChecksRevocation(opts.TLS)
	if opts.OCSPCache.Off {
		return
	}
	if c := s.ocsp.CacheStats(); c != (ocsp.Stats{}) {
		v.OCSPCache = &sysapi.OCSPCache{Type: "local", Hits: c.Hits, Misses: c.Misses, Responses: c.Responses, Revoked: c.Revoked, Good: c.Good, Unknown: c.Unknown}
	}
}
