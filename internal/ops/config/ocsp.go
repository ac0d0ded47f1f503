package config

import (
	"cmp"
	"path/filepath"
	"strings"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/proto/conflang"
)

// OCSP says which of the server's certificates are shown together with an OCSP response (stapling).
type OCSP struct {
	// Mode is "auto" or "" for those that demand it, "must" for the same, "always" for all, "never". With must and
	// always, the server does not start with a certificate that was revoked.
	Mode string
	URLs []string // of responders, instead of those that the certificates name
	// ClockSkew is the accepted difference between the clocks of this server and a responder, for the server's own
	// staples and those of routes and gateways. 0 = 30 seconds, negative = none.
	ClockSkew time.Duration
}

// OCSPCache says how OCSP responses are kept, for the server's certificates and those of others.
type OCSPCache struct {
	Off             bool // ask at each connection
	Dir             string
	PreserveRevoked bool          // never drop the response that a certificate was revoked
	SaveInterval    time.Duration // default 5m
}

// DefaultOCSPSaveInterval is how often the cache is written.
const DefaultOCSPSaveInterval = 5 * time.Minute

// OCSPDir is the folder for OCSP responses, "" if there is none.
func (o *Options) OCSPDir() string {
	if o.OCSPCache.Off || o.OCSPCache.Dir != "" {
		return o.OCSPCache.Dir
	}
	dir, err := o.StreamsDir()
	if err != nil {
		return "" // they are kept in memory
	}
	return filepath.Join(dir, "ocsp")
}

func sameBlock(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }

var ocspKeys = []*key{
	{name: "ocsp", takes: tBool | tMap, reload: true, def: "auto", doc: "Which certificates of the server are shown with a fresh OCSP response (stapling). true is auto, false is never.",
		set: setOpt(func(_ *reader, o *Options, v *conflang.Value) {
			o.OCSP = OCSP{Mode: "auto"}
			if v.Kind == conflang.Bool && !v.Bool {
				o.OCSP.Mode = "never"
			}
		}), open: sameBlock, inner: &schema{title: "ocsp", keys: []*key{
			{name: "mode", takes: tStr, words: []string{"auto", "always", "never", "must"}, def: "auto", doc: "auto and must: certificates that demand it (must-staple). always: all. With must and always, the server does not start if such a certificate was revoked, if its issuer is in neither cert_file nor ca_file, or if there is no responder to ask.",
				set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.OCSP.Mode = strings.ToLower(v.Str) })},
			{name: "urls", takes: tStrs, doc: "Responders to ask instead of those that the certificates name.", bind: opt(func(o *Options) any { return &o.OCSP.URLs })},
			{name: "url", takes: tStr, doc: "The same, for one.", set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.OCSP.URLs = []string{v.Str} })},
			{name: "allowed_clockskew", takes: tInt | tDur, def: "30s", doc: "Accepted difference between the clocks of the responder and of this server, at most 5 minutes; numbers are seconds. It also applies to the staples of routes and gateways.", check: checkClockSkew,
				set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.OCSP.ClockSkew = cmp.Or(duration(v), -1) })},
		}}},
	{name: "ocsp_cache", takes: tBool | tMap, reload: true, def: "true", doc: "How OCSP responses are kept, for certificates of the server and of others.",
		set: setOpt(func(_ *reader, o *Options, v *conflang.Value) {
			o.OCSPCache = OCSPCache{Off: v.Kind == conflang.Bool && !v.Bool}
		}), open: sameBlock, inner: &schema{title: "ocsp_cache", keys: []*key{
			{name: "type", takes: tStr, words: []string{"local", "none"}, def: "local", doc: "local: in memory and on disk. none: the issuer is asked at each connection.",
				set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.OCSPCache.Off = strings.EqualFold(v.Str, "none") })},
			{name: "local_store", takes: tStr, def: "ocsp in store_dir", doc: "Directory of the cache.", bind: opt(func(o *Options) any { return &o.OCSPCache.Dir })},
			{name: "preserve_revoked", takes: tBool, def: "false", doc: "Never forget that a certificate was revoked.", bind: opt(func(o *Options) any { return &o.OCSPCache.PreserveRevoked })},
			{name: "save_interval", takes: tInt | tFloat | tDur, def: "5m", doc: "How often the cache is written.", set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.OCSPCache.SaveInterval = duration(v) })},
		}}},
}

// ocspPeerKey has the certificates of the other side checked.
var ocspPeerKey = &key{name: "ocsp_peer", takes: tBool | tMap, def: "false", doc: "Ask the issuer whether the other side's certificate was revoked. Certificates that name no responder are accepted.",
	set: setIn(func(_ *reader, t *tlsBlock, v *conflang.Value) {
		t.AskRevoked, t.OCSPPeer = v.Kind == conflang.Bool && v.Bool, tlsconf.OCSPPeer{}
	}), open: sameBlock, inner: &schema{title: "tls.ocsp_peer", keys: []*key{
		{name: "verify", takes: tBool, def: "false", doc: "Check certificates.", bind: in(func(t *tlsBlock) any { return &t.AskRevoked })},
		ocspTime("ca_timeout", "2s", "Time for a response, at most 3/4 of the timeout of the handshake. 0 means that maximum.", func(p *tlsconf.OCSPPeer) *time.Duration { return &p.Timeout }),
		ocspTime("allowed_clockskew", "30s", "Accepted difference between the clocks of the issuer and of this server.", func(p *tlsconf.OCSPPeer) *time.Duration { return &p.ClockSkew }),
		ocspTime("cache_ttl_when_next_update_unset", "1h", "How long a response without an expiry time is used. With 0, the issuer is asked at each connection.", func(p *tlsconf.OCSPPeer) *time.Duration { return &p.TTL }),
		{name: "warn_only", takes: tBool, def: "false", doc: "Log what is wrong, and accept the certificate.", bind: in(func(t *tlsBlock) any { return &t.OCSPPeer.WarnOnly })},
		{name: "unknown_is_good", takes: tBool, def: "false", doc: "Accept a certificate that its issuer does not know.", bind: in(func(t *tlsBlock) any { return &t.OCSPPeer.UnknownIsGood })},
		{name: "allow_when_ca_unreachable", takes: tBool, def: "false", doc: "Accept a certificate if there is no response, unless the last one was that it is revoked.", bind: in(func(t *tlsBlock) any { return &t.OCSPPeer.AllowUnreachable })},
	}}}

func checkClockSkew(v *conflang.Value) string {
	if d := duration(v); d < 0 || d > 5*time.Minute {
		return d.String() + " is out of range; expected 0 to 5m"
	}
	return ""
}

func ocspTime(name, def, doc string, field func(*tlsconf.OCSPPeer) *time.Duration) *key {
	return &key{name: name, takes: tInt | tFloat | tDur, def: def, doc: doc, set: setIn(func(_ *reader, t *tlsBlock, v *conflang.Value) {
		d := duration(v)
		switch {
		case d == 0:
			d = -1 // none
		case d < 0:
			d = 0 // the default, as in nats-server
		}
		*field(&t.OCSPPeer) = d
	})}
}
