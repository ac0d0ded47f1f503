package perm

import (
	"strings"

	"dunlin/internal/proto/subject"
)

// Copy returns s as a value. For a nil Set, that is the zero value, which also allows everything.
func (s *Set) Copy() Set {
	if s == nil {
		return Set{}
	}
	return *s
}

// Directions returns the Set of a connection to another server. It may publish the subjects that in may subscribe to,
// and subscribe to the same subjects as out.
func Directions(in, out *Set) Set {
	from, to := in.Copy(), out.Copy()
	return Set{pubAllow: from.subAllow, pubDeny: from.subDeny, subAllow: to.subAllow, subDeny: to.subDeny}
}

// LimitsPublishing reports whether there may be a subject that CanPublish refuses.
func (s *Set) LimitsPublishing() bool { return s != nil && (s.pubAllow != nil || s.pubDeny != nil) }

// CanPublishIn is CanPublish on a server whose streams have a domain. A subject with the API prefix of that domain also
// counts as the subject without the domain, which has the same effect.
func (s *Set) CanPublishIn(domain string, subj []byte) bool {
	const root, api = "$JS.", ".API."
	end := len(root) + len(domain)
	if s == nil || domain == "" || len(subj) < end || !hasPrefix(subj, root) || !hasPrefix(subj[len(root):], domain) || !hasPrefix(subj[end:], api) {
		return s.CanPublish(subj)
	}
	plain := subj[end+len(api):]
	if !hasPrefix(plain, "$KV.") && !hasPrefix(plain, "$OBJ.") {
		var room [256]byte
		plain = append(append(room[:0], "$JS.API."...), plain...)
	}
	denied := s.pubDeny != nil && (s.pubDeny.matches(subj) || s.pubDeny.matches(plain))
	return !denied && (s.CanPublish(subj) || s.CanPublish(plain))
}

// CanPublishAll reports whether every subject that matches pattern may be published to. It may return false if only
// several entries together allow them all.
func (s *Set) CanPublishAll(pattern []byte) bool {
	return s == nil || s.pubAllow.covers(pattern, nil) && !s.pubDeny.overlaps(pattern, nil) && !s.deniesBucket(string(pattern))
}

// deniesBucket reports whether pattern may reach a denied subject of a bucket through the API prefix of any domain.
func (s *Set) deniesBucket(pattern string) bool {
	for _, buckets := range [...]string{"$JS.*.API.$KV.>", "$JS.*.API.$OBJ.>"} {
		if both, ok := subject.Intersect(pattern, buckets); ok && s.pubDeny.overlaps([]byte(strings.SplitN(both, ".", 4)[3]), nil) {
			return true
		}
	}
	return false
}

// CanReceiveAll reports whether a subscription to pattern is accepted, and gets all of its messages.
func (s *Set) CanReceiveAll(pattern, queue []byte) bool {
	return s.CanSubscribe(pattern, queue) && !s.FiltersDelivery(pattern, queue)
}

// Lists returns permissions that compile to the lists of s.
func (s *Set) Lists() *Permissions {
	return &Permissions{
		Publish:   &Subjects{Allow: s.pubAllow.entries(false), Deny: s.pubDeny.entries(false)},
		Subscribe: &Subjects{Allow: s.subAllow.entries(true), Deny: s.subDeny.entries(true)},
	}
}

func (l *list) entries(withQueues bool) []string {
	if l == nil {
		return nil
	}
	all := []string{}
	for _, r := range l.rules {
		if r.plain {
			all = append(all, r.subject)
		}
		for _, queue := range r.queues {
			if withQueues {
				all = append(all, r.subject+" "+queue)
			}
		}
	}
	return all
}
