package broker

import (
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Sender is a publisher with permissions: a client, or the other end of a leaf node connection.
type Sender interface {
	// MayPublish reports whether it may publish to subj in its own account.
	MayPublish(subj []byte) bool
}

// CheckDestinations marks an API request that names destinations which its sender may not publish to (jsapi.HdrDenied).
// Only the server where a request enters knows the sender, and another one may execute it. m has been mapped. The result
// is whether m is such a request at all, marked or not: the next message to its subject has to be checked too.
func (p *Publisher) CheckDestinations(m *wire.Msg) bool {
	return len(m.Subject) > 0 && m.Subject[0] == '$' && p.checkDestinations(m)
}

func (p *Publisher) checkDestinations(m *wire.Msg) bool {
	if !jsapi.Configures(m.Subject) {
		return false
	}
	for _, d := range jsapi.Destinations(string(m.Subject), m.Body[m.Header:]) {
		if !p.senderMayPublish([]byte(d.Subject)) {
			m.Compose(nil, m.Subject, m.Reply, jsapi.Deny(m.Body[:m.Header], d.Setting), m.Body[m.Header:])
			m.Copied = true
		}
	}
	return true
}

// senderMayPublish reports whether the sender could publish to subj in the publisher's account.
func (p *Publisher) senderMayPublish(subj []byte) bool {
	if p.foreign {
		return false
	}
	from, ok := p.Origin.(Sender)
	if !ok {
		return true // the server itself, or one that has checked the request
	}
	if t := p.account.Mappings(); t != nil {
		// Permissions apply to the mapped subject. The draw is fixed, so that every server gives the same result.
		if mapped, ok := t.Map(nil, subj, 0, ""); ok && len(mapped) > 0 {
			subj = mapped
		}
	}
	return from.MayPublish(subj)
}
