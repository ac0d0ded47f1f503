package metagroup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

// If most servers start without their data, and before the others, they begin an empty cluster and serve clients. A
// survivor cannot tell whether their disks are lost or merely not mounted, so it waits for an operator. The exception is
// the last server standing, beside a cluster without streams: it does what rescue and peer-remove would, and merges.

// survivor watches a group whose missing servers have been replaced by those of a new cluster.
type survivor struct{ g *Group }

func (sv survivor) run(ctx context.Context) {
	g, m := sv.g, sv.g.member
	var lost []consensus.Node
	var since, strandedSince time.Time
	for task.Sleep(ctx, pollEvery) {
		if !g.caughtUp.Load() && g.net.HasLeader(g.log, nil) { // until then, farewells do not count
			wait, cancel := context.WithTimeout(ctx, pollEvery)
			g.CaughtUp(wait)
			cancel()
		}
		m.farewells.review()
		if why := m.Stranded(); why == "" || strandedSince.IsZero() {
			strandedSince = time.Now()
		} else if time.Since(strandedSince) > explainAfter {
			strandedSince = time.Now().Add(explainEvery - explainAfter)
			m.Log.Error("The streams of this server are not available: " + why)
		}
		now, successors := sv.replacedServers()
		if !slices.Equal(now, lost) {
			lost, since = now, time.Now()
		}
		if lost == nil || time.Since(since) < succeedAfter {
			continue
		}
		if err := sv.rescue(ctx, lost, successors); err != nil && ctx.Err() == nil {
			m.warnOnce(g.net.Self, fmt.Sprintf("Most servers have returned without their data, and this one cannot continue without it yet: %v", err))
		}
		since = time.Now()
	}
}

// Stranded says what to do if this server has no meta leader because others run with the wrong disks; otherwise it is "".
func (m *Member) Stranded() string {
	g := m.Group()
	if g == nil || m.WasRemoved() || m.net.HasLeader(g.log, nil) {
		return ""
	}
	var empty, removed []string
	servers := g.Servers()
	for _, p := range m.net.Peers() {
		if g.IsRemoved(p.Node) {
			removed = append(removed, p.Name)
		} else if p.Meta != g.ID && slices.ContainsFunc(servers, func(s *meta.Server) bool { return standsIn(p, s) && !m.net.IsUp(s.Node) }) {
			empty = append(empty, p.Name)
		}
	}
	switch {
	case empty != nil:
		return fmt.Sprintf("there is no meta leader, and these servers have returned without their data: %s. Attach their volumes and restart them, "+
			"or if the data is lost for good, run: nats server cluster rescue", abbreviate(empty))
	case removed != nil:
		return fmt.Sprintf("there is no meta leader, and these servers have returned with a store_dir that was removed from the cluster: %s. "+
			"Restart them with the store_dir that has replaced it, or if that is lost, run: nats server cluster rescue", abbreviate(removed))
	}
	return ""
}

// standsIn reports whether a running server has the name of another one.
func standsIn(p peerrpc.Peer, s *meta.Server) bool {
	return areNamesakes(s, &meta.Server{Node: p.Node, Name: p.Name, Cluster: p.Cluster})
}

// replacedServers returns all other servers of the group, and their running namesakes in another group. It returns
// nothing if one has no such namesake, or this server was not the last one standing.
func (sv survivor) replacedServers() (lost, successors []consensus.Node) {
	g := sv.g
	if !g.member.farewells.last.Load() || g.net.HasLeader(g.log, nil) || g.member.WasRemoved() || !g.Upgraded() {
		return nil, nil
	}
	members, peers := g.log.Status().Members, g.net.Peers()
	if slices.ContainsFunc(slices.Concat(members.Voters, members.Outgoing), func(n consensus.Node) bool { return g.Server(n) == nil && !g.IsRemoved(n) }) {
		return nil, nil
	}
	for _, s := range g.Servers() {
		if s.Node == g.net.Self {
			continue
		}
		at := slices.IndexFunc(peers, func(p peerrpc.Peer) bool { return standsIn(p, s) && p.Meta != 0 && p.Meta != g.ID })
		if at < 0 || s.Twin || g.net.IsUp(s.Node) {
			return nil, nil
		}
		lost, successors = append(lost, s.Node), append(successors, peers[at].Node)
	}
	slices.Sort(lost)
	return lost, successors
}

// rescue continues without the lost servers, unless the group of their successors has streams, or knows this one.
func (sv survivor) rescue(ctx context.Context, lost, successors []consensus.Node) error {
	ctx, cancel := context.WithTimeout(ctx, succeedAfter)
	defer cancel()
	g, open := sv.g, len(successors)
	peerrpc.Ask(ctx, g.net, successors, unrelatedCall[journal.ID]{g.ID}, func(_ consensus.Node, r *unrelatedCall[bool]) bool {
		open -= oneIf(r.Unrelated)
		return !r.Unrelated
	})
	if open > 0 {
		return nil
	}
	_, err := g.Rescue(ctx, len(g.Servers())-len(lost), lost...)
	return err
}

// unrelatedCall asks whether a server's meta group has a leader and no streams, and knows neither the given group nor the
// asking server. The response has true or false.
type unrelatedCall[T any] struct {
	Unrelated T `json:"unrelated"`
}

func (m *Member) answerUnrelated(from consensus.Node, q *unrelatedCall[journal.ID]) unrelatedCall[bool] {
	ctx, cancel := context.WithTimeout(m.Tasks.Context(), succeedAfter)
	defer cancel()
	g, other := m.Group(), q.Unrelated
	return unrelatedCall[bool]{g != nil && g.ID != other && g.CatchUp(ctx) && !Query(g, (*meta.State).HasStreams) &&
		!g.continues(other) && !g.hasAbsorbed(other) && g.Server(from) == nil && !g.IsRemoved(from)}
}
