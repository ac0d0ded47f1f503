package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/coreos/go-oidc/v3/oidc"
)

// pageMax limits the size of what an issuer publishes.
const pageMax = 1 << 20

// errDown means that the issuer's web server does not respond as it should.
var errDown = errors.New("the issuer does not answer")

// keySet is the keys that an issuer published at one time. It is immutable.
type keySet struct {
	oidc.KeySet
	texts map[string]bool // each key as text
}

// fetchKeys requests the current keys of the issuer at url.
func fetchKeys(ctx context.Context, client *http.Client, url string) (*keySet, error) {
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, client), url)
	if err != nil {
		return nil, err
	}
	var at struct {
		Keys string `json:"jwks_uri"`
	}
	if err := p.Claims(&at); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.Keys, nil)
	if err != nil {
		return nil, fmt.Errorf("the issuer's jwks_uri: %w", err)
	}
	req.Header.Set("Cache-Control", "no-cache")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	return parseKeys(body, at.Keys)
}

// parseKeys reads the page of keys that was found at url. An empty list is valid, and withdraws all keys.
func parseKeys(body []byte, url string) (*keySet, error) {
	var list struct {
		Keys []map[string]any `json:"keys"`
	}
	if json.Unmarshal(body, &list) != nil || list.Keys == nil {
		return nil, fmt.Errorf("%w: %s is not a list of keys", errDown, url)
	}
	// go-oidc only reads keys over HTTP, and would fetch them again for every token with an unknown key.
	fixed := oidc.ClientContext(context.Background(), &http.Client{Transport: page(body)})
	set := &keySet{KeySet: oidc.NewRemoteKeySet(fixed, url), texts: make(map[string]bool)}
	for _, key := range list.Keys {
		set.texts[fmt.Sprint(key)] = true // sorted by name
	}
	return set, nil
}

// lacksAny reports whether a key of old is missing from s.
func (s *keySet) lacksAny(old *keySet) bool {
	for text := range old.texts {
		if !s.texts[text] {
			return true
		}
	}
	return false
}

// page responds to every request with its content.
type page []byte

// RoundTrip implements http.RoundTripper.
func (p page) RoundTrip(req *http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: http.StatusOK, Status: "200 OK", Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Request: req,
		Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(bytes.NewReader(p)), ContentLength: int64(len(p)),
	}, nil
}

// strict turns everything but a complete page of limited size into errDown, including redirects.
type strict struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (s strict) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := s.RoundTripper.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDown, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: %s for %s", errDown, resp.Status, req.URL.Path)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, pageMax+1))
	if err == nil && len(body) > pageMax {
		err = fmt.Errorf("more than %d bytes", pageMax)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDown, err)
	}
	return page(body).RoundTrip(req)
}
