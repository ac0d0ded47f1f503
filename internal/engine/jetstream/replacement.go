package jetstream

import (
	"context"
	"fmt"
	"slices"

	"dunlin/internal/engine/consensus"
)

// A server that starts with an empty disk is a new member, and the replicas that its name had still belong to the old
// one. Until they have been replaced, their streams have one copy fewer, and no other server may be stopped.

// learned reports whether this server has caught up with the roster since it started. Before that, it cannot tell what
// it is missing. An answer that arrives after ctx has ended counts for the next call.
func (m *meta) learned(ctx context.Context) bool {
	if m.caughtUp.Load() {
		return true
	}
	done := make(chan struct{})
	m.log.Read(func(ok bool) {
		if ok {
			m.caughtUp.Store(true)
		}
		close(done)
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
	return m.caughtUp.Load()
}

// isNamesake reports whether another member has the name and the cluster of this server.
func (m *meta) isNamesake(s *server) bool {
	e := m.engine
	return s.Node != e.shared.self && s.Name == e.o.Server && s.Cluster == e.clusterName()
}

// removedNamesakes returns the removed members that had the name of this server.
func (m *meta) removedNamesakes() (nodes []consensus.Node) {
	m.mu.Lock()
	former := m.roster.Former // only appended to
	m.mu.Unlock()
	for _, s := range former {
		if m.isNamesake(s) {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// missingReplicas explains which replicas this server should have and lacks, and what to do; "" if there are none.
func (m *meta) missingReplicas() string {
	e, streams, members := m.engine, m.streams(), m.log.Status().Members
	votes := func(node consensus.Node) bool {
		return slices.Contains(members.Voters, node) || slices.Contains(members.Outgoing, node)
	}
	for _, old := range m.servers() {
		if !m.isNamesake(old) || e.up(old.Node) {
			continue
		}
		what := "its vote in the meta group"
		if names := namesOf(streams, func(s *entry) bool { return s.on(old.Node) != nil }); names != "" {
			what = "its replicas of " + names
		} else if !votes(old.Node) {
			continue
		}
		return fmt.Sprintf("this server has a different store_dir from the earlier server %q, and lacks %s. Stop no other server. "+
			"Restore the old store_dir, or if it is lost, run: nats server cluster peer-remove %s", old.Name, what, peerID(old.Node))
	}
	replaced := m.removedNamesakes()
	if names := namesOf(streams, func(s *entry) bool { return m.awaitsReplacement(s, replaced) }); names != "" {
		return fmt.Sprintf("a removed server's replicas of %s have not been replaced yet. Stop no other server. "+
			"If this persists, check their placement and leader with nats stream info", names)
	}
	if slices.ContainsFunc(replaced, votes) {
		return "a removed server with this name still has a vote in the meta group. Stop no other server until it has been replaced"
	}
	for _, s := range streams {
		if s.Founders != nil && s.Aside == "" && s.on(e.shared.self) != nil && e.Serves(s.Account) && e.byNumber(s.ID) == nil {
			return fmt.Sprintf("JetStream stream '%s > %s' is not current", s.Account, s.Config.Name)
		}
	}
	return ""
}

// awaitsReplacement reports whether a stream still counts on a removed server, and that concerns this one: the removed
// server had its name, or this one is taking over the replica. A stream without any other replica is lost, so waiting
// would not help.
func (m *meta) awaitsReplacement(s *entry, namesakes []consensus.Node) bool {
	if s.Founders == nil || s.Aside != "" {
		return false
	}
	had := s.Replicas
	if s.Move != nil {
		had = s.Move.From
	}
	self := m.engine.shared.self
	takesOver := s.on(self) != nil && !slices.ContainsFunc(had, func(c copyOf) bool { return c.Server == self })
	waits := slices.ContainsFunc(had, func(c copyOf) bool {
		return slices.Contains(namesakes, c.Server) || takesOver && m.removed(c.Server)
	})
	return waits && slices.ContainsFunc(had, func(c copyOf) bool { return !m.gone(c.Server) })
}

// namesOf lists some of the streams that match; "" if none does.
func namesOf(streams []*entry, matches func(*entry) bool) string {
	var names []string
	for _, s := range streams {
		if matches(s) {
			names = append(names, "'"+s.Account+" > "+s.Config.Name+"'")
		}
	}
	return some(names)
}
