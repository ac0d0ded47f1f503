package oidc

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/authn"
)

// algorithms only contains those with a public key. With others, anybody who can read the issuer's pages could sign
// tokens.
var algorithms = []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA}

// Verifier implements authn.Tokens.
type Verifier struct {
	entries []*authn.OIDC
	issuers map[string]*issuer
}

var _ authn.Tokens = (*Verifier)(nil)

// Host is what a Verifier needs from its server.
type Host struct {
	Group *task.Group
	Log   *slog.Logger
	// Withdrawn is called when an issuer has withdrawn a key, so that the tokens of all connections are checked again.
	Withdrawn func()
}

// New prepares entries without contacting any issuer. It keeps what old, which may be nil, knows about the same
// issuers.
func New(entries []*authn.OIDC, old *Verifier, host Host) (*Verifier, error) {
	v := &Verifier{entries: entries, issuers: make(map[string]*issuer)}
	for _, e := range entries {
		var ca []byte
		if e.CAFile != "" {
			var err error
			if ca, err = os.ReadFile(e.CAFile); err != nil {
				return nil, fmt.Errorf("authorization.oidc.ca_file: %w", err)
			}
		}
		if old != nil && old.issuers[e.Issuer] != nil && bytes.Equal(old.issuers[e.Issuer].ca, ca) {
			v.issuers[e.Issuer] = old.issuers[e.Issuer]
			continue
		}
		cfg := &tls.Config{MinVersion: tls.VersionTLS12}
		if ca != nil {
			cfg.RootCAs = x509.NewCertPool()
			if !cfg.RootCAs.AppendCertsFromPEM(ca) {
				return nil, fmt.Errorf("authorization.oidc.ca_file: %s has no certificate", e.CAFile)
			}
		}
		v.issuers[e.Issuer] = newIssuer(host, e.Issuer, ca, cfg)
	}
	return v, nil
}

// Retire stops refreshing the keys that v does not share with its successor. Either may be nil.
func (v *Verifier) Retire(next *Verifier) {
	if v == nil {
		return
	}
	for url, i := range v.issuers {
		if next == nil || next.issuers[url] != i {
			i.retire()
		}
	}
}

// Issuer implements authn.Tokens. If several entries have the same issuer, the audience decides.
func (v *Verifier) Issuer(text string) (found *authn.OIDC) {
	parts := strings.Split(text, ".")
	if len(parts) != 3 {
		return nil
	}
	body, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return nil
	}
	var says struct {
		Issuer   string `json:"iss"`
		Audience any    `json:"aud"`
	}
	if json.Unmarshal(body, &says) != nil {
		return nil
	}
	for _, e := range v.entries {
		if e.Issuer != says.Issuer {
			continue
		}
		list, _ := says.Audience.([]any)
		if says.Audience == any(e.Audience) || slices.Contains(list, any(e.Audience)) {
			return e
		}
		if found == nil {
			found = e
		}
	}
	return found
}

// Verify implements authn.Tokens.
func (v *Verifier) Verify(ctx context.Context, from *authn.OIDC, text string) (map[string]any, error) {
	seen := &watched{KeySet: v.issuers[from.Issuer]}
	token, err := oidc.NewVerifier(from.Issuer, seen, &oidc.Config{ClientID: from.Audience, SupportedSigningAlgs: algorithms}).Verify(ctx, text)
	if seen.err != nil {
		err = seen.err
	}
	if err != nil {
		return nil, later(err)
	}
	var found map[string]any
	err = token.Claims(&found) // has to run before found is read, which a single return statement would not guarantee
	return found, err
}

// later marks errors that are not the client's fault.
func later(err error) error {
	if errors.Is(err, errDown) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w; %w", err, authn.ErrLater)
	}
	return err
}

// watched remembers why keys could not be fetched, which go-oidc only returns as text.
type watched struct {
	oidc.KeySet
	err error
}

// VerifySignature implements oidc.KeySet.
func (w *watched) VerifySignature(ctx context.Context, text string) (payload []byte, err error) {
	payload, w.err = w.KeySet.VerifySignature(ctx, text)
	return payload, w.err
}
