package ocsp

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"golang.org/x/crypto/ocsp"
)

// Serial numbers are only unique for one issuer, and the same key may sign answers for several. x/crypto/ocsp picks a
// statement by the serial number alone, and does not show the rest of its CertID. The types are those of RFC 6960, 4.2.1.

type responseData struct {
	Version     int `asn1:"optional,default:0,explicit,tag:0"`
	ResponderID asn1.RawValue
	ProducedAt  time.Time `asn1:"generalized"`
	Responses   []singleResponse
}

type singleResponse struct {
	CertID     certID
	Status     asn1.RawValue    // its tag is ocsp.Good, ocsp.Revoked or ocsp.Unknown
	ThisUpdate time.Time        `asn1:"generalized"`
	NextUpdate time.Time        `asn1:"generalized,explicit,tag:0,optional"`
	Extensions []pkix.Extension `asn1:"explicit,tag:1,optional"`
}

type certID struct {
	Hash              pkix.AlgorithmIdentifier
	NameHash, KeyHash []byte // of the issuer
	Serial            *big.Int
}

// hashes are the algorithms of a certID, by their object identifiers.
var hashes = map[string]crypto.Hash{
	"1.3.14.3.2.26": crypto.SHA1, "2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384, "2.16.840.1.101.3.4.2.3": crypto.SHA512,
}

// names reports whether id stands for cert.
func (id *certID) names(cert, issuer *x509.Certificate) bool {
	hash, known := hashes[id.Hash.Algorithm.String()]
	if !known || id.Serial.Cmp(cert.SerialNumber) != 0 {
		return false
	}
	der, err := ocsp.CreateRequest(cert, issuer, &ocsp.RequestOptions{Hash: hash})
	if err != nil {
		return false
	}
	want, err := ocsp.ParseRequest(der)
	return err == nil && bytes.Equal(id.NameHash, want.IssuerNameHash) && bytes.Equal(id.KeyHash, want.IssuerKeyHash)
}

// selectStatement sets the status and the period of r to those of its statement about cert.
func selectStatement(r *ocsp.Response, cert, issuer *x509.Certificate) error {
	var data responseData
	if _, err := asn1.Unmarshal(r.TBSResponseData, &data); err != nil {
		return fmt.Errorf("the answer is malformed: %w", err)
	}
	at := slices.IndexFunc(data.Responses, func(s singleResponse) bool { return s.CertID.names(cert, issuer) })
	if at < 0 {
		return errors.New("the answer is about a certificate with the same serial number from another issuer")
	}
	s := &data.Responses[at]
	if s.Status.Class != asn1.ClassContextSpecific || s.Status.Tag > ocsp.Unknown || slices.ContainsFunc(s.Extensions, func(e pkix.Extension) bool { return e.Critical }) {
		return errors.New("the answer has a status or a critical extension that is not supported")
	}
	r.Status, r.ThisUpdate, r.NextUpdate = s.Status.Tag, s.ThisUpdate, s.NextUpdate
	return nil
}
