package metagroup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// succeedAfter is how long the meta leader must see a server down, or two namesakes up, before it believes that. A
// server that was killed counts as up for a second, and a new leader may not be connected to everybody yet.
const succeedAfter = 3 * time.Second

// successors lets a server with a new number take the place of an earlier one with its name. It removes the earlier one;
// Placer.restoreReplicaCounts and voters then move its replicas and its vote.
type successors struct {
	g    *Group
	seen map[consensus.Node]presence // of the servers that have namesakes
}

// presence says since when a server has been up, or down.
type presence struct {
	up    bool
	since time.Time
}

func areNamesakes(a, b *meta.Server) bool {
	return a.Node != b.Node && a.Name == b.Name && a.Cluster == b.Cluster
}

// reconcile takes one step, on the meta leader.
func (sc *successors) reconcile(ctx context.Context) {
	g, servers := sc.g, sc.g.Servers()
	before := sc.seen
	sc.seen = map[consensus.Node]presence{}
	for _, s := range servers {
		switch {
		case slices.ContainsFunc(servers, func(other *meta.Server) bool { return areNamesakes(s, other) }):
			p, known := before[s.Node]
			if up := g.net.IsUp(s.Node); !known || up != p.up {
				p = presence{up, time.Now()}
			}
			sc.seen[s.Node] = p
		case s.Twin:
			sc.setTwin(ctx, s, false)
		}
	}
	if len(sc.seen) == 0 {
		return
	}
	for _, s := range servers {
		for _, other := range servers {
			if areNamesakes(s, other) && sc.seen[s.Node].up && sc.settle(ctx, s, other) {
				return
			}
		}
	}
}

// settle decides between a running server and its namesake, and reports whether it has changed the metadata.
func (sc *successors) settle(ctx context.Context, s, other *meta.Server) bool {
	g, p := sc.g, sc.seen[other.Node]
	switch {
	case s.Twin || time.Since(p.since) < succeedAfter:
		return false
	case p.up && time.Since(sc.seen[s.Node].since) >= succeedAfter:
		g.member.warnOnce(s.Node, fmt.Sprintf("Two running servers are named %q; give each a unique server_name", s.Name))
		sc.setTwin(ctx, s, true)
		return true
	case p.up || other.Twin || g.Losses.dependOn(other.Node) != "":
		return false
	case s.Node == g.net.Self: // namesakes refuse routes to each other, so only a third server can tell
		g.log.HandOver()
		return true
	case !sc.allHaveLeaders(ctx, other.Node):
		return false
	}
	if g.Propose(ctx, &meta.Command{Remove: other.Node}) == nil { // otherwise it is tried again soon
		g.member.Log.Warn(fmt.Sprintf("Server %s has returned without its earlier data, or with damaged files; it takes over the replicas that it had", s.Name))
		g.Placer.restoreReplicaCounts()
	}
	return true
}

// leaderlessCall asks whether a stream with a replica on a server has no leader. The response has true or false.
type leaderlessCall[T any] struct {
	Leaderless T `json:"leaderless"`
}

func (m *Member) answerLeaderless(_ consensus.Node, q *leaderlessCall[consensus.Node]) leaderlessCall[bool] {
	return leaderlessCall[bool]{m.Host.Needs(q.Leaderless)}
}

// allHaveLeaders reports whether the streams of a server that is down have continued without it. The metadata cannot
// tell: the other replicas of a stream that is being moved or restored may not vote yet.
func (sc *successors) allHaveLeaders(ctx context.Context, server consensus.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, succeedAfter)
	defer cancel()
	others := sc.g.net.Others()
	open := len(others)
	peerrpc.Ask(ctx, sc.g.net, others, leaderlessCall[consensus.Node]{server}, func(_ consensus.Node, r *leaderlessCall[bool]) bool {
		open -= oneIf(!r.Leaderless)
		return r.Leaderless
	})
	return open == 0 && !sc.g.member.Host.Needs(server)
}

// nameFormer gives the numbers that this server has given up its current name, so that it replaces them although it was
// renamed. Without server_name, every start renames it. Every server does that for itself.
func (sc *successors) nameFormer(ctx context.Context) {
	g := sc.g
	for _, node := range g.member.stored.Former {
		self, former := g.Server(g.net.Self), g.Server(node)
		if self != nil && former != nil && former.Name != self.Name && !g.net.IsUp(node) {
			next := *former
			next.Name = self.Name
			_ = g.Propose(ctx, &meta.Command{Server: &next}) // it is tried again soon
		}
	}
}

