package leafnode

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/proto/routewire"
)

// rights define what may pass on a connection. They are immutable.
type rights struct {
	in, out *filter // messages that may come in and go out
	// here is the part of in that this server's configuration demands, and not the other side. Only that part applies to
	// subjects that a message gets, or names as a destination, on this side.
	here    *filter
	replies *perm.Responses // for replies that may come in although in does not allow them
	answers *perm.Responses // the same for replies that go out
	streams bool            // both sides have some
	apart   bool            // JetStream calls without a domain stay on their side
}

// separate decides what stays on its side of a connection of this kind, in an account. other means that the other side
// has streams.
//
// A leaf node without streams uses those of its hub. The opposite is not the default, because a hub has many leaf nodes,
// and each would execute the calls of all others. As in nats-server, an empty default domain lets everything pass.
func (r *rights) separate(cfg *Config, account string, kind forward.Kind, other bool) {
	if domain, ok := cfg.DefaultDomains[account]; ok && domain == "" {
		return
	}
	r.streams = cfg.Streams && other
	if kind == forward.Leaf {
		r.apart = other
	} else {
		r.apart = r.streams || cfg.Info.JetStream || cfg.DefaultDomains[account] != "" // then all calls get a domain here
	}
}

// private reports whether the messages of subj, or all that a subscription to it matches, must stay on their side. If
// the leaf node has streams, this includes JetStream calls: each side is reached at $JS.<domain>.API. If both sides have
// streams, it also includes what they store for their MQTT clients.
func (r *rights) private(subj []byte) bool {
	if isOrdinary(subj) {
		return false
	}
	subj = withoutWays(subj)
	if r.streams && isMQTTState(subj) {
		return true
	}
	if r.apart {
		for _, prefix := range [...]string{"$JS.API.", "$KV.", "$OBJ."} {
			if bytes.HasPrefix(subj, []byte(prefix)) {
				return true
			}
		}
	}
	return string(subj) == "$SYS.REQ.USER.INFO"
}

// ofUser returns the rights of a leaf node that has logged in with p: it may send what the user may publish, and
// receives what the user may subscribe to. denied is what it does not want to receive.
func ofUser(home string, p *perm.Permissions, denied []string) (r rights, err error) {
	if p == nil {
		p = &perm.Permissions{}
	}
	publish := p.Publish
	if p.Responses != nil {
		r.replies = p.Responses
		if publish == nil || publish.Allow == nil { // only replies
			none := perm.Subjects{Allow: []string{}}
			if publish != nil {
				none.Deny = publish.Deny
			}
			publish = &none
		}
	}
	if r.in, err = newFilter(home, publish); err != nil {
		return r, err
	}
	r.here = r.in
	r.out, err = newFilter(home, p.Subscribe, &perm.Subjects{Deny: denied})
	return r, err
}

// ofHub returns the rights on a connection to a hub that has sent info. imports and exports are the deny lists of the
// remote.
func ofHub(home string, info *routewire.LeafInfo, imports, exports []string) (r rights, err error) {
	if r.in, err = newFilter(home, subjectsOf(info.Import), &perm.Subjects{Deny: imports}); err != nil {
		return r, err
	}
	if r.here, err = newFilter(home, &perm.Subjects{Deny: imports}); err != nil {
		return r, err
	}
	if info.Answers != 0 {
		r.answers = &perm.Responses{MaxMsgs: info.Answers, Expires: info.AnswersFor}
	}
	r.out, err = newFilter(home, subjectsOf(info.Export), &perm.Subjects{Deny: exports})
	return r, err
}

// resolveDenied replaces the account hash functions in a deny list, and warns about the entries in which one remains.
func resolveDenied(c *Conn, accounts mapping.Accounts, denied []string) []string {
	for _, entry := range denied {
		if accounts.Check(entry) != nil {
			c.Say(slog.LevelWarn, fmt.Sprintf("The deny entry %.256q denies nothing, because the other server has not named the account for its function; write the hash itself, or upgrade that server", entry))
		}
	}
	return accounts.ResolveAll(denied)
}

func subjectsOf(s *routewire.Subjects) *perm.Subjects {
	if s == nil {
		return nil
	}
	return &perm.Subjects{Allow: s.Allow, Deny: s.Deny}
}

// told returns permissions in the form in which a hub announces them to a leaf node; nil if there are none.
func told(s *perm.Subjects) *routewire.Subjects {
	if s == nil || s.Allow == nil && len(s.Deny) == 0 {
		return nil
	}
	plain := func(e string) bool { return !strings.ContainsAny(e, " \t") }
	return &routewire.Subjects{Allow: slices.Clone(s.Allow), Deny: slices.DeleteFunc(slices.Clone(s.Deny), func(e string) bool { return !plain(e) })}
}

// lets reports whether a message to subj may go out, either for queues or, if there are none, for plain interest.
func (r *rights) lets(subj []byte, queues []string) bool {
	if r.private(subj) {
		return false
	}
	if r.out == nil {
		return true
	}
	if len(queues) == 0 {
		return r.out.allows(subj, nil)
	}
	for _, q := range queues {
		if !r.out.allows(subj, []byte(q)) {
			return false
		}
	}
	return true
}

// announces reports whether the other side is told about a subscription on this side. If replies are allowed, any subject
// may be that of a reply.
func (r *rights) announces(subj, queue []byte) bool {
	return !r.private(subj) && (r.replies != nil || r.in.allowsSome(subj, queue))
}
