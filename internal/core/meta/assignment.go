package meta

import (
	"slices"
	"time"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Assignment describes a stream: its configuration and, in a cluster, its replicas.
type Assignment struct {
	ID      raftid.Group        `json:"id"`
	Account string              `json:"account"`
	Created time.Time           `json:"created"`
	Config  *jsapi.StreamConfig `json:"config"`
	// Deleted marks a stream whose files may still have to be removed.
	Deleted bool `json:"deleted,omitempty"`

	// Aside says why the stream is not served: another one has its name or subjects.
	Aside string `json:"aside,omitempty"`

	// Revision counts changes. It and the following fields are only used in a cluster.
	Revision uint64 `json:"revision,omitempty"`
	// InitialVoters are the first replicas of a replicated stream's group. Without them, the stream has one replica,
	// and its log is the journal.
	InitialVoters []ReplicaRef `json:"founders,omitempty"`
	// Replicas are the desired replicas. Leaving are the ones that the stream still has besides.
	Replicas []ReplicaRef `json:"replicas,omitempty"`
	Leaving  []ReplicaRef `json:"leaving,omitempty"`
	Left     []ReplicaRef `json:"left,omitempty"` // former replicas that their servers have not deleted yet
	Move     *Move        `json:"move,omitempty"` // set until the stream has the desired replicas
	Rescue   *Rescue      `json:"rescue,omitempty"`
	// MetaIndex is how far this server had applied the log of MetaGroup when it put the assignment in its catalog.
	MetaIndex uint64       `json:"seen,omitempty"`
	MetaGroup raftid.Group `json:"roster,omitempty"`
}

// ReplicaRef is a replica of a stream: its own number, which is never reused, and that of its server.
type ReplicaRef struct {
	Number raftid.Node `json:"number"`
	Server raftid.Node `json:"server"`
}

// Move remembers where a stream is moving from.
type Move struct {
	Since     time.Time        `json:"since"`
	From      []ReplicaRef     `json:"from"`
	Placement *jsapi.Placement `json:"placement,omitempty"`
}

// Rescue records how a stream continued after it had lost a majority of its replicas for good. When their servers are
// removed, the remaining replicas form a new group with new numbers, each with the data that it has. They elect the one
// with the longest log, and treat all of that log as committed. The lost replicas only know the old numbers, so they
// cannot disturb the new group if they come back after all.
type Rescue struct {
	// Term is later than any in which the lost replicas can have taken part.
	Term uint64 `json:"term"`
	// Was lists the surviving replicas, with their old numbers.
	Was []ReplicaRef `json:"was"`
}

// AsideCopied is the reason why a stream is set aside while it gets another number.
const AsideCopied = "the cluster has another copy of it"

// origin returns the replicas with which a stream's history began.
func (a *Assignment) origin() []ReplicaRef {
	if a.InitialVoters != nil {
		return a.InitialVoters
	}
	return a.Replicas
}

// IsUnrelatedTo reports whether listed, from the metadata, says nothing about this server's files with the same number:
// a store directory was copied, or a rescue has lost the command that placed them here. tracked means that the metadata
// lists this server's former replicas until it has removed them.
func (a *Assignment) IsUnrelatedTo(listed *Assignment, self raftid.Node, tracked bool) bool {
	switch {
	case a.Deleted:
		return false
	case a.Aside == AsideCopied:
		return true
	case listed == nil || listed.Revision < a.Revision:
		return false
	case a.Replicas == nil: // it is from before this server belonged to a cluster
		return len(listed.origin()) != 1 || listed.origin()[0].Server != self
	case !tracked && slices.Equal(a.origin(), listed.origin()):
		return false
	}
	mine := a.ReplicaOn(self)
	return !listed.ContinuesFrom(a, self) && (mine == nil || !slices.Contains(slices.Concat(listed.Replicas, listed.Leaving, listed.Left), *mine))
}

// ReplicaOn returns the replica on a server, nil if there is none.
func (a *Assignment) ReplicaOn(server raftid.Node) *ReplicaRef {
	for _, list := range [...][]ReplicaRef{a.Replicas, a.Leaving} {
		for i := range list {
			if list[i].Server == server {
				return &list[i]
			}
		}
	}
	return nil
}

// PendingRemovals are the replicas that a server still has to report as deleted.
func (a *Assignment) PendingRemovals(server raftid.Node) (numbers []raftid.Node) {
	lists := [][]ReplicaRef{a.Left}
	if a.Deleted {
		lists = append(lists, a.Replicas, a.Leaving)
	}
	for _, c := range slices.Concat(lists...) {
		if c.Server == server {
			numbers = append(numbers, c.Number)
		}
	}
	return numbers
}

// Locations returns the servers of the stream's replicas.
func (a *Assignment) Locations() map[raftid.Node]raftid.Node {
	servers := map[raftid.Node]raftid.Node{}
	for _, list := range [...][]ReplicaRef{a.InitialVoters, a.Leaving, a.Replicas} {
		for _, c := range list {
			servers[c.Number] = c.Server
		}
	}
	return servers
}

// SettingsRevision is the revision that the assignment's settings have in the stream's log. It starts at 1, because 0
// means unknown. Outside a cluster, revisions are not counted.
func (a *Assignment) SettingsRevision() uint64 {
	if a.Replicas == nil {
		return 0
	}
	return a.Revision + 1
}

// SameRevision reports whether an assignment in the catalog matches want, from the metadata.
func (a *Assignment) SameRevision(want *Assignment) bool {
	return a.Revision == want.Revision && a.Aside == want.Aside && slices.Equal(a.Replicas, want.Replicas) && slices.Equal(a.Leaving, want.Leaving)
}

// ContinuesFrom reports whether a server continues with the replica that it has, under another number.
func (a *Assignment) ContinuesFrom(have *Assignment, self raftid.Node) bool {
	mine, old := a.ReplicaOn(self), have.ReplicaOn(self)
	return !a.Deleted && a.Rescue != nil && mine != nil && old != nil && *old != *mine && slices.Contains(a.Rescue.Was, *old) && slices.Contains(a.InitialVoters, *mine)
}

// SameOrigin reports whether two assignments of a stream have the same history, which a rescue or a copy would have forked.
func (a *Assignment) SameOrigin(other *Assignment) bool {
	return slices.EqualFunc(a.origin(), other.origin(), func(x, y ReplicaRef) bool { return x.Number == y.Number })
}

// MovedTo returns a copy in which the replicas of one server are on another one, with the same numbers.
func (a *Assignment) MovedTo(from, to raftid.Node) *Assignment {
	moved := func(list []ReplicaRef) []ReplicaRef {
		list = slices.Clone(list)
		for i := range list {
			if list[i].Server == from {
				list[i].Server = to
			}
		}
		return list
	}
	next := *a
	next.InitialVoters, next.Replicas, next.Leaving = moved(a.InitialVoters), moved(a.Replicas), moved(a.Leaving)
	if a.Rescue != nil {
		next.Rescue = &Rescue{Term: a.Rescue.Term, Was: moved(a.Rescue.Was)}
	}
	return &next
}