func (sc *successors) setTwin(ctx context.Context, s *meta.Server, twin bool) {
	next := *s
	next.Twin = twin
	_ = sc.g.Propose(ctx, &meta.Command{Server: &next}) // it is tried again soon
}

// dependOn names the replicated streams of which a server may have the only copy of some acknowledged messages, as far
// as the servers that are up are concerned; "" if there are none. Only an operator may give that server up.
func (ls *Losses) dependOn(server consensus.Node) string {
	g, up := ls.g, ls.g.net.Others()
	depends := func(replicas []meta.ReplicaRef) bool {
		has, others := false, 0
		for _, c := range replicas {
			has = has || c.Server == server
			others += oneIf(c.Server == g.net.Self || slices.Contains(up, c.Server))
		}
		return has && len(replicas) > 1 && 2*others < len(replicas)
	}
	return streamNames(g.Streams(), func(a *meta.Assignment) bool { return depends(a.Replicas) || a.Move != nil && depends(a.Move.From) })
}

// successorOf returns the running server that has taken the place of a removed one, and has its tags; otherwise 0.
func (g *Group) successorOf(removed consensus.Node) consensus.Node {
	former := Query(g, func(st *meta.State) []*meta.Server { return st.Former }) // only appended to
	at := slices.IndexFunc(former, func(s *meta.Server) bool { return s.Node == removed })
	for _, s := range g.Servers() {
		if at >= 0 && areNamesakes(s, former[at]) && slices.Equal(s.Tags, former[at].Tags) && g.net.IsUp(s.Node) {
			return s.Node
		}
	}
	return 0
}

// passToSuccessors returns the next revision of a stream, in which successors have the replicas of removed servers. If one
// of those has no successor, the stream is placed again.
func (pl *Placer) passToSuccessors(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
	lost, next := pl.removedServers(old), *old
	next.Revision, next.Replicas, next.Leaving = old.Revision+1, slices.Clone(old.Replicas), slices.Clone(old.Leaving)
	for i, c := range old.Replicas {
		if !slices.Contains(lost, c.Server) {
			continue
		}
		to := pl.g.successorOf(c.Server)
		if to == 0 || next.ReplicaOn(to) != nil {
			return pl.Relocate(old, old.Config, lost...)
		}
		next.Replicas[i], next.Leaving = meta.ReplicaRef{Number: RandomNode(), Server: to}, append(next.Leaving, c)
	}
	if lost == nil {
		return pl.Relocate(old, old.Config)
	}
	if old.Move == nil {
		next.Move = &meta.Move{Since: time.Now().UTC(), From: old.Replicas, Placement: old.Config.Placement}
	}
	return &next, nil
}

// wasReplaced reports whether a removed server that has come back may replace its successor in turn, because that is
// down: its old disk was probably attached again.
func (g *Group) wasReplaced(p peerrpc.Peer) (replaced bool) {
	for _, s := range g.Servers() {
		if areNamesakes(s, &meta.Server{Node: p.Node, Name: p.Name, Cluster: p.Cluster}) {
			if replaced = !g.net.IsUp(s.Node); !replaced {
				break
			}
		}
	}
	return replaced
}

// Predecessor finds the replica of a stream that an earlier server with the name of this one had. decided is false
// while that is not known, or while that server has not been removed yet.
func (ls *Losses) Predecessor(a *meta.Assignment) (replica *meta.ReplicaRef, decided bool) {
	self := ls.g.Server(ls.g.net.Self)
	if self == nil {
		return nil, false
	}
	former := ls.g.member.stored.Former
	for _, node := range slices.Concat(ls.removedNamesakes(), former) {
		if c := a.ReplicaOn(node); c != nil && ls.g.IsRemoved(node) {
			return c, true
		}
	}
	return nil, self.Twin || !slices.ContainsFunc(ls.g.Servers(), func(s *meta.Server) bool {
		return a.ReplicaOn(s.Node) != nil && (areNamesakes(s, self) || slices.Contains(former, s.Node) && !ls.g.net.IsUp(s.Node))
	})
}

// inherited lists the streams that an earlier server with this name may have left here.
func (g *Group) inherited() []*meta.Assignment {
	return append(Query(g, (*meta.State).Degraded), g.member.Catalog.Select(func(a *meta.Assignment) bool {
		return !a.Deleted && a.Replicas != nil && a.ReplicaOn(g.net.Self) == nil
	})...)
}
