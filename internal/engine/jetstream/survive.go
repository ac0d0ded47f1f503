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

// rescue records how a stream has continued.
type rescue struct {
	// Term is later than any in which the lost replicas can have taken part.
	Term uint64 `json:"term"`
	// Was are the replicas that have continued, with their old numbers.
	Was []copyOf `json:"was"`
}

// survives reports whether a server continues with the replica that it has, under another number.
func (e *entry) survives(have *entry, self consensus.Node) bool {
	mine, old := e.on(self), have.on(self)
	return !e.Deleted && e.Rescue != nil && mine != nil && old != nil && *old != *mine && slices.Contains(e.Rescue.Was, *old) && slices.Contains(e.Founders, *mine)
}

// applyTo makes a replica continue with the new members. Its last checkpoint may be from before the rescue.
func (r *rescue) applyTo(saved *consensus.Saved, self consensus.Node) {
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
	surviveLook  = time.Second
	surviveAfter = 5 * time.Second // a server that was removed may be restarting, and still have the stream
	termsApart   = 1 << 20
)

// gone reports whether a server was removed and is down.
func (m *meta) gone(server consensus.Node) bool { return m.removed(server) && !m.engine.up(server) }

// surviving makes streams of this server that have lost most of their replicas continue. Any server that has one of
// them does that.
func (m *meta) surviving(ctx context.Context) {
	since := map[*Stream]time.Time{}
	look := time.NewTicker(surviveLook)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		for s := range since {
			if !m.hopeless(s) {
				delete(since, s)
			}
		}
		for _, s := range m.followed() {
			if since[s].IsZero() && m.hopeless(s) {
				since[s] = time.Now()
			}
		}
		for s, at := range since {
			if time.Since(at) < surviveAfter {
				continue
			}
			if next := m.without(s); next != nil {
				_ = m.give(ctx, &order{Stream: next}) // it is tried again soon, unless another server was faster
			}
			delete(since, s)
		}
		if m.leads.Load() {
			m.complete()
		}
	}
}

// followed are the replicated streams that this server does not lead. If no server was removed, it returns none,
// because they need no help.
func (m *meta) followed() (list []*Stream) {
	m.mu.Lock()
	removed := len(m.roster.Removed) > 0 && m.roster.Level >= ordersLevel
	m.mu.Unlock()
	if !removed {
		return nil
	}
	e := m.engine
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, s := range e.byID {
		if !s.leads.Load() && s.log.Load() != nil {
			list = append(list, s)
		}
	}
	return list
}

// hopeless reports whether a stream can never have a leader again.
func (m *meta) hopeless(s *Stream) bool {
	log, servers := s.log.Load(), s.entry.Load().locate()
	if log.Leader() != 0 {
		return false
	}
	members := log.Status().Members
	lost := func(voters []consensus.Node) bool {
		left := 0
		for _, n := range voters {
			left += whether(!m.gone(servers[n]))
		}
		return len(voters) > 0 && 2*left <= len(voters)
	}
	return lost(members.Voters) || lost(members.Outgoing)
}

