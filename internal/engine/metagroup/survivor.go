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

// If most servers lose their disks and start before the others, they begin an empty cluster and serve clients. Waiting
// for an operator would only hide the streams that have survived, while clients create them again. So the survivors do
// what rescue and peer-remove would, and then merge with the new cluster.

// survivor rescues a group whose missing servers have all been replaced by those of a new cluster.
type survivor struct{ g *Group }

func (sv survivor) run(ctx context.Context) {
	var lost []consensus.Node
	var since time.Time
	for task.Sleep(ctx, pollEvery) {
		now, successors := sv.replacedServers()
		if !slices.Equal(now, lost) {
			lost, since = now, time.Now()
		}
		if lost == nil || time.Since(since) < succeedAfter {
			continue
		}
		if err := sv.rescue(ctx, lost, successors); err != nil && ctx.Err() == nil {
			sv.g.member.warnOnce(sv.g.net.Self, fmt.Sprintf("Most servers have returned without their data, and this one cannot continue without it yet: %v", err))
		}
		since = time.Now()
	}
}

// replacedServers returns the servers that a group without a leader lacks, and their running namesakes in another group.
// It returns nothing if any of the missing servers may still come back, or another survivor is to act.
func (sv survivor) replacedServers() (lost, successors []consensus.Node) {
	g := sv.g
	if g.net.HasLeader(g.log, nil) || g.member.removedAt.Load() != 0 || !g.Upgraded() {
		return nil, nil
	}
	members, live := g.log.Status().Members, g.member.liveServers()
	if slices.ContainsFunc(slices.Concat(members.Voters, members.Outgoing), func(n consensus.Node) bool { return g.Server(n) == nil && !g.IsRemoved(n) }) {
		return nil, nil
	}
	for _, s := range g.Servers() {
		if at := slices.IndexFunc(live, func(p peerrpc.Peer) bool { return p.Node == s.Node }); at >= 0 {
			if live[at].Meta != g.ID || s.Node < g.net.Self {
				return nil, nil
			}
			continue
		}
		at := slices.IndexFunc(live, func(p peerrpc.Peer) bool {
			return areNamesakes(s, &meta.Server{Node: p.Node, Name: p.Name, Cluster: p.Cluster}) && p.Meta != 0 && p.Meta != g.ID
		})
		if at < 0 || s.Twin {
			return nil, nil
		}
		lost, successors = append(lost, s.Node), append(successors, live[at].Node)
	}
	slices.Sort(lost)
	return lost, successors
}

// rescue continues without the lost servers, unless the group of their successors has already continued from this one.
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

// unrelatedCall asks whether a server's meta group has a leader, and knows neither the given group nor the asking server.
// The response has true or false.
type unrelatedCall[T any] struct {
	Unrelated T `json:"unrelated"`
}

func (m *Member) answerUnrelated(from consensus.Node, q *unrelatedCall[journal.ID]) unrelatedCall[bool] {
	ctx, cancel := context.WithTimeout(m.Tasks.Context(), succeedAfter)
	defer cancel()
	g, other := m.Group(), q.Unrelated
	return unrelatedCall[bool]{g != nil && g.ID != other && g.CatchUp(ctx) && !g.continues(other) && !g.hasAbsorbed(other) && g.Server(from) == nil && !g.IsRemoved(from)}
}
