package tenancy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/core/account"
	"dunlin/internal/core/claims"
	"dunlin/internal/core/mapping"
)

// Signed is an account of operator mode, in the terms of a configuration.
type Signed struct {
	*Account
	// Among are the account and all that it imports from, directly or through others.
	Among []*Account
	// Refused says which imports are not in force, and why.
	Refused []string
	// Until is when the first activation token of an import expires; zero = none does.
	Until time.Time
}

// ReadSigned describes root. find gives the other accounts, nil for one that is not known.
func ReadSigned(root *claims.Account, find func(id string) *claims.Account, now time.Time) *Signed {
	g := signedGroup{find: find, now: now, claims: make(map[string]*claims.Account), accounts: make(map[string]*Account)}
	out := &Signed{Account: g.add(root)}
	out.Among = g.order
	for _, a := range out.Among {
		for _, i := range a.Imports {
			g.activate(a, i)
		}
	}
	slices.SortFunc(out.Among, func(a, b *Account) int { return strings.Compare(a.Name, b.Name) }) // of a circle, each account sees the same import refused
	refused := make(map[any]bool)
	CheckSharing(out.Among, func(where any, format string, args ...any) {
		refused[where] = true
		if i, ok := where.(*Import); ok && slices.Contains(out.Imports, i) {
			out.Refused = append(out.Refused, fmt.Sprintf(format, args...))
		}
	})
	out.Imports = slices.DeleteFunc(slices.Clone(out.Imports), func(i *Import) bool { return refused[i] })
	for _, i := range out.Imports {
		if end := claims.ActivationEnds(i.signed); len(i.activated) > 0 && !end.IsZero() && (out.Until.IsZero() || end.Before(out.Until)) {
			out.Until = end
		}
	}
	return out
}

type signedGroup struct {
	find     func(id string) *claims.Account
	now      time.Time
	claims   map[string]*claims.Account
	accounts map[string]*Account
	order    []*Account
}

// add describes root and what it imports from.
func (g *signedGroup) add(root *claims.Account) *Account {
	waiting := []*claims.Account{root}
	for len(waiting) > 0 {
		c := waiting[0]
		waiting = waiting[1:]
		if g.claims[c.Subject] != nil {
			continue
		}
		a := fromClaims(c)
		g.claims[c.Subject], g.accounts[c.Subject] = c, a
		g.order = append(g.order, a)
		for _, i := range c.Imports {
			if next := g.find(i.Account); next != nil && g.claims[i.Account] == nil {
				waiting = append(waiting, next)
			}
		}
	}
	return g.accounts[root.Subject]
}

// activate finds the exports that the token of i opens to a.
func (g *signedGroup) activate(a *Account, i *Import) {
	from := g.accounts[i.Account]
	if from == nil || i.signed.Token == "" {
		return
	}
	for _, x := range from.Exports {
		if x.Service == i.Service && x.signed.TokenReq && g.claims[i.Account].Activates(a.Name, i.signed, x.signed, g.now) {
			i.activated = append(i.activated, x)
		}
	}
}

// limitIn is a limit of a JWT, where -1 is none and 0 allows nothing.
func limitIn(n int64) int64 {
	switch {
	case n == 0:
		return account.Nothing
	case n < 0:
		return 0
	}
	return n
}

func fromClaims(c *claims.Account) *Account {
	l := &c.Limits
	a := &Account{
		Name: c.Subject, MaxConnections: limitIn(l.Conn), MaxSubscriptions: limitIn(l.Subs), MaxPayload: limitIn(l.Payload), MaxLeafNodes: limitIn(l.LeafNodeConn),
		JetStream: streamsFromClaims(l),
	}
	if t := c.Trace; t != nil {
		a.TraceDest, a.TraceSampling = string(t.Destination), t.Sampling
	}
	for from, to := range c.Mappings {
		r := mapping.Rule{Source: string(from)}
		for _, m := range to {
			r.Destinations = append(r.Destinations, mapping.Destination{Subject: string(m.Subject), Weight: m.GetWeight(), Cluster: m.Cluster})
		}
		a.Mappings = append(a.Mappings, r)
	}
	slices.SortFunc(a.Mappings, func(x, y mapping.Rule) int { return strings.Compare(x.Source, y.Source) })
	for _, x := range c.Exports {
		a.Exports = append(a.Exports, exportFromClaims(x))
	}
	for _, i := range c.Imports {
		a.Imports = append(a.Imports, importFromClaims(i))
	}
	a.ResolveHashes()
	return a
}

func exportFromClaims(x *jwt.Export) *Export {
	out := &Export{
		Subject: string(x.Subject), Service: x.IsService(), TokenPosition: int(x.AccountTokenPosition), Threshold: x.ResponseThreshold,
		AllowTrace: x.AllowTrace, signed: x,
	}
	switch x.ResponseType {
	case jwt.ResponseTypeStream:
		out.Response = ResponseStream
	case jwt.ResponseTypeChunked:
		out.Response = ResponseChunked
	}
	if x.Latency != nil {
		out.Latency = &Latency{Subject: string(x.Latency.Results), Sampling: int(x.Latency.Sampling)}
	}
	return out
}

// importFromClaims turns a service around: there, the subject of an import is that of the account that
// publishes first, which is the importing account.
func importFromClaims(i *jwt.Import) *Import {
	out := &Import{
		Account: i.Account, Subject: string(i.Subject), Service: i.IsService(), To: string(i.LocalSubject), Share: i.Share, AllowTrace: i.AllowTrace,
		signed: i,
	}
	switch to := i.GetTo(); {
	case i.LocalSubject != "" || to == "":
	case i.IsService():
		out.Subject, out.To = to, string(i.Subject)
	default:
		out.Prefix = to
	}
	return out
}

func streamsFromClaims(l *jwt.OperatorLimits) *AccountStreams {
	if !l.IsJSEnabled() {
		return nil
	}
	if len(l.JetStreamTieredLimits) > 0 {
		out := &AccountStreams{Tiers: make(map[string]*AccountStreams)}
		for name, tier := range l.JetStreamTieredLimits {
			out.Tiers[name] = streamsOf(&tier)
		}
		return out
	}
	return streamsOf(&l.JetStreamLimits)
}

func streamsOf(j *jwt.JetStreamLimits) *AccountStreams {
	return &AccountStreams{
		MaxMemory: limitIn(j.MemoryStorage), MaxStorage: limitIn(j.DiskStorage), MaxStreams: int(j.Streams), MaxConsumers: int(j.Consumer),
		MaxAckPending: int(j.MaxAckPending), MemoryStreamBytes: j.MemoryMaxStreamBytes, StorageStreamBytes: j.DiskMaxStreamBytes,
		MaxBytesRequired: j.MaxBytesRequired,
	}
}
