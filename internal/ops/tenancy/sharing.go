package tenancy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/proto/subject"
)

// Export lets other accounts import a subject.
type Export struct {
	Subject  string
	Service  bool     // this account answers requests; otherwise it publishes a stream
	Accounts []string // that may import it; none = every account
	// TokenPosition is that of a wildcard in Subject, from 1, that must be the importing account's
	// name; 0 = none.
	TokenPosition int

	// Of a service.
	Response   Response
	Threshold  time.Duration // within which the service answers; default 2 minutes
	Latency    *Latency      // nil: not measured
	AllowTrace bool          // message traces continue in this account

	signed *jwt.Export // where it comes from in operator mode
}

// Response is how a service answers.
type Response uint8

// The types of response.
const (
	ResponseSingle  Response = iota
	ResponseStream           // several answers, the last one empty
	ResponseChunked          // one answer in parts, the last one empty
)

// Latency publishes how long a service takes.
type Latency struct {
	Subject  string
	Sampling int // percent of the requests; 0 = those with a sampling header
}

// Import is a subject of another account that this one uses.
type Import struct {
	Account, Subject string // there
	Service          bool
	// To is the subject here, "" = the same; $1 is what the first wildcard of Subject matches.
	// Prefix stands before the subject of a stream instead.
	To, Prefix string
	Share      bool // the service is given details of the requester
	AllowTrace bool // of a stream: message traces continue in this account

	signed    *jwt.Import // where it comes from in operator mode
	activated []*Export   // that demand a token, which it has
}

// Here is the subject in the importing account.
func (i *Import) Here() string {
	switch {
	case i.To != "":
		return i.To
	case i.Prefix != "" && !i.Service:
		return strings.TrimSuffix(i.Prefix, ".") + "." + i.Subject
	}
	return i.Subject
}

// checkName compiles the import as the server will.
func (i *Import) checkName() (err error) {
	switch {
	case i.Service:
		_, err = account.NewService(nil, i.Subject, i.Here(), nil)
	case i.To != "" && i.Prefix != "":
		err = errors.New("it has both to and prefix; expected one of them")
	case i.To == "" && !subject.IsLiteral(i.Prefix):
		err = fmt.Errorf("the prefix %q has wildcards", i.Prefix)
	default:
		_, err = account.NewStream(nil, i.Subject, i.Here())
	}
	return err
}

// sharing checks exports and imports across accounts. Streams and services are independent: each
// import is checked against the earlier ones of its kind.
type sharing struct {
	accounts map[string]*Account
	// fail reports a mistake in an *Export, *Import or *Latency.
	fail  func(where any, format string, args ...any)
	taken map[*Account][]*Import // the valid ones
}

// CheckSharing checks the exports and imports of accounts, and calls fail with the *Export, *Import or *Latency that is wrong.
func CheckSharing(list []*Account, fail func(where any, format string, args ...any)) {
	if !slices.ContainsFunc(list, func(a *Account) bool { return len(a.Exports)+len(a.Imports) > 0 }) {
		return
	}
	s := &sharing{accounts: make(map[string]*Account, len(list)), fail: fail, taken: make(map[*Account][]*Import)}
	for _, a := range list {
		s.accounts[a.Name] = a
	}
	for _, a := range list {
		for _, x := range a.Exports {
			s.export(x)
		}
	}
	for _, a := range list {
		seen := make(map[string]bool)
		for _, i := range a.Imports {
			if s.imports(a, i, seen) {
				s.taken[a] = append(s.taken[a], i)
			}
		}
	}
}

func kindOf(service bool) string {
	if service {
		return "service"
	}
	return "stream"
}

func (s *sharing) export(x *Export) {
	if err := (mapping.Accounts{}).Check(x.Subject); err != nil {
		s.fail(x, "%s %q cannot be exported: %v", kindOf(x.Service), x.Subject, err)
	}
	for _, name := range x.Accounts {
		if s.accounts[name] == nil {
			s.fail(x, "the export of %s %q names the account %q, which is not defined", kindOf(x.Service), x.Subject, name)
		}
	}
	if x.TokenPosition > 0 {
		tokens := strings.Split(x.Subject, ".")
		if x.TokenPosition > len(tokens) || tokens[x.TokenPosition-1] != "*" {
			s.fail(x, "account_token_position is %d; expected the position of a * in %q", x.TokenPosition, x.Subject)
		}
	}
	if x.Latency != nil && !subject.ValidLiteral(x.Latency.Subject) {
		s.fail(x.Latency, "latency of %q goes to %q; expected a subject without wildcards", x.Subject, x.Latency.Subject)
	}
}