// without is the next revision of a stream, without the lost replicas; nil if none is left. Replicas without a vote
// start over with a copy, unless there are no others.
func (m *meta) without(s *Stream) *entry {
	old, status := m.stream(s.id), s.log.Load().Status()
	if old == nil || old.Deleted || old.Revision != s.entry.Load().Revision {
		return nil
	}
	var left []copyOf
	for _, numbers := range [...][]consensus.Node{slices.Concat(status.Members.Voters, status.Members.Outgoing), status.Members.Learners} {
		for _, c := range slices.Concat(old.Replicas, old.Leaving) {
			if slices.Contains(numbers, c.Number) && !m.gone(c.Server) {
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
	next.Revision, next.Founders, next.Replicas, next.Leaving = old.Revision+1, nil, nil, nil
	next.Rescue = &rescue{Term: status.Term + termsApart, Was: left}
	if old.Rescue != nil {
		next.Rescue.Was = slices.Concat(old.Rescue.Was, left)
	}
	for _, c := range slices.Concat(old.Replicas, old.Leaving) {
		renewed, wanted := copyOf{drawNode(), c.Server}, slices.Contains(old.Replicas, c)
		if slices.Contains(left, c) {
			next.Founders = append(next.Founders, renewed)
		} else if !wanted || m.gone(c.Server) {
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
	if len(next.Replicas) == len(next.Founders) && next.Leaving == nil {
		next.Move = nil
	}
	return &next
}

// complete gives streams their full number of replicas as soon as there are servers for them: streams that were
// rescued, and streams with a replica on a server that was removed before another one could replace it.
func (m *meta) complete() {
	for _, old := range m.streams() {
		lost := m.lostBy(old)
		rescued := old.Rescue != nil && old.Move == nil && len(old.Replicas) < old.Config.Replicas
		if !rescued && (lost == nil || 2*len(lost) >= len(old.Replicas)) { // most are lost: see surviving
			continue
		}
		_, _ = m.revise(old, func(old *entry) (*entry, *jsapi.Error) {
			return m.engine.relocate(old, old.Config, m.lostBy(old)...)
		}) // it is tried again soon
	}
}

// lostBy are the removed servers that should have replicas of a stream.
func (m *meta) lostBy(e *entry) (servers []consensus.Node) {
	for _, c := range e.Replicas {
		if m.removed(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

// tellLeft logs what is left of a rescued stream, if this server leads it.
func (s *Stream) tellLeft(ctx context.Context) {
	look := time.NewTicker(surviveLook / 10)
	defer look.Stop()
	for log := s.log.Load(); !s.leads.Load(); {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if leader := log.Leader(); leader != 0 && s.entry.Load().locate()[leader] != s.engine.shared.self {
			return
		}
	}
	s.ask(func() {
		last, until := s.replica.Store.State(), "no messages"
		if last.Last > 0 {
			until = fmt.Sprintf("messages up to sequence %d, of %s", last.Last, time.Unix(0, last.LastTime).UTC().Format(time.RFC3339))
		}
		s.engine.log.Warn(fmt.Sprintf("Stream %q of account %q continues without its lost replicas. It has %s; messages that only those replicas had are lost", s.name, s.tenant.account.Name, until))
	}, func(*jsapi.Error) {})
}

// acceptMax is how long a person may take to accept a loss.
const acceptMax = 5 * time.Minute

// accepts reports whether the operator has already been told what is lost with a server.
func (m *meta) accepts(server consensus.Node) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	told := time.Since(m.warned[server]) < acceptMax
	m.warned[server] = time.Now()
	return told
}

// risk lists the streams that lose replicas or data if a server never comes back; "" if there is none. Streams that no
// other server has are already lost.
func (m *meta) risk(server consensus.Node) string {
	if m.engine.up(server) {
		return "" // they can leave it
	}
	var names []string
	for _, e := range m.streams() {
		all := e.Replicas
		if e.Move != nil {
			all = e.Move.From // without a leader, they have not changed yet
		}
		has := slices.ContainsFunc(all, func(c copyOf) bool { return c.Server == server })
		left := slices.DeleteFunc(slices.Clone(all), func(c copyOf) bool { return c.Server == server || m.gone(c.Server) })
		if has && len(left) > 0 && 2*len(left) <= len(all) {
			names = append(names, e.Account+" > "+e.Config.Name)
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("without server %s, most replicas of these streams are lost: %s. They can go on with what the others have, and may lose their last messages. To accept that, send the request again within five minutes",
		m.engine.serverName(server), some(names))
}

// some lists names, up to a limit.
func some(names []string) string {
	const most = 20
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// rescuedFrom are the streams that have continued without a server.
func (m *meta) rescuedFrom(server consensus.Node) (list []journal.ID) {
	for _, e := range m.streams() {
		if e.Rescue != nil && e.on(server) == nil {
			list = append(list, e.ID)
		}
	}
	return list
}

// leaveStreams is called on a server that was considered lost and removed, but has come back: others serve these
// streams now.
func (e *Engine) leaveStreams(lost []journal.ID) {
	for _, id := range lost {
		s := e.byNumber(id)
		if s == nil {
			continue
		}
		e.tasks.Go("leave a stream", func(context.Context) {
			e.changing.Lock()
			defer e.changing.Unlock()
			if e.byNumber(id) != s {
				return
			}
			e.closeStream(id)
			e.log.Error(fmt.Sprintf("Stream %q of account %q is not served by this server, which was removed from the cluster: others have gone on without it. Its messages are kept in %s", s.name, s.tenant.account.Name, e.messagesDir(id)))
		})
	}
}

func (e *Engine) byNumber(id journal.ID) *Stream {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.byID[id]
}
