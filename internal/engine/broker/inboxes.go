package broker

import (
	"bytes"

	"dunlin/internal/proto/jsapi"
)

// inboxes judges the reply subjects of one publisher's requests. Clients may have inboxes with any prefix, so it must be
// fast and allocate nothing. Looking at the account's streams needs a lock, so it remembers the results for a moment.
type inboxes struct {
	known map[string]inbox // by the subject without the tokens that vary
	until int64
}

// inbox is what holds for all subjects that differ only in their last tokens.
type inbox struct {
	tail   string // those tokens, as wildcards
	access access // denied: each one has to be judged by itself
	free   bool   // no stream stores any
	silent bool   // no stream responds to any
}

// Limits of what inboxes remembers.
const (
	inboxesFor = int64(1e9) // nanoseconds
	inboxesMax = 1024
)

// judge is Rights.judge for a reply subject.
func (in *inboxes) judge(r *Rights, reply []byte, now int64) access {
	if a := in.of(r, reply, now).access; a != denied {
		return a
	}
	return r.judge(&jsapi.Destination{Subject: string(reply), Use: jsapi.Responds})
}

// mayFill is Rights.mayFill for a reply subject.
func (in *inboxes) mayFill(r *Rights, reply []byte, now int64) bool {
	return in.of(r, reply, now).free || r.mayFill(reply)
}

// stored is Rights.stored for a reply subject.
func (in *inboxes) stored(r *Rights, subj []byte, now int64) bool {
	return !in.of(r, subj, now).free && r.stored(subj)
}

// responds reports whether a stream responds to a message to subj.
func (in *inboxes) responds(r *Rights, subj []byte, now int64) bool {
	return !in.of(r, subj, now).silent && r.Account.Stored.Responds(string(subj))
}

func (in *inboxes) of(r *Rights, subj []byte, now int64) inbox {
	if r.Account.Mappings().Meets(subj) {
		return inbox{}
	}
	if now >= in.until || len(in.known) >= inboxesMax {
		in.known, in.until = nil, now+inboxesFor
	}
	prefix, tail := splitReply(subj)
	found := in.known[string(prefix)]
	if found.tail == tail {
		return found
	}
	all := string(prefix) + tail
	found = inbox{tail: tail, access: r.judge(&jsapi.Destination{Subject: all, Use: jsapi.Responds}), free: !r.Account.Stored.Overlap(all)}
	found.silent = found.free || !r.Account.Stored.Responds(all)
	if in.known == nil {
		in.known = map[string]inbox{}
	}
	in.known[string(prefix)] = found
	return found
}

// splitReply returns the part of a reply subject that stays the same between requests, and wildcards for the rest. In a
// fast batch, that is the sequence, the operation and the suffix. The prefix then has to keep the tokens that give a subject
// a special meaning, such as the name of a bucket.
func splitReply(subj []byte) (prefix []byte, tail string) {
	end := bytes.LastIndexByte(subj, '.')
	if jsapi.IsFast(subj) {
		if op := bytes.LastIndexByte(subj[:end], '.'); op > 0 {
			prefix = subj[:bytes.LastIndexByte(subj[:op], '.')+1]
			if bytes.HasSuffix(prefix, []byte(".ok.")) || bytes.HasSuffix(prefix, []byte(".fail.")) {
				return prefix, "*.*.*"
			}
		}
	}
	return subj[:end+1], "*"
}
