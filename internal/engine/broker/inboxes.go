package broker

import "bytes"

// inboxes judges the reply subjects of one publisher's requests. Clients may have inboxes with any prefix, so it must be
// fast and allocate nothing. Looking at the account's streams needs a lock, so it remembers the result for a moment.
type inboxes struct {
	unstored map[string]bool // reply subjects without their last token, below which no stream stores anything
	until    int64
}

// Limits of what inboxes remembers.
const (
	inboxesFor = int64(1e9) // nanoseconds
	inboxesMax = 1024
)

// judge is Rights.judge for a reply subject.
func (in *inboxes) judge(r *Rights, reply []byte, now int64) access {
	switch {
	case r.mayPublish(reply):
		return granted
	case r.mayReceive(reply, nil) && !in.stored(r, reply, now):
		return unstored
	}
	return denied
}

// stored is Rights.stored for a reply subject.
func (in *inboxes) stored(r *Rights, reply []byte, now int64) bool {
	if now >= in.until || len(in.unstored) >= inboxesMax {
		in.unstored, in.until = nil, now+inboxesFor
	}
	switch prefix := reply[:bytes.LastIndexByte(reply, '.')+1]; {
	case r.Account.Mappings().Meets(reply):
	case in.unstored[string(prefix)]:
		return false
	case !r.Account.Stored.Overlap(string(prefix) + "*"):
		if in.unstored == nil {
			in.unstored = map[string]bool{}
		}
		in.unstored[string(prefix)] = true
		return false
	}
	return r.stored(reply)
}