// imports reports whether a can import i.
func (s *sharing) imports(a *Account, i *Import, seen map[string]bool) bool {
	what := kindOf(i.Service)
	from := s.accounts[i.Account]
	if from == nil {
		s.fail(i, "account %q, from which %s %q is imported, is not defined", i.Account, what, i.Subject)
		return false
	}
	if err := (mapping.Accounts{}).Check(i.Subject, i.To, i.Prefix); err != nil {
		s.fail(i, "%s %q cannot be imported: %v", what, i.Subject, err)
		return false
	}
	if from.ExportFor(a.Name, i) == nil {
		s.fail(i, "%s %q cannot be imported: account %q does not export it to %q", what, i.Subject, i.Account, a.Name)
		return false
	}
	if err := i.checkName(); err != nil {
		s.fail(i, "%s %q of account %q cannot be imported under that name: %v", what, i.Subject, i.Account, err)
		return false
	}
	same := i.Subject // of two streams, whatever they are called here
	if i.Service {
		same = i.Here()
	}
	id := what + " " + i.Account + " " + same
	if seen[id] {
		s.fail(i, "%s %q is imported from account %q twice; expected different subjects", what, same, i.Account)
		return false
	}
	seen[id] = true
	if s.comesBack(a, i, from) {
		s.fail(i, "the import of %s %q from account %q leads in a circle back to account %q", what, i.Subject, i.Account, a.Name)
		return false
	}
	return true
}

// ExportFor is the export that lets the account named importer have i, nil if there is none.
// Exports of the very subject that is imported decide alone, whatever wider ones allow.
func (a *Account) ExportFor(importer string, i *Import) *Export {
	exact := slices.ContainsFunc(a.Exports, func(x *Export) bool { return x.Service == i.Service && x.Subject == i.Subject })
	for _, x := range a.Exports {
		if x.Service != i.Service || exact && x.Subject != i.Subject || !subject.Covers(x.Subject, i.Subject) {
			continue
		}
		if at := x.TokenPosition; at > 0 {
			if tokens := strings.Split(i.Subject, "."); at <= len(tokens) && tokens[at-1] == importer {
				return x
			}
			continue
		}
		if x.signed != nil && x.signed.TokenReq {
			if slices.Contains(i.activated, x) {
				return x
			}
			continue
		}
		if slices.Contains(x.Accounts, importer) || len(x.Accounts) == 0 && !a.restricts(x) {
			return x
		}
	}
	return nil
}

// restricts reports whether another export of the same subject names the accounts that may
// import it. That holds for all of them.
func (a *Account) restricts(x *Export) bool {
	return slices.ContainsFunc(a.Exports, func(o *Export) bool {
		return o.Service == x.Service && o.Subject == x.Subject && len(o.Accounts) > 0
	})
}

// comesBack reports whether the import i of account a leads back to an account on its way.
func (s *sharing) comesBack(a *Account, i *Import, from *Account) bool {
	starts := []string{i.Here(), i.Subject}
	if i.Service {
		starts = []string{withWildcards(i.Here())}
	}
	return slices.ContainsFunc(starts, func(subj string) bool {
		return s.circle(from, i.Service, subj, map[*Account]bool{a: true})
	})
}

// circle follows the imports of account at that overlap subj. It finds the same circles as
// nats-server, so that the same files are valid: services are compared by their subjects in the
// exporting account, streams by those in the importing one.
func (s *sharing) circle(at *Account, service bool, subj string, passed map[*Account]bool) bool {
	if !service && !slices.ContainsFunc(at.Exports, func(x *Export) bool { return !x.Service && subject.Covers(x.Subject, subj) }) {
		return false
	}
	for _, i := range s.taken[at] {
		local := withWildcards(i.Here())
		compared := local
		if service {
			compared = i.Subject
		}
		if i.Service != service || !subject.Overlap(subj, compared) {
			continue
		}
		next := s.accounts[i.Account]
		if passed[next] {
			return true
		}
		passed[at] = true
		onward := subj
		if subject.Covers(subj, local) {
			onward = local
		}
		if s.circle(next, service, onward, passed) {
			return true
		}
	}
	return false
}

// withWildcards is a subject with * in the place of $1 and {{wildcard(1)}}.
func withWildcards(s string) string {
	tokens := strings.Split(s, ".")
	for i, t := range tokens {
		if len(t) > 1 && t[0] == '$' && '1' <= t[1] && t[1] <= '9' || strings.HasPrefix(t, "{{") {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}
