package metagroup

import (
	"slices"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
)

// Precedes reports whether a server is an earlier number of this one, whether or not it has been removed yet.
func (ls *Losses) Precedes(node consensus.Node) bool {
	self, old := ls.g.Server(ls.g.net.Self), ls.g.Server(node)
	switch {
	case self == nil || self.Twin || old != nil && old.Twin:
		return false
	case old != nil && areNamesakes(old, self):
		return true
	}
	return slices.Contains(ls.g.member.stored.Former, node) || slices.Contains(ls.removedNamesakes(), node)
}

// RestartMove returns the next revision of a stream whose only replica was moving or being scaled up when this server
// took its place. It is a rescue, because that replica may have forgotten entries that it has already sent: it gets a new
// number here, and the others start again empty. term is not less than any that the stream has used.
func (ls *Losses) RestartMove(old *meta.Assignment, term uint64) *meta.Assignment {
	only, self := old.Move.From[0], ls.g.net.Self
	mine := meta.ReplicaRef{Number: RandomNode(), Server: self}
	next := *old
	next.Revision, next.InitialVoters, next.Replicas, next.Leaving = old.Revision+1, []meta.ReplicaRef{mine}, nil, nil
	next.Rescue = &meta.Rescue{Term: term + termsApart, Was: []meta.ReplicaRef{{Number: only.Number, Server: self}}}
	if old.Rescue != nil {
		next.Rescue.Was = slices.Concat(old.MovedTo(only.Server, self).Rescue.Was, next.Rescue.Was)
	}
	next.Move = &meta.Move{Since: old.Move.Since, From: next.InitialVoters, Placement: old.Move.Placement}
	for _, c := range old.Replicas {
		if c != only && c.Server != self {
			next.Replicas = append(next.Replicas, meta.ReplicaRef{Number: RandomNode(), Server: c.Server})
		}
	}
	if len(next.Replicas) < len(old.Replicas) {
		next.Replicas = append(next.Replicas, mine)
	} else {
		next.Leaving = next.InitialVoters
	}
	return &next
}
