package metagroup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// termsApart is how far the first term after a rescue is ahead of the last known one.
const termsApart = 1 << 20

// Losses decides what follows when servers are lost for good.
type Losses struct {
	g      *Group
	warned map[consensus.Node]time.Time // when the operator was told about a server's streams; guarded by g.mu
}

// isGone reports whether a server was removed and is down.
func (ls *Losses) isGone(server consensus.Node) bool {
	return ls.g.IsRemoved(server) && !ls.g.net.IsUp(server)
}

// QuorumLost reports whether a stream can never have a leader again.
func (ls *Losses) QuorumLost(a *meta.Assignment, log *consensus.Log) bool {
	if log.Leader() != 0 {
		return false
	}
	members, servers := log.Status().Members, a.Locations()
	lost := func(voters []consensus.Node) bool {
		left := 0
		for _, n := range voters {
			left += oneIf(!ls.isGone(servers[n]))
		}
		return len(voters) > 0 && 2*left <= len(voters)
	}
	return lost(members.Voters) || lost(members.Outgoing)
}

// WithoutLost is the next revision of a stream, without the lost replicas; nil if none is left. Replicas without a vote
// start over from a snapshot, unless there are no others.
func (ls *Losses) WithoutLost(have *meta.Assignment, log *consensus.Log) *meta.Assignment {
	old, status := ls.g.Stream(have.ID), log.Status()
	if old == nil || old.Deleted || old.Revision != have.Revision {
		return nil
	}
	var left []meta.ReplicaRef
	for _, numbers := range [...][]consensus.Node{slices.Concat(status.Members.Voters, status.Members.Outgoing), status.Members.Learners} {
		for _, c := range slices.Concat(old.Replicas, old.Leaving) {
			if slices.Contains(numbers, c.Number) && !ls.isGone(c.Server) {
				left = append(left, c)
			}
		}
		if left != nil {
			break
		}
	}
	if left == nil {
		return nil
	}
	next := *old
	next.Revision, next.InitialVoters, next.Replicas, next.Leaving = old.Revision+1, nil, nil, nil
	next.Rescue = &meta.Rescue{Term: status.Term + termsApart, Was: left}
	if old.Rescue != nil {
		next.Rescue.Was = slices.Concat(old.Rescue.Was, left)
	}
	for _, c := range slices.Concat(old.Replicas, old.Leaving) {
		renewed, wanted := meta.ReplicaRef{Number: RandomNode(), Server: c.Server}, slices.Contains(old.Replicas, c)
		if slices.Contains(left, c) {
			next.InitialVoters = append(next.InitialVoters, renewed)
		} else if !wanted || ls.isGone(c.Server) {
			continue
		}
		if wanted {
			next.Replicas = append(next.Replicas, renewed)
		} else {
			next.Leaving = append(next.Leaving, renewed)
		}
	}
	if next.Replicas == nil {
		next.Replicas, next.Leaving = next.Leaving, nil
	}
	if len(next.Replicas) == len(next.InitialVoters) && next.Leaving == nil {
		next.Move = nil
	}
	return &next
}

// confirmWithin is how long the operator may take to accept a loss.
const confirmWithin = 5 * time.Minute

// ConfirmRemoval reports whether the operator has already been told what is lost with a server.
func (ls *Losses) ConfirmRemoval(server consensus.Node) bool {
	ls.g.mu.Lock()
	defer ls.g.mu.Unlock()
	warned := time.Since(ls.warned[server]) < confirmWithin
	ls.warned[server] = time.Now()
	return warned
}

// RemovalRisk lists the streams that lose replicas or data if a server never comes back; "" if there is none.
func (ls *Losses) RemovalRisk(server consensus.Node) string {
	if ls.g.net.IsUp(server) {
		return "" // its streams can still move
	}
	var names, only []string
	for _, a := range ls.g.Streams() {
		all := a.Replicas
		if a.Move != nil {
			all = a.Move.From // without a leader, the replicas have not changed yet
		}
		has := slices.ContainsFunc(all, func(c meta.ReplicaRef) bool { return c.Server == server })
		left := slices.DeleteFunc(slices.Clone(all), func(c meta.ReplicaRef) bool { return c.Server == server || ls.isGone(c.Server) })
		if name := a.Account + " > " + a.Config.Name; has && len(left) == 0 {
			only = append(only, name)
		} else if has && 2*len(left) <= len(all) {
			names = append(names, name)
		}
	}
	var risks []string
	if names != nil {
		risks = append(risks, "most replicas of these streams are lost: "+abbreviate(names)+". They can go on with what the others have, and may lose their last messages")
	}
	if only != nil {
		risks = append(risks, "these streams are lost, because no other server has them: "+abbreviate(only))
	}
	if risks == nil {
		return ""
	}
	return fmt.Sprintf("without server %s, %s. To accept that, send the request again within five minutes", ls.g.net.ServerName(server), strings.Join(risks, ". Also, "))
}

// abbreviate lists names, up to a limit.
func abbreviate(names []string) string {
	const limit = 20
	slices.Sort(names)
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

// rescuedFrom are the streams that have continued without a server.
func (ls *Losses) rescuedFrom(server consensus.Node) (list []journal.ID) {
	for _, a := range Query(ls.g, (*meta.State).RescuedStreams) {
		if a.ReplicaOn(server) == nil {
			list = append(list, a.ID)
		}
	}
	return list
}
