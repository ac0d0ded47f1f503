package pki

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// OperatorJWT returns the JWT of the only operator. It never changes, because a server would refuse a reload with a
// different one.
var OperatorJWT = sync.OnceValues(func() (string, error) {
	kp, err := keyOf(nkeys.PrefixByteOperator, "operator")
	if err != nil {
		return "", err
	}
	id, err := kp.PublicKey()
	if err != nil {
		return "", err
	}
	return jwt.NewOperatorClaims(id).Encode(kp)
})

// PublicAccount returns the public key of an account, or of one of its signing keys.
func PublicAccount(name string) (string, error) {
	kp, err := keyOf(nkeys.PrefixByteAccount, name)
	if err != nil {
		return "", err
	}
	return kp.PublicKey()
}

// AccountJWT returns the JWT of an account without limits. claims is the JSON of its "nats" part, which overrides the
// defaults.
func AccountJWT(name, claims string) (string, error) {
	operator, err := keyOf(nkeys.PrefixByteOperator, "operator")
	if err != nil {
		return "", err
	}
	id, err := PublicAccount(name)
	if err != nil {
		return "", err
	}
	c := jwt.NewAccountClaims(id)
	c.Name = name
	if err := change(&c.Account, claims); err != nil {
		return "", fmt.Errorf("claims of account %s: %w", name, err)
	}
	return c.Encode(operator)
}

// UserJWT returns the JWT of a user, modified by claims. account is ACC, or ACC+KEY with a signing key.
func UserJWT(account, name, claims string) (string, error) {
	of, key, signed := strings.Cut(account, "+")
	if !signed {
		key = of
	}
	signer, err := keyOf(nkeys.PrefixByteAccount, key)
	if err != nil {
		return "", err
	}
	id, err := PublicUser(name)
	if err != nil {
		return "", err
	}
	c := jwt.NewUserClaims(id)
	if c.Name = name; signed {
		if c.IssuerAccount, err = PublicAccount(of); err != nil {
			return "", err
		}
	}
	if err := change(&c.User, claims); err != nil {
		return "", fmt.Errorf("claims of user %s: %w", name, err)
	}
	return c.Encode(signer)
}

// ActivationJWT returns the token with which an account may import a private export of another one.
func ActivationJWT(exporter, importer, claims string) (string, error) {
	signer, err := keyOf(nkeys.PrefixByteAccount, exporter)
	if err != nil {
		return "", err
	}
	id, err := PublicAccount(importer)
	if err != nil {
		return "", err
	}
	c := jwt.NewActivationClaims(id)
	if err := change(&c.Activation, claims); err != nil {
		return "", fmt.Errorf("claims of an activation for %s: %w", importer, err)
	}
	return c.Encode(signer)
}

// accountKey matches A(NAME), which stands for the public key of an account in claims.
var accountKey = regexp.MustCompile(`A\((\w+)\)`)

func change(into any, claims string) (err error) {
	if claims == "" {
		return nil
	}
	claims = accountKey.ReplaceAllStringFunc(claims, func(m string) string {
		id, wrong := PublicAccount(m[2 : len(m)-1])
		err = errors.Join(err, wrong)
		return id
	})
	return errors.Join(err, json.Unmarshal([]byte(claims), into))
}
