package claims

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"

	"github.com/nats-io/jwt/v2"
)

// ErrV1 is the reason for refusing a JWT of version 1.
var ErrV1 = errors.New("the JWT has version 1, which allowed_algorithms excludes; issue it again with a current nsc, or allow ed25519")

// IsV1 reports whether a JWT is signed in the manner of version 1. The header alone does not tell, since that version's
// signature does not cover it. Version 2 is also stated in the signed body.
func IsV1(text string) bool {
	var header jwt.Header
	var body struct {
		Type string                `json:"type"` // version 2 has the type in "nats"
		Nats struct{ Version int } `json:"nats"`
	}
	parts := strings.Split(text, ".")
	if len(parts) != 3 || !decodePart(parts[0], &header) || !decodePart(parts[1], &body) {
		return false // not a JWT, which its reader reports
	}
	return strings.EqualFold(header.Algorithm, jwt.AlgorithmNkeyOld) || body.Type != "" || body.Nats.Version < 2
}

func decodePart(part string, into any) bool {
	data, err := base64.RawURLEncoding.DecodeString(part)
	return err == nil && json.Unmarshal(data, into) == nil
}
