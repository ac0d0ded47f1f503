package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"time"
)

// Pair is one certificate with its key, as files in PEM.
type Pair struct{ CertFile, KeyFile string }

// Options is the content of a tls block.
type Options struct {
	CertFile, KeyFile, CAFile string // in PEM; CAFile signs the certificates of the other side
	Certs                     []Pair // several certificates, instead of CertFile and KeyFile
	// A program can supply these from memory: Certificates in addition to those in files, ClientCAs instead of
	// CAFile.
	Certificates         []tls.Certificate
	ClientCAs            *x509.CertPool
	ClientOnly           bool     // of a side that only connects: it needs no certificate
	Insecure             bool     // outgoing connections do not check the peer (routes, leaf nodes)
	Verify               bool     // the other side must show a certificate
	VerifyOptional       bool     // without Verify: a certificate is not required, but verified if there is one
	VerifyAndMap         bool     // Verify, and the certificate names the user
	CheckKnownURLs       bool     // verify_cert_and_check_known_urls
	Ciphers              []uint16 // of TLS 1.2, such as tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
	AllowInsecureCiphers bool
	CurvePreferences     []uint16      // tls.CurveID values
	MinVersion           uint16        // tls.VersionTLS12, tls.VersionTLS13; 0 = 1.2
	Timeout              time.Duration // of the handshake; 0 = 2s
	RateLimit            int64         // connection_rate_limit: handshakes a second; 0 = no limit
	PinnedCerts          []string      // hex of SHA-256 over SubjectPublicKeyInfo
	// AskRevoked: ask the issuers of the other side's certificates, by OCSP, whether they have been revoked. The caller
	// of Build adds the check; see engine/ocsp.
	AskRevoked bool
	OCSPPeer   OCSPPeer
	// HandshakeFirst: the TLS handshake comes before INFO. With a positive HandshakeFirstFallback, a client
	// that stays silent for that long gets INFO in clear text.
	HandshakeFirst         bool
	HandshakeFirstFallback time.Duration
}

// OCSPPeer configures AskRevoked. For the durations, 0 means the default, and a negative value means none: no timeout
// of its own, no tolerance, no caching.
type OCSPPeer struct {
	Timeout          time.Duration // for an answer; default 2s, and never more than 3/4 of that of the handshake
	ClockSkew        time.Duration // between this server and the issuer; default 30s
	TTL              time.Duration // of an answer that does not say how long it holds; default 1h
	WarnOnly         bool          // log, and accept
	UnknownIsGood    bool          // accept certificates that the issuer does not know
	AllowUnreachable bool          // accept without an answer, unless the last one was that the certificate is revoked
}

// Shows reports whether o has a certificate to show.
func (o *Options) Shows() bool {
	return o.CertFile != "" || len(o.Certs) > 0 || len(o.Certificates) > 0
}

// RequestsCertificate reports whether a listener asks the other side for a certificate.
func (o *Options) RequestsCertificate() bool {
	return o.Verify || o.VerifyOptional || o.VerifyAndMap || o.CheckKnownURLs
}
