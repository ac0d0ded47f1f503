package broker

import (
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
)

// Users choose many of the subjects that the server publishes to: reply subjects, deliver subjects, dead letters,
// republish and trace destinations. The user's rights are checked when a destination is chosen (destinations.go), but
// mappings, imports and older configurations can lead anywhere. So none of these messages may reach a control subject
// (perm.IsControl). The publishing server enforces this, because on another server they look like a client's messages.

// nobody is the match of a subject that the publisher may not reach. It is never written.
var nobody sublist.Hit

// Lookup says what subj reaches and keeps the user's note of it. The result is
// valid until the next call of Lookup or Publish. Without MayControl, a control subject reaches nobody.
func (p *Publisher) Lookup(subj []byte) *sublist.Hit {
	if !p.MayControl && perm.IsControl(subj) {
		return &nobody
	}
	return p.cache.Lookup(&p.account.Subs, subj)
}
