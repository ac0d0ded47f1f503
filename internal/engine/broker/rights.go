package broker

import (
	"slices"
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// Sender is a publisher with permissions: a client, or the other end of a leaf node connection.
type Sender interface {
	// MayPublish reports whether it may publish to subj in its own account.
	MayPublish(subj []byte) bool
	// Permissions returns the subjects that it may publish and subscribe to there.
	Permissions() perm.Set
}

// Rights decide where a user may make the server publish in an account.
type Rights struct {
	Account *account.Account
	Cluster string // this server's, for the mappings
	Sender  Sender // nil for the server itself, and for another one that has checked the message

	importer *Rights // the user's rights in the account from which the message came; then Sender is nil
	remote   bool    // the sender is another server, whose permissions name subjects as it sends them
}

// access is how far a user may make the server use a destination.
type access uint8

const (
	denied   access = iota
	unstored        // allowed unless a stream stores the subject, which another server may know
	granted
)

// rightsOfSender returns the rights of the user behind the current message. They are valid until the next call.
func (p *Publisher) rightsOfSender() *Rights {
	r := &p.rights
	r.Account, r.Cluster = p.account, p.Cluster
	if p.from == nil {
		r.Sender, _ = p.Origin.(Sender)
		r.remote = !p.Kind.Local()
		return r
	}
	importer := p.from.rightsOfSender()
	if importer.Account == p.account {
		return importer
	}
	r.importer, r.Cluster = importer, importer.Cluster
	return r
}

// limited reports whether there may be a subject that the user may not publish to. If not, nothing needs a check.
func (r *Rights) limited() bool {
	if r.Sender == nil {
		return r.importer != nil
	}
	set := r.Sender.Permissions()
	return set.LimitsPublishing()
}

// MayDeliver reports whether the server may send the user's responses to subj. The subject must not be reserved, and the
// user must be allowed to publish to it, or to subscribe to it while no stream stores it.
func (r *Rights) MayDeliver(subj []byte) bool {
	return !jsapi.IsReserved(string(subj)) && r.judge(&jsapi.Destination{Subject: string(subj), Use: jsapi.Responds}) != denied
}

func (r *Rights) judge(d *jsapi.Destination) access {
	subj := []byte(d.Subject)
	switch {
	case d.Use == jsapi.Requests:
		if r.mayRequest(subj) || slices.ContainsFunc(d.Instead, func(s string) bool { return r.mayRequest([]byte(s)) }) {
			return granted
		}
	case d.Use == jsapi.Publishes:
		if r.mayPublish(subj) {
			return granted
		}
	case r.importer == nil && strings.HasPrefix(d.Subject, "_INBOX"), // a pull may name any inbox, too
		r.maySendStored(subj) && (d.Use == jsapi.Responds || r.mayFill(subj)):
		return granted
	case r.mayReceive(subj, []byte(d.Queue)) && !r.stored(subj):
		return unstored
	}
	return denied
}

// maySendStored is mayPublish for the messages of a consumer. They keep their own subjects, and a bucket would store
// them under those, so permission for some of its keys is not enough.
func (r *Rights) maySendStored(subj []byte) bool {
	if !r.mayPublish(subj) {
		return false
	}
	all := jsapi.WholeBucket(subj)
	return all == nil || r.mayPublish(all)
}

// mayFill reports whether the user may publish to all subjects of the streams that store subj: a consumer's message that
// arrives there may have any of them.
func (r *Rights) mayFill(subj []byte) bool {
	may := func(to []byte) bool {
		return !slices.ContainsFunc(r.Account.Stored.Beside(string(to)), func(s string) bool { return !r.mayPublishAsIs([]byte(s)) })
	}
	return may(subj) && r.allMapped(subj, may)
}

// mayPublish reports whether the user may publish to everything that matches pattern. Mappings apply to some of the
// server's messages and not to others, so both forms of a subject count.
func (r *Rights) mayPublish(pattern []byte) bool {
	return r.mayPublishAsIs(pattern) && r.allMapped(pattern, r.mayPublishAsIs)
}

func (r *Rights) mayPublishAsIs(pattern []byte) bool {
	switch {
	case r.importer != nil:
		return r.importsService(pattern, r.importer.mayPublishAsIs)
	case r.Sender == nil:
		return true
	case subject.IsLiteral(pattern):
		return r.Sender.MayPublish(pattern)
	}
	set := r.Sender.Permissions()
	return set.CanPublishAll(pattern) && r.Sender.MayPublish(pattern) // that also knows other forms of a subject
}

// mayRequest reports whether the user could send an API request to subj, in which a wildcard is an ordinary token.
func (r *Rights) mayRequest(subj []byte) bool {
	switch {
	case r.importer != nil:
		return r.importsService(subj, r.importer.mayRequest) ||
			r.Account.Mappings().Meets(subj) && r.allMapped(subj, func(to []byte) bool { return r.importsService(to, r.importer.mayRequest) })
	case r.Sender == nil:
		return true
	case !r.Account.Mappings().Meets(subj):
		return r.Sender.MayPublish(subj)
	case r.remote: // a mapping that only removes the domain leaves the request as it is
		return r.Sender.MayPublish(subj) && r.allMapped(subj, func(to []byte) bool {
			return perm.IsControl(subj) && perm.IsControl(to) || r.Sender.MayPublish(to)
		})
	}
	return r.allMapped(subj, r.Sender.MayPublish)
}

// importsService reports whether the importer's account reaches pattern under a name that may accepts.
func (r *Rights) importsService(pattern []byte, may func([]byte) bool) bool {
	imports := r.importer.Account.Imports()
	return imports != nil && slices.ContainsFunc(imports.Services, func(im *account.ServiceImport) bool {
		return im.From == r.Account && subject.Covers(im.There(), pattern) && may(im.In(nil, pattern))
	})
}

// mayReceive reports whether the user may subscribe to everything that matches pattern.
func (r *Rights) mayReceive(pattern, queue []byte) bool {
	if r.importer != nil {
		return r.reachesImporter(pattern, queue)
	}
	if r.Sender == nil {
		return true
	}
	set := r.Sender.Permissions()
	return set.CanReceiveAll(pattern, queue)
}

// reachesImporter is mayReceive for a user of another account. Messages get there through a stream that it imports, or
// through a service that it exports.
func (r *Rights) reachesImporter(pattern, queue []byte) bool {
	if theirs := r.importer.Account.Imports(); theirs != nil {
		for _, im := range theirs.Streams {
			if im.From == r.Account && subject.Covers(im.There(), pattern) && r.importer.mayReceive(im.In(nil, pattern), queue) {
				return true
			}
		}
	}
	if ours := r.Account.Imports(); ours != nil {
		for _, im := range ours.Services {
			if im.From != r.importer.Account || !subject.Covers(im.Here(), pattern) {
				continue
			}
			if to := im.Out(nil, pattern); r.importer.mayPublish(to) || r.importer.mayReceive(to, queue) && !r.importer.stored(to) {
				return true
			}
		}
	}
	return false
}

// stored reports whether this server knows a stream that would store messages to pattern. Inboxes do not count: a
// stream that stores them expects everybody's responses.
func (r *Rights) stored(pattern []byte) bool {
	free := func(subj []byte) bool { return !r.Account.Stored.Overlap(string(subj)) }
	return !jsapi.IsInbox(pattern) && (!free(pattern) || !r.allMapped(pattern, free))
}

// mappingDraws is the number of different random numbers by which a mapping chooses among its destinations.
const mappingDraws = 100

// allMapped reports whether ok accepts everything that the account's mappings may turn subj into.
func (r *Rights) allMapped(subj []byte, ok func([]byte) bool) bool {
	t := r.Account.Mappings()
	if !t.Meets(subj) {
		return true
	}
	var to, last []byte
	for draw := range uint64(mappingDraws) {
		if to, _ = t.Map(to[:0], subj, draw, r.Cluster); len(to) > 0 && string(to) != string(last) && !ok(to) {
			return false
		}
		to, last = last, to
	}
	return true
}
