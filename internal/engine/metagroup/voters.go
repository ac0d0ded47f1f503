package metagroup

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
)

// awayMax is how long a server may be down before another one votes instead.
const awayMax = time.Minute

// voters keeps the list of servers up to date, and chooses those that vote. Only the meta leader uses it.
type voters struct {
	g        *Group
	lastSeen map[consensus.Node]time.Time // when each member was last up
}

// registerServers adds the servers that are up to the metadata.
func (v *voters) registerServers(ctx context.Context) {
	g := v.g
	for _, p := range g.member.liveServers() {
		now := &meta.Server{Node: p.Node, Name: p.Name, Cluster: p.Cluster, Tags: p.Tags, Version: p.Version}
		if listed := g.Server(p.Node); listed != nil {
			if now.Twin = listed.Twin; listed.Evacuated != nil && *listed.Evacuated == p.ID {
				now.Evacuated = listed.Evacuated
			}
		}
		if p.Meta != g.ID || reflect.DeepEqual(g.Server(p.Node), now) {
			continue
		}
		switch err := g.Propose(ctx, &meta.Command{Server: now}); {
		case errors.Is(err, meta.ErrRemoved):
			g.member.warnOnce(p.Node, fmt.Sprintf("Server %s: %v", p.Name, err))
		case errors.Is(err, ErrNoQuorum):
			return // streams do not have to wait for that
		}
	}
}

// raiseVersion makes the servers use the current version once all of them support it.
func (v *voters) raiseVersion(ctx context.Context) {
	g := v.g
	g.mu.Lock()
	upgraded := g.state.CanUpgrade(g.members.Voters)
	g.mu.Unlock()
	if upgraded {
		_ = g.Propose(ctx, &meta.Command{Version: meta.Version}) // it is repeated soon
	}
}

// reconcile makes all servers of the metadata that are up members of the meta group, and chooses the voters among them.
func (v *voters) reconcile() {
	g := v.g
	status := g.log.Status()
	if !status.Settled {
		return
	}
	here := map[consensus.Node]bool{}
	for _, p := range g.member.liveServers() {
		here[p.Node] = p.Meta == g.ID
	}
	var change consensus.Change
	for _, s := range g.Servers() {
		if here[s.Node] && !status.Members.Has(s.Node) {
			change.Learn = append(change.Learn, s.Node)
		}
	}
	if change.Learn != nil {
		_ = g.log.Change(change) // it is tried again soon
		return
	}
	var deciders []placement.Decider
	var members []placement.Member
	for _, r := range status.Replicas {
		if _, known := v.lastSeen[r.Replica]; here[r.Replica] || !known {
			v.lastSeen[r.Replica] = time.Now()
		}
		n, voter := uint64(r.Replica), !r.Learner
		if !g.IsRemoved(r.Replica) {
			d := placement.Decider{Number: n, Voter: voter, Current: peerrpc.IsCurrent(r), Away: time.Since(v.lastSeen[r.Replica]) > awayMax}
			if s := g.Server(r.Replica); s != nil { // otherwise it has never been up
				d.Cluster = s.Cluster
			}
			deciders = append(deciders, d)
		}
		members = append(members, placement.Member{Replica: placement.Replica{Number: n, Server: n}, Voter: voter, Current: peerrpc.IsCurrent(r)})
	}
	voters := placement.Voters(deciders)
	members = slices.DeleteFunc(members, func(d placement.Member) bool { // a learner that is not chosen stays one
		return !d.Voter && !slices.Contains(voters, d.Number) && !g.IsRemoved(consensus.Node(d.Number))
	})
	var want []placement.Replica
	for _, n := range voters {
		want = append(want, placement.Replica{Number: n, Server: n})
	}
	switch step := placement.Next(want, members, uint64(status.Leader)); {
	case step.HandOver != 0:
		g.log.HandOverTo(consensus.Node(step.HandOver))
	case !step.Done():
		_ = g.log.Change(peerrpc.ChangeOf(step))
	}
}

// Starting reports whether all servers support the current version, but have not agreed to use it yet. Until then, they
// refuse some requests.
func (g *Group) Starting() bool {
	if g.Upgraded() || slices.ContainsFunc(g.Servers(), func(s *meta.Server) bool { return s.Version < meta.Version }) {
		return false
	}
	live := g.member.liveServers()
	return !slices.ContainsFunc(live, func(p peerrpc.Peer) bool { return p.Version < meta.Version }) &&
		!slices.ContainsFunc(g.log.Status().Members.Voters, func(n consensus.Node) bool { return !g.net.IsUp(n) })
}
