package ocsp

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/crypto/ocsp"
)

// Default settings for checks.
const (
	DefaultTimeout   = 2 * time.Second
	DefaultClockSkew = 30 * time.Second
	DefaultTTL       = time.Hour
)

// answerMax limits the size of a responder's answer: with the signer's certificate, it has about 2 KB.
const answerMax = 64 << 10

// fingerprint identifies a certificate.
type fingerprint [sha256.Size]byte

func printOf(cert *x509.Certificate) fingerprint { return sha256.Sum256(cert.Raw) }

// answer is an issuer's statement about one certificate.
type answer struct {
	*ocsp.Response
	raw   []byte
	asked time.Time // when this server sent the question; zero for a staple or an answer from disk
}

// read checks the signature of raw, and that it is about cert. For an answer that was accepted before, now is the zero
// time: its signer's certificate may have expired since.
func read(raw []byte, cert, issuer *x509.Certificate, now time.Time) (*answer, error) {
	if len(raw) > answerMax {
		return nil, fmt.Errorf("the answer has %d bytes, more than %d", len(raw), answerMax)
	}
	// With an issuer, the library refuses answers that include the certificate of an intermediate CA that signed them.
	r, err := ocsp.ParseResponseForCert(raw, cert, nil)
	if err != nil {
		return nil, err
	}
	if err := r.CheckSignatureFrom(issuer); err != nil {
		if r.Certificate == nil {
			return nil, fmt.Errorf("the issuer has not signed the answer: %w", err)
		}
		if err := mayAnswer(r.Certificate, issuer, now); err != nil {
			return nil, err
		}
	}
	if err := selectStatement(r, cert, issuer); err != nil {
		return nil, err
	}
	return &answer{Response: r, raw: raw}, nil
}

// mayAnswer fails unless issuer allows the owner of the certificate by to sign answers on its behalf.
func mayAnswer(by, issuer *x509.Certificate, now time.Time) error {
	if err := issuer.CheckSignature(by.SignatureAlgorithm, by.RawTBSCertificate, by.Signature); err != nil {
		return fmt.Errorf("the certificate that signed the answer is not from the issuer: %w", err)
	}
	if !slices.Contains(by.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) {
		return errors.New("the certificate that signed the answer was not made for this")
	}
	if !now.IsZero() && (now.Before(by.NotBefore) || now.After(by.NotAfter)) {
		return fmt.Errorf("the certificate that signed the answer is valid only from %s to %s", by.NotBefore.UTC().Format(time.RFC3339), by.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

// end is when the answer expires. ttl is for answers that do not say.
func (a *answer) end(ttl time.Duration) time.Time {
	if a.NextUpdate.IsZero() {
		return a.ThisUpdate.Add(ttl)
	}
	return a.NextUpdate
}

// current fails if the answer is not valid at now, allowing for clocks that differ by up to skew.
func (a *answer) current(now time.Time, skew, ttl time.Duration) error {
	return a.validDuring(now, now, skew, ttl)
}

// timely is current for an answer that has just arrived. It may have been made at any time since the question, and its
// times are whole seconds. Without that, no answer would be valid if skew and ttl are 0.
func (a *answer) timely(now time.Time, skew, ttl time.Duration) error {
	if a.asked.IsZero() || !a.NextUpdate.IsZero() {
		return a.current(now, skew, ttl)
	}
	return a.validDuring(a.asked.Truncate(time.Second), now, skew, ttl)
}

// validDuring fails unless the answer is valid at some time between from and to.
func (a *answer) validDuring(from, to time.Time, skew, ttl time.Duration) error {
	if a.ThisUpdate.After(to.Add(skew)) {
		return fmt.Errorf("the answer is from the future: %s", a.ThisUpdate.UTC().Format(time.RFC3339))
	}
	if end := a.end(ttl); end.Before(from.Add(-skew)) {
		return fmt.Errorf("the answer is out of date since %s", end.UTC().Format(time.RFC3339))
	}
	return nil
}

// verdict is the status as log lines and events name it.
func (a *answer) verdict() string {
	switch a.Status {
	case ocsp.Good:
		return "good"
	case ocsp.Revoked:
		return "revoked"
	}
	return "unknown"
}
