package differ

import (
	"fmt"
	"strings"
	"time"

	"dunlin/conformance/pki"

	"github.com/nats-io/jwt/v2"
)

// issueUsers gives an account its public key, and its users their credentials.
func (a *account) issueUsers() (err error) {
	if a.id, err = pki.PublicAccount(a.name); err != nil {
		return err
	}
	for suffix, u := range a.users {
		claims := object{"pub": u.permissions["publish"], "sub": u.permissions["subscribe"]}
		if responses, ok := u.permissions["allow_responses"].(object); ok {
			claims["resp"] = object{"max": responses["max"], "ttl": time.Minute}
		}
		// The key is the same in every tenant, because it can appear in what is compared.
		if u.credentials, err = credentials(a.name, a.label+suffix, claims); err != nil {
			return fmt.Errorf("credentials of %s: %w", u.name, err)
		}
	}
	return nil
}

func credentials(account, user string, claims object) ([]byte, error) {
	token, err := pki.UserJWT(account, user, string(encoded(claims)))
	if err != nil {
		return nil, err
	}
	key, err := pki.User(user)
	if err != nil {
		return nil, err
	}
	seed, err := key.Seed()
	if err != nil {
		return nil, err
	}
	return jwt.FormatUserConfig(token, seed)
}

// issue returns the JWT of an account, for the hub or for the leaf nodes.
func (n *tenant) issue(a *account, leaf bool) (string, error) {
	var exports, imports []any
	mappings := object{}
	for _, s := range n.declared(leaf) {
		d := s.Declares
		options, _ := s.Body.(object)
		switch {
		case d.kind == mapping && d.account == a.label:
			mappings[s.Subject] = []any{object{"subject": d.to}}
		case d.exporter == a.label:
			export := object{"type": d.kind, "subject": s.Subject, "token_req": options["private"]}
			if response, ok := options["response"].(string); ok {
				export["response_type"] = strings.ToUpper(response[:1]) + response[1:]
			}
			exports = append(exports, export)
		case d.account == a.label:
			imported, err := n.claimImport(d, options)
			if err != nil {
				return "", err
			}
			imports = append(imports, imported)
		}
	}
	claims := object{"exports": exports, "imports": imports, "mappings": mappings}
	if a.streams {
		claims["limits"] = object{"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}
	}
	return pki.AccountJWT(a.name, string(encoded(claims)))
}

func (n *tenant) claimImport(d *declaration, options object) (_ object, err error) {
	exporter := n.account(d.exporter)
	imported := object{"type": d.kind, "account": exporter.id, "subject": d.wanted, "local_subject": d.to, "share": options["share"]}
	if options["private"] == true {
		activation := object{"kind": d.kind, "subject": d.wanted}
		imported["token"], err = pki.ActivationJWT(exporter.name, n.account(d.account).name, string(encoded(activation)))
	}
	return imported, err
}
