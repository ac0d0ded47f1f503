package account

import (
	"slices"

	"dunlin/internal/core/sublist"
)

// Listens reports whether anybody subscribes to a subject.
func (a *Account) Listens(subj string) bool {
	var r sublist.Result
	a.Subs.Match([]byte(subj), &r)
	return !r.Empty()
}

// HasReceiver reports whether a subscriber has asked for a deliver subject by name, in the given queue group or in none.
// A wildcard subscription does not count: a client that only watches the traffic must not consume messages that are
// kept for another one.
func (a *Account) HasReceiver(subj, group string) bool {
	return a.Subs.HasLiteral(subj, group) || group == "" && a.assumesInterest(subj)
}

// assumesInterest reports whether subj is sent to a cluster that does not announce its plain subscriptions, as with
// nats-server before 2.9. The gateway of such a cluster is among the peers, instead of among the other clusters.
func (a *Account) assumesInterest(subj string) bool {
	var r sublist.Result
	a.Subs.Match([]byte(subj), &r)
	return slices.ContainsFunc(r.Peers, func(s *sublist.Sub) bool {
		_, gateway := s.Sink.(sublist.FarSink)
		return gateway
	})
}
