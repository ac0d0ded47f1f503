package metagroup

import (
	"fmt"
	"slices"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
)

// A server that starts with an empty disk is a new member, and the replicas that its name had still belong to the old
// member. Until they have been replaced, their streams have one replica fewer, and no other server may be stopped.

// isNamesake reports whether another member has the name and the cluster of this server.
func (ls *Losses) isNamesake(s *meta.Server) bool {
	n := ls.g.net
	return s.Node != n.Self && s.Name == n.Name && s.Cluster == n.ClusterName()
}

// removedNamesakes returns the removed members that had the name of this server.
func (ls *Losses) removedNamesakes() (nodes []consensus.Node) {
	ls.g.mu.Lock()
	former := ls.g.state.Former // only appended to
	ls.g.mu.Unlock()
	for _, s := range former {
		if ls.isNamesake(s) {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// MissingReplicas explains which replicas this server should have and lacks, and what to do; "" if there are none.
// unopened reports whether the server should serve a stream, but has not opened it.
func (ls *Losses) MissingReplicas(unopened func(*meta.Assignment) bool) string {
	g := ls.g
	streams, members := g.Streams(), g.log.Status().Members
	votes := func(node consensus.Node) bool {
		return slices.Contains(members.Voters, node) || slices.Contains(members.Outgoing, node)
	}
	for _, old := range g.Servers() {
		if !ls.isNamesake(old) || g.net.IsUp(old.Node) {
			continue
		}
		what := "its vote in the meta group"
		if names := streamNames(streams, func(s *meta.Assignment) bool { return s.ReplicaOn(old.Node) != nil }); names != "" {
			what = "its replicas of " + names
		} else if !votes(old.Node) {
			continue
		}
		if self := g.Server(g.net.Self); !old.Twin && (self == nil || !self.Twin) && ls.dependOn(old.Node) == "" {
			return fmt.Sprintf("this server is taking the place of the earlier server %q, and still lacks %s. Stop no other server. "+
				"If this persists, the others run an earlier version, or a stream has no leader without that server: restore the old store_dir, or run: nats server cluster peer-remove %s", old.Name, what, peerrpc.PeerID(old.Node))
		}
		return fmt.Sprintf("this server has a different store_dir from the earlier server %q, and lacks %s. Stop no other server. "+
			"Restore the old store_dir, or if it is lost, run: nats server cluster peer-remove %s", old.Name, what, peerrpc.PeerID(old.Node))
	}
	if why := ls.standsIn(streams); why != "" {
		return why
	}
	replaced := ls.removedNamesakes()
	if replaced != nil && !members.Has(g.net.Self) {
		return "this server is not a member of the meta group yet"
	}
	if names := streamNames(streams, func(s *meta.Assignment) bool { return ls.awaitsReplacement(s, replaced) }); names != "" {
		return fmt.Sprintf("a removed server's replicas of %s have not been replaced yet. Stop no other server. "+
			"If this persists, add a server or lower their replicas, and check their placement and leader with nats stream info", names)
	}
	if slices.ContainsFunc(replaced, votes) {
		return "a removed server with this name still has a vote in the meta group. Stop no other server until it has been replaced"
	}
	if len(members.Voters) < 3 && !votes(g.net.Self) && len(g.net.Others()) >= 2 || replaced != nil && len(members.Outgoing) > 0 {
		return "this server does not vote in the meta group yet, which needs three votes. Stop no other server"
	}
	for _, s := range streams {
		growing := s.Move != nil && len(s.Move.From) < 3 && len(s.Replicas) >= 3 // its new replicas may not vote yet
		if s.InitialVoters != nil && s.Aside == "" && s.ReplicaOn(g.net.Self) != nil && (growing || unopened(s)) {
			return fmt.Sprintf("JetStream stream '%s > %s' is not current", s.Account, s.Config.Name)
		}
	}
	return ""
}

// standsIn explains that this server may have been started in the place of one with another name, which was already down
// then. An operator would count all servers as healthy, although streams lack a replica.
func (ls *Losses) standsIn(streams []*meta.Assignment) string {
	g := ls.g
	for _, old := range g.Servers() {
		if old.Node == g.net.Self || old.Cluster != g.net.ClusterName() || g.net.IsUp(old.Node) || g.member.Witness.hasMet(old.Node) {
			continue
		}
		var lacking []*meta.Assignment
		for _, s := range streams {
			if len(s.Replicas) > 1 && s.ReplicaOn(old.Node) != nil {
				lacking = append(lacking, s)
			}
		}
		if len(lacking) > 0 && !slices.ContainsFunc(lacking, func(s *meta.Assignment) bool { return s.ReplicaOn(g.net.Self) != nil }) {
			return fmt.Sprintf("server %s has been down since before this one joined, and has replicas of %s. Stop no other server. "+
				"Start it, or if this server replaces it, run: nats server cluster peer-remove %s",
				old.Name, streamNames(lacking, func(*meta.Assignment) bool { return true }), peerrpc.PeerID(old.Node))
		}
	}
	return ""
}

// redialedIn is how long the other servers of a cluster may need to connect to one that has just started.
const redialedIn = 3 * time.Second

// Unjoined explains that this server has begun a meta group without streams, although it may belong to another one: its
// routes may name only itself, or servers that are empty, too. It returns "" otherwise.
func (ls *Losses) Unjoined() string {
	g := ls.g
	joins, empty := g.merger.target() != 0, Query(g, func(st *meta.State) bool { return len(st.Streams) == 0 })
	if other := g.merger.foreignPeer(); other != nil && other.Cluster == g.net.ClusterName() && (joins || empty) {
		return fmt.Sprintf("server %s keeps streams with other servers than this one, and the two groups have not been joined yet. "+
			"If this persists, see its /healthz", other.Name)
	}
	if empty && len(g.Servers()) <= 1 && time.Since(g.member.Witness.opened) < redialedIn {
		return "this server has no streams and no other servers yet, and waits a moment for them to connect"
	}
	return ""
}

// awaitsReplacement reports whether a stream still counts on a removed server, and that concerns this one: the removed
// server had its name, this one is taking over the replica, or the stream could not do without this one. A stream
// without any other replica is lost, so waiting would not help.
func (ls *Losses) awaitsReplacement(s *meta.Assignment, namesakes []consensus.Node) bool {
	if s.InitialVoters == nil || s.Aside != "" {
		return false
	}
	had := s.Replicas
	if s.Move != nil {
		had = s.Move.From
	}
	self := ls.g.net.Self
	takesOver := s.ReplicaOn(self) != nil && !slices.ContainsFunc(had, func(c meta.ReplicaRef) bool { return c.Server == self })
	left := len(slices.DeleteFunc(slices.Clone(had), func(c meta.ReplicaRef) bool { return ls.isGone(c.Server) }))
	fragile := s.ReplicaOn(self) != nil && len(had) >= 3 && left < len(had) && 2*(left-1) <= len(had)
	affected := slices.ContainsFunc(had, func(c meta.ReplicaRef) bool {
		return slices.Contains(namesakes, c.Server) || (takesOver || fragile) && ls.g.IsRemoved(c.Server)
	})
	rescued := namesakes != nil && s.Rescue != nil && len(s.Replicas) < s.Config.Replicas
	return (affected || rescued) && left > 0
}

// streamNames lists some of the streams that match; "" if none does.
func streamNames(streams []*meta.Assignment, matches func(*meta.Assignment) bool) string {
	var names []string
	for _, s := range streams {
		if matches(s) {
			names = append(names, "'"+s.Account+" > "+s.Config.Name+"'")
		}
	}
	return abbreviate(names)
}
