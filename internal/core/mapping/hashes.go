package mapping

import (
	"errors"
	"strings"

	"dunlin/internal/proto/jsapi"
)

// Accounts names the accounts whose hashes a subject may contain. Unlike the functions of a transform, these are
// replaced once, before the subject is used. An empty name means that the function is not available.
type Accounts struct {
	Own        string // {{account-hash()}}
	Exporter   string // {{account-hash-import()}}
	LeafRemote string // {{account-hash-leaf-remote()}}: the account at the other end of a leaf node connection
}

var (
	ownHash        = function("[aA]ccount-[hH]ash")
	exporterHash   = function("[aA]ccount-[hH]ash-[iI]mport")
	leafRemoteHash = function("[aA]ccount-[hH]ash-[lL]eaf-[rR]emote")

	errUnavailable = errors.New("function is not available in this context")
)

// hash returns what replaces a token: the token itself, unless it is one of these functions.
func (a Accounts) hash(token string) (string, error) {
	if !isCall(token) {
		return token, nil
	}
	name, call := a.Own, ownHash.FindStringSubmatch(token)
	if call == nil {
		name, call = a.Exporter, exporterHash.FindStringSubmatch(token)
	}
	if call == nil {
		name, call = a.LeafRemote, leafRemoteHash.FindStringSubmatch(token)
	}
	switch {
	case call == nil:
		return token, nil
	case strings.TrimSpace(call[1]) != "":
		return token, destinationError(errMany, token)
	case name == "":
		return token, destinationError(errUnavailable, token)
	}
	return jsapi.Hash(name), nil
}

// Resolve replaces the functions in subj that are available. The others stay, and Check reports them.
func (a Accounts) Resolve(subj string) string {
	if !strings.Contains(subj, "{{") {
		return subj
	}
	tokens := strings.Split(subj, ".")
	for i, token := range tokens {
		tokens[i], _ = a.hash(token) // with an error, it is the token itself
	}
	return strings.Join(tokens, ".")
}

// ResolveAll is Resolve for a list, which it does not change.
func (a Accounts) ResolveAll(subjects []string) (resolved []string) {
	for _, subj := range subjects {
		resolved = append(resolved, a.Resolve(subj))
	}
	return resolved
}

// ResolveRule is Resolve for all subjects of r.
func (a Accounts) ResolveRule(r *Rule) {
	r.Source = a.Resolve(r.Source)
	for i := range r.Destinations {
		r.Destinations[i].Subject = a.Resolve(r.Destinations[i].Subject)
	}
}

// Check returns an error for the first function in subjects that Resolve would leave.
func (a Accounts) Check(subjects ...string) error {
	for _, subj := range subjects {
		for token := range strings.SplitSeq(subj, ".") {
			if _, err := a.hash(token); err != nil {
				return err
			}
		}
	}
	return nil
}
