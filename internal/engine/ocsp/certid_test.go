package ocsp

import (
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"
)

// TestWholeCertID: the issuer's signature on a statement about another issuer's certificate says nothing about its own
// certificate with that serial number.
func TestWholeCertID(t *testing.T) {
	var none *holder
	plain := func(*x509.Certificate) {}
	issuer, namesake := none.issue(t, "ca", plain), none.issue(t, "ca", plain)
	renamed := *issuer.cert
	renamed.RawSubject = none.issue(t, "other", plain).cert.RawSubject
	leaf, now := issuer.issue(t, "leaf", plain).cert, time.Now()
	about := func(named *x509.Certificate, hash crypto.Hash, status int) []byte {
		raw, err := ocsp.CreateResponse(named, issuer.cert, ocsp.Response{Status: status, SerialNumber: leaf.SerialNumber, ThisUpdate: now, RevokedAt: now, IssuerHash: hash}, issuer.key)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	for _, hash := range hashes {
		for _, status := range []int{ocsp.Good, ocsp.Revoked, ocsp.Unknown} {
			if a, err := read(about(issuer.cert, hash, status), leaf, issuer.cert, now); err != nil || a.Status != status {
				t.Errorf("%v, status %d: got %+v, %v", hash, status, a, err)
			}
		}
		for what, named := range map[string]*x509.Certificate{"key": namesake.cert, "name": &renamed} {
			if _, err := read(about(named, hash, ocsp.Good), leaf, issuer.cert, now); err == nil || !strings.Contains(err.Error(), "another issuer") {
				t.Errorf("%v, an issuer with another %s: %v", hash, what, err)
			}
		}
	}

	var both responseData
	for _, raw := range [][]byte{about(namesake.cert, crypto.SHA1, ocsp.Good), about(issuer.cert, crypto.SHA1, ocsp.Revoked)} {
		r, err := ocsp.ParseResponse(raw, nil)
		if err != nil {
			t.Fatal(err)
		}
		earlier := both.Responses
		if _, err := asn1.Unmarshal(r.TBSResponseData, &both); err != nil {
			t.Fatal(err)
		}
		both.Responses = append(earlier, both.Responses...)
	}
	data, err := asn1.Marshal(both)
	if err != nil {
		t.Fatal(err)
	}
	r := &ocsp.Response{Status: ocsp.Good, TBSResponseData: data}
	if err := selectStatement(r, leaf, issuer.cert); err != nil || r.Status != ocsp.Revoked {
		t.Errorf("of two statements with the same serial number: status %d, %v; want the second", r.Status, err)
	}
}
