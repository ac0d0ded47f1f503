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

// applyTo makes a replica continue with the new members. Its last checkpoint may be from before the rescue.
func (r *Rescue) applyTo(saved *consensus.Saved, self consensus.Node) {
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
	termsApart  = 1 << 20
)

// IsGone reports whether a server was removed and is down.
func (g *Group) IsGone(server consensus.Node) bool {
	return g.IsRemoved(server) && !g.engine.up(server)
}

// rescueStreams makes streams of this server that have lost most of their replicas continue. Any server that has one of
// them does that.
func (g *Group) rescueStreams(ctx context.Context) {
	since := map[*Partition]time.Time{}
	look := time.NewTicker(rescuePoll)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		for p := range since {
			if !g.quorumLost(p) {
				delete(since, p)
			}
		}
		for _, p := range g.followed() {
			if since[p].IsZero() && g.quorumLost(p) {
				since[p] = time.Now()
			}
		}
		for p, at := range since {
			if time.Since(at) < rescueAfter {
				continue
			}
			if next := g.withoutLost(p); next != nil {
				_ = g.Propose(ctx, &Command{Stream: next}) // it is tried again soon, unless another server was faster
			}
			delete(since, p)
		}
		if g.leads.Load() {
			g.restoreReplicaCounts()
		}
	}
}

// followed are the replicated streams that this server does not lead. If no server was removed, it returns none,
// because they need no help.
func (g *Group) followed() (list []*Partition) {
	g.mu.Lock()
	removed := len(g.state.Removed) > 0 && g.state.Version >= Version
	g.mu.Unlock()
	if !removed {
		return nil
	}
	e := g.engine
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, p := range e.byID {
		if !p.leads.Load() && p.log.Load() != nil {
			list = append(list, p)
		}
	}
	return list
}

// quorumLost reports whether a stream can never have a leader again.
func (g *Group) quorumLost(p *Partition) bool {
	log, servers := p.log.Load(), p.assignment.Load().Locations()
	if log.Leader() != 0 {
		return false
	}
	members := log.Status().Members
	lost := func(voters []consensus.Node) bool {
		left := 0
		for _, n := range voters {
			left += whether(!g.IsGone(servers[n]))
		}
		return len(voters) > 0 && 2*left <= len(voters)
	}
	return lost(members.Voters) || lost(members.Outgoing)
}

// withoutLost is the next revision of a stream, without the lost replicas; nil if none is left. Replicas without a vote
// start over with a copy, unless there are no others.
func (g *Group) withoutLost(p *Partition) *Assignment {
	old, status := g.Stream(p.id), p.log.Load().Status()
	if old == nil || old.Deleted || old.Revision != p.assignment.Load().Revision {
		return nil
	}
	var left []ReplicaRef
	for _, numbers := range [...][]consensus.Node{slices.Concat(status.Members.Voters, status.Members.Outgoing), status.Members.Learners} {
		for _, c := range slices.Concat(old.Replicas, old.Leaving) {
			if slices.Contains(numbers, c.Number) && !g.IsGone(c.Server) {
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
		} else if !wanted || g.IsGone(c.Server) {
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
func (g *Group) restoreReplicaCounts() {
	for _, old := range g.Streams() {
		lost := g.lostBy(old)
		rescued := old.Rescue != nil && old.Move == nil && len(old.Replicas) < old.Config.Replicas
		if !rescued && (lost == nil || 2*len(lost) >= len(old.Replicas)) { // most are lost: see surviving
			continue
		}
		_, _ = g.Revise(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
			return g.engine.relocate(old, old.Config, g.lostBy(old)...)
		}) // it is tried again soon
	}
}

// lostBy are the removed servers that should have replicas of a stream.
func (g *Group) lostBy(a *Assignment) (servers []consensus.Node) {
	for _, c := range a.Replicas {
		if g.IsRemoved(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

// logRescue logs what is left of a rescued stream, if this server leads it.
func (p *Partition) logRescue(ctx context.Context) {
	look := time.NewTicker(rescuePoll / 10)
	defer look.Stop()
	for log := p.log.Load(); !p.leads.Load(); {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if leader := log.Leader(); leader != 0 && p.assignment.Load().Locations()[leader] != p.engine.cluster.self {
			return
		}
	}
	p.ask(func() {
		last, until := p.replica.Store.State(), "no messages"
		if last.Last > 0 {
			until = fmt.Sprintf("messages up to sequence %d, of %s", last.Last, time.Unix(0, last.LastTime).UTC().Format(time.RFC3339))
		}
		p.engine.log.Warn(fmt.Sprintf("Stream %q of account %q continues without its lost replicas. It has %s; messages that only those replicas had are lost", p.name, p.tenant.account.Name, until))
	}, func(*jsapi.Error) {})
}

// confirmWithin is how long a person may take to accept a loss.
const confirmWithin = 5 * time.Minute

// ConfirmRemoval reports whether the operator has already been told what is lost with a server.
func (g *Group) ConfirmRemoval(server consensus.Node) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	told := time.Since(g.warned[server]) < confirmWithin
	g.warned[server] = time.Now()
	return told
}

// RemovalRisk lists the streams that lose replicas or data if a server never comes back; "" if there is none. Streams that no
// other server has are already lost.
func (g *Group) RemovalRisk(server consensus.Node) string {
	if g.engine.up(server) {
		return "" // they can leave it
	}
	var names []string
	for _, a := range g.Streams() {
		all := a.Replicas
		if a.Move != nil {
			all = a.Move.From // without a leader, they have not changed yet
		}
		has := slices.ContainsFunc(all, func(c ReplicaRef) bool { return c.Server == server })
		left := slices.DeleteFunc(slices.Clone(all), func(c ReplicaRef) bool { return c.Server == server || g.IsGone(c.Server) })
		if has && len(left) > 0 && 2*len(left) <= len(all) {
			names = append(names, a.Account+" > "+a.Config.Name)
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("without server %s, most replicas of these streams are lost: %s. They can go on with what the others have, and may lose their last messages. To accept that, send the request again within five minutes",
		g.engine.serverName(server), abbreviate(names))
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
func (g *Group) rescuedFrom(server consensus.Node) (list []journal.ID) {
	for _, a := range g.Streams() {
		if a.Rescue != nil && a.ReplicaOn(server) == nil {
			list = append(list, a.ID)
		}
	}
	return list
}

// abandonStreams is called on a server that was considered lost and removed, but has come back: others serve these
// streams now.
func (e *Engine) abandonStreams(lost []journal.ID) {
	for _, id := range lost {
		p := e.partition(id)
		if p == nil {
			continue
		}
		e.tasks.Go("leave a stream", func(context.Context) {
			e.changing.Lock()
			defer e.changing.Unlock()
			if e.partition(id) != p {
				return
			}
			e.closeStream(id)
			e.log.Error(fmt.Sprintf("Stream %q of account %q is not served by this server, which was removed from the cluster: others have gone on without it. Its messages are kept in %s", p.name, p.tenant.account.Name, e.messagesDir(id)))
		})
	}
}

func (e *Engine) partition(id journal.ID) *Partition {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.byID[id]
}
