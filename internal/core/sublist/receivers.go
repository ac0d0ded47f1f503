package sublist

import "slices"

// Listens reports whether anybody subscribes to a subject.
func (t *Table) Listens(subj string) bool {
	var r Result
	t.Match([]byte(subj), &r)
	return !r.Empty()
}

// HasReceiver reports whether a subscriber has asked for a deliver subject by name, in the given queue group or in none.
// A wildcard subscription does not count: a client that only watches the traffic must not consume messages that are
// kept for another one.
func (t *Table) HasReceiver(subj, group string) bool {
	return t.HasLiteral(subj, group) || group == "" && t.assumesInterest(subj)
}

// assumesInterest reports whether subj is sent to a cluster that does not announce its plain subscriptions, as with
// nats-server before 2.9. The gateway of such a cluster is among the peers, instead of among the other clusters.
func (t *Table) assumesInterest(subj string) bool {
	var r Result
	t.Match([]byte(subj), &r)
	return slices.ContainsFunc(r.Peers, func(s *Sub) bool {
		_, gateway := s.Sink.(FarSink)
		return gateway
	})
}
