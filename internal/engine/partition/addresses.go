package partition

import (
	"strings"

	"dunlin/internal/proto/jsapi"
)

// In a cluster, streams with a domain are reachable at subjects that contain the domain. Requests without it reach them
// too, unless a nats-server in the cluster has streams: then those requests are for nats-server.

// HasDomain reports whether clients can reach the streams by their domain. A single server uses subject mappings
// instead.
func (e *Env) HasDomain() bool { return e.Net != nil && e.Domain != "" }

// prefixes returns the API prefixes that this server answers, such as "$JS.API.".
func (e *Env) prefixes() (list []string) {
	if e.HasDomain() {
		list = append(list, jsapi.Prefix(e.Domain))
	}
	if len(list) == 0 || e.Neighbour.Load() == nil {
		list = append(list, jsapi.Prefix(""))
	}
	return list
}

// CallSubject is the subject for an API call by the server itself.
func (e *Env) CallSubject(subj string) string { return e.Addresses(subj)[0] }

// Addresses returns the subjects at which messages for subj arrive. Only API and bucket subjects depend on the domain.
func (e *Env) Addresses(subj string) (list []string) {
	plain := jsapi.Prefix("")
	rest, isCall := strings.CutPrefix(subj, plain)
	if !isCall && !jsapi.InBucket(subj) {
		return []string{subj}
	}
	for _, prefix := range e.prefixes() {
		if !isCall && prefix == plain {
			prefix = ""
		}
		list = append(list, prefix+rest)
	}
	return list
}

// apiOf returns the API prefix for a source whose configuration names the prefix external.
func (e *Env) apiOf(external string) string {
	n := e.Neighbour.Load()
	switch {
	case external == "":
		return strings.TrimSuffix(e.prefixes()[0], ".")
	case n != nil && n.Domain != "" && external+"." == jsapi.Prefix(n.Domain): // only nats-server's own clients can use that prefix
		return strings.TrimSuffix(jsapi.Prefix(""), ".")
	}
	return external
}

// replyScope is the scope of the subjects at which clients acknowledge current deliveries.
func (t *Tenant) replyScope() string {
	if t.Env.ScopedAcks || t.Env.Neighbour.Load() != nil {
		return t.scope
	}
	return ""
}

// replyScopes returns the scopes at which acknowledgements are accepted, also for deliveries from before there was a
// Neighbour.
func (t *Tenant) replyScopes() []string {
	if t.scope == "" || t.Env.Neighbour.Load() != nil {
		return []string{t.scope}
	}
	return []string{"", t.scope}
}

// Neighbour is a nats-server in the same cluster that has its own streams.
type Neighbour struct {
	Name   string `json:"name"`
	Domain string `json:"domain,omitempty"`
}

// readdress moves the leader's subscriptions to the current API prefixes. It runs in the loop.
func (p *Partition) readdress() {
	p.directGets.set(false, false)
	p.directGets.updateSubs()
	l := p.leader
	if l == nil || p.ended != nil || l.p.handingOver.Load() {
		return
	}
	p.subs.subscribe(p.Assignment().Config.Subjects)
	l.unsubscribeAPI()
	l.subscribeAPI()
	for _, c := range l.consumers() {
		c.setAckPrefix()
	}
}
