package metagroup

import (
	"math"
	"math/rand/v2"
	"slices"

	"dunlin/internal/base/raftid"
)

// runsMax is how many of its runs a server remembers. Only a server that is started more often than that between a
// restore and its first contact with a witness goes unnoticed.
const runsMax = 16

// history lists the runs of a server, oldest first. The first one stands for all earlier ones.
type history []raftid.Run

// begin returns the history after another start, at which the disk had come as far as found.
func (h history) begin(found raftid.Run) history {
	next := slices.Clone(h[max(0, len(h)-runsMax+1):])
	if len(next) == 0 {
		next = history{{}}
	}
	last := &next[len(next)-1]
	last.Journal, last.Votes = found.Journal, found.Votes
	for i, r := range next { // the journal or the votes alone may be older than the history
		next[i].Journal, next[i].Votes = min(r.Journal, found.Journal), min(r.Votes, found.Votes)
	}
	found.ID = 1 + rand.Uint32N(math.MaxUint32)
	return append(next, found)
}

// current is the last run; it is empty for a server of an earlier version.
func (h history) current() (r raftid.Run) {
	if len(h) > 0 {
		r = h[len(h)-1]
	}
	return r
}

// lacks reports whether the server's disk has lost something that it had when it was seen.
func (h history) lacks(seen raftid.Run) bool {
	if len(h) == 0 || seen.ID == 0 || seen.ID == h.current().ID { // announcements of one run may overtake each other
		return false
	}
	end := h[max(0, slices.IndexFunc(h, func(r raftid.Run) bool { return r.ID == seen.ID }))]
	return seen.Journal > end.Journal || seen.Votes > end.Votes
}
