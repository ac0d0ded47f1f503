package server

import (
	"cmp"
	"crypto/tls"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
)

// buildTLS creates the TLS configuration of a block, with OCSP staples and the revocation check of the other side's
// certificates.
func (r *rules) buildTLS(block string, kind ocsp.Kind, o *TLS) (*tls.Config, error) {
	cfg, err := tlsconf.Build(o)
	if err != nil {
		return nil, err
	}
	return cfg, r.ocsp.Secure(block, kind, o, cfg)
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
	c := ocsp.Config{Mode: ocsp.Mode(o.OCSP.Mode), URLs: o.OCSP.URLs, ClockSkew: o.OCSP.ClockSkew}
	c.Cache = ocsp.CacheConfig{Off: o.OCSPCache.Off, Dir: o.OCSPDir(), PreserveRevoked: o.OCSPCache.PreserveRevoked, SaveInterval: cmp.Or(o.OCSPCache.SaveInterval, config.DefaultOCSPSaveInterval)}
	return c
}

func (s *Server) startOCSP(*Options) error { return s.ocsp.Start() }

func (s *Server) warnOCSP(*Options) {
	for _, text := range s.ocsp.Warnings() {
		s.log.Warn(text)
	}
}
