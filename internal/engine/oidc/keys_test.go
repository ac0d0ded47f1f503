package oidc

import (
	"errors"
	"testing"
)

// TestParseKeys: a page that is not a list of keys, such as a proxy's error page, does not withdraw any key.
func TestParseKeys(t *testing.T) {
	for body, valid := range map[string]bool{
		`{"keys":[]}`: true, `{"keys":[{"kty":"RSA"}]}`: true,
		``: false, `<html>`: false, `{"error":"maintenance"}`: false, `{"keys":null}`: false, `{"keys":[1]}`: false,
	} {
		if _, err := parseKeys([]byte(body), "https://issuer.test/keys"); errors.Is(err, errDown) == valid {
			t.Errorf("%q: %v, want valid: %t", body, err, valid)
		}
	}
}
