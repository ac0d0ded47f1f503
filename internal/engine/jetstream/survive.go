package jetstream

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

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

// ContinuesFrom reports whether a server continues with the replica that it has, under another number.
func (a *Assignment) ContinuesFrom(have *Assignment, self consensus.Node) bool {
	mine, old := a.ReplicaOn(self), have.ReplicaOn(self)
	return !a.Deleted && a.Rescue != nil && mine != nil && old != nil && *old != *mine && slices.Contains(a.Rescue.Was, *old) && slices.Contains(a.InitialVoters, *mine)
}

// applyRescue makes a replica continue with the new members. Its last checkpoint may be from before the rescue.
func applyRescue(r *Rescue, saved *consensus.Saved, self consensus.Node) {
	if r == nil {
		return
	}
	saved.Void = r.Term
	for _, c := range r.Was {
		if saved.Members.Has(c.Number) {
			saved.Members = consensus.Members{}
		}
		if c.Server == self {
			saved.Was = append(saved.Was, c.Number)
		}
	}
}

const (
	rescuePoll  = time.Second
	rescueAfter = 5 * time.Second // a server that was removed may be restarting, and still have the stream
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
	return ls.g.IsRemoved(server) && !ls.g.net.up(server)
}

// QuorumLost reports whether a stream can never have a leader again.
func (ls *Losses) QuorumLost(a *Assignment, log *consensus.Log) bool {
	if log.Leader() != 0 {
		return false
	}
	members, servers := log.Status().Members, a.Locations()
	lost := func(voters []consensus.Node) bool {
		left := 0
		for _, n := range voters {
			left += whether(!ls.isGone(servers[n]))
		}
		return len(voters) > 0 && 2*left <= len(voters)
	}
	return lost(members.Voters) || lost(members.Outgoing)
}

// WithoutLost is the next revision of a stream, without the lost replicas; nil if none is left. Replicas without a vote
// start over with a copy, unless there are no others.
func (ls *Losses) WithoutLost(have *Assignment, log *consensus.Log) *Assignment {
	old, status := ls.g.Stream(have.ID), log.Status()
	if old == nil || old.Deleted || old.Revision != have.Revision {
		return nil
	}
	var left []ReplicaRef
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
	next.Rescue = &Rescue{Term: status.Term + termsApart, Was: left}
	if old.Rescue != nil {
		next.Rescue.Was = slices.Concat(old.Rescue.Was, left)
	}
	for _, c := range slices.Concat(old.Replicas, old.Leaving) {
		renewed, wanted := ReplicaRef{RandomNode(), c.Server}, slices.Contains(old.Replicas, c)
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

// restoreReplicaCounts gives streams their full number of replicas as soon as there are servers for them: streams that were
// rescued, and streams with a replica on a server that was removed before another one could replace it.
func (pl *Placer) restoreReplicaCounts() {
	for _, old := range pl.g.Streams() {
		lost := pl.lostBy(old)
		rescued := old.Rescue != nil && old.Move == nil && len(old.Replicas) < old.Config.Replicas
		if !rescued && (lost == nil || 2*len(lost) >= len(old.Replicas)) { // most are lost: see surviving
			continue
		}
		_, _ = pl.g.Revise(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
			return pl.relocate(old, old.Config, pl.lostBy(old)...)
		}) // it is tried again soon
	}
}

// lostBy are the removed servers that should have replicas of a stream.
func (pl *Placer) lostBy(a *Assignment) (servers []consensus.Node) {
	for _, c := range a.Replicas {
		if pl.g.IsRemoved(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

// logRescue logs what is left of a rescued stream, if this server leads it.
func (p *Partition) logRescue(ctx context.Context) {
	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()
	for log := p.Log(); !p.IsLeader(); {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if leader := log.Leader(); leader != 0 && p.Assignment().Locations()[leader] != p.env.Net.Self {
			return
		}
	}
	p.ask(func() {
		last, until := p.replica.Store.State(), "no messages"
		if last.Last > 0 {
			until = fmt.Sprintf("messages up to sequence %d, of %s", last.Last, time.Unix(0, last.LastTime).UTC().Format(time.RFC3339))
		}
		p.env.Log.Warn(fmt.Sprintf("Stream %q of account %q continues without its lost replicas. It has %s; messages that only those replicas had are lost", p.Name, p.Tenant.Account.Name, until))
	}, func(*jsapi.Error) {})
}

// confirmWithin is how long a person may take to accept a loss.
const confirmWithin = 5 * time.Minute

// ConfirmRemoval reports whether the operator has already been told what is lost with a server.
func (ls *Losses) ConfirmRemoval(server consensus.Node) bool {
	ls.g.mu.Lock()
	defer ls.g.mu.Unlock()
	told := time.Since(ls.warned[server]) < confirmWithin
	ls.warned[server] = time.Now()
	return told
}

// RemovalRisk lists the streams that lose replicas or data if a server never comes back; "" if there is none. Streams that no
// other server has are already lost.
func (ls *Losses) RemovalRisk(server consensus.Node) string {
	if ls.g.net.up(server) {
		return "" // they can leave it
	}
	var names []string
	for _, a := range ls.g.Streams() {
		all := a.Replicas
		if a.Move != nil {
			all = a.Move.From // without a leader, they have not changed yet
		}
		has := slices.ContainsFunc(all, func(c ReplicaRef) bool { return c.Server == server })
		left := slices.DeleteFunc(slices.Clone(all), func(c ReplicaRef) bool { return c.Server == server || ls.isGone(c.Server) })
		if has && len(left) > 0 && 2*len(left) <= len(all) {
			names = append(names, a.Account+" > "+a.Config.Name)
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("without server %s, most replicas of these streams are lost: %s. They can go on with what the others have, and may lose their last messages. To accept that, send the request again within five minutes",
		ls.g.net.serverName(server), abbreviate(names))
}

// abbreviate lists names, up to a limit.
func abbreviate(names []string) string {
	const most = 20
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// rescuedFrom are the streams that have continued without a server.
func (ls *Losses) rescuedFrom(server consensus.Node) (list []journal.ID) {
	for _, a := range ls.g.Streams() {
		if a.Rescue != nil && a.ReplicaOn(server) == nil {
			list = append(list, a.ID)
		}
	}
	return list
}

// Abandon is called on a server that was considered lost and removed, but has come back: others serve these
// streams now.
func (rc *reconciler) Abandon(lost []journal.ID) {
	for _, id := range lost {
		p := rc.env.Partition(id)
		if p == nil {
			continue
		}
		rc.tasks.Go("leave a stream", func(context.Context) {
			rc.changing.Lock()
			defer rc.changing.Unlock()
			if rc.env.Partition(id) != p {
				return
			}
			rc.closeStream(id)
			rc.log.Error(fmt.Sprintf("Stream %q of account %q is not served by this server, which was removed from the cluster: others have gone on without it. Its messages are kept in %s", p.Name, p.Tenant.Account.Name, MessagesDir(rc.o.Dir, id)))
		})
	}
}
