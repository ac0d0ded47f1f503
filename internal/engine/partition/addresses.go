package partition

import (
	"strings"

	"dunlin/internal/proto/jsapi"
)

// In a cluster, clients reach streams with a domain at subjects that contain it. If no nats-server in the cluster has
// streams, requests without the domain reach them, too. Otherwise, those requests are for nats-server.

// HasDomain reports whether clients can reach the streams by their domain. A single server leaves that to the mappings of
// accounts.
func (e *Env) HasDomain() bool { return e.Net != nil && e.Domain != "" }

// prefixes are the prefixes of the API subjects that are served, instead of "$JS.API.".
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

// Addresses are the subjects at which messages for subj arrive, if it belongs to the API or to a bucket.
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

// apiOf is the prefix for API requests that corresponds to external in the configuration of a source.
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
	if t.Env.Neighbour.Load() != nil {
		return t.named
	}
	return ""
}

// replyScopes are the scopes at which acknowledgements are accepted, including those for deliveries from before Beside
// was called.
func (t *Tenant) replyScopes() []string {
	if t.named == "" || t.Env.Neighbour.Load() != nil {
		return []string{t.named}
	}
	return []string{"", t.named}
}

// Neighbour is a nats-server in the same cluster that has its own streams.
type Neighbour struct {
	Name   string `json:"name"`
	Domain string `json:"domain,omitempty"`
}

// readdress updates the subjects at which a stream that this server leads receives messages of clients. It runs in the
// loop.
func (p *Partition) readdress() {
	p.directGets.set(false)
	p.directGets.updateSubs()
	l := p.leader
	if l == nil || p.ended != nil || l.p.handingOver.Load() {
		return
	}
	p.subscribe(p.Assignment().Config.Subjects)
	l.unsubscribeAPI()
	l.subscribeAPI()
	for _, c := range l.consumers() {
		c.setAckPrefix()
	}
}
