package meta

import (
	"slices"
	"time"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Assignment is a stream that exists.
type Assignment struct {
	ID      raftid.Group        `json:"id"`
	Account string              `json:"account"`
	Created time.Time           `json:"created"`
	Config  *jsapi.StreamConfig `json:"config"`
	// Deleted: the stream was deleted, but its files may still exist.
	Deleted bool `json:"deleted,omitempty"`

	// Aside says why the stream is not served: another one has its name or subjects.
	Aside string `json:"aside,omitempty"`

	// Only for streams of a cluster. Revision counts changes.
	Revision uint64 `json:"revision,omitempty"`
	// InitialVoters are the first replicas of a replicated stream's group. Without them, the stream has one replica, and its
	// log is the journal.
	InitialVoters []ReplicaRef `json:"founders,omitempty"`
	// Replicas are those that the stream should have. Leaving are others that it still has.
	Replicas []ReplicaRef `json:"replicas,omitempty"`
	Leaving  []ReplicaRef `json:"leaving,omitempty"`
	Left     []ReplicaRef `json:"left,omitempty"` // former replicas that their servers have not deleted yet
	Move     *Move        `json:"move,omitempty"` // while its replicas differ from those that it should have
	Rescue   *Rescue      `json:"rescue,omitempty"`
	// MetaIndex is how far this server had read the roster's log when it wrote this entry, and Roster is that log.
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

// A stream that has lost most of its replicas for good cannot have a leader. When their servers are removed, the
// remaining replicas continue with new numbers, as a group of their own, each with the data that it has. They elect the
// one with the longest log, and treat all of that log as committed. The lost replicas only know the old numbers, so
// they cannot disturb the new group if they come back after all.

// Rescue records how a stream has continued.
type Rescue struct {
	// Term is later than any in which the lost replicas can have taken part.
	Term uint64 `json:"term"`
	// Was are the replicas that have continued, with their old numbers.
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

// IsUnrelatedTo reports whether the roster's entry for a number says nothing about the files that this server has under that
// number: a store directory was copied, or a rescue has lost the order that placed them here. tracked means that the
// roster lists former replicas of this server until it has removed them.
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

// SettingsRevision is the revision that the entry's settings have in the stream's log. It starts at 1, because 0 means
// unknown. Outside a cluster, revisions are not counted.
func (a *Assignment) SettingsRevision() uint64 {
	if a.Replicas == nil {
		return 0
	}
	return a.Revision + 1
}

// SameRevision reports whether an entry of the catalog is the same as one of the roster.
func (a *Assignment) SameRevision(want *Assignment) bool {
	return a.Revision == want.Revision && a.Aside == want.Aside && slices.Equal(a.Replicas, want.Replicas) && slices.Equal(a.Leaving, want.Leaving)
}

// ContinuesFrom reports whether a server continues with the replica that it has, under another number.
func (a *Assignment) ContinuesFrom(have *Assignment, self raftid.Node) bool {
	mine, old := a.ReplicaOn(self), have.ReplicaOn(self)
	return !a.Deleted && a.Rescue != nil && mine != nil && old != nil && *old != *mine && slices.Contains(a.Rescue.Was, *old) && slices.Contains(a.InitialVoters, *mine)
}
