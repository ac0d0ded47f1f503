package streamapi

import (
	"context"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

const (
	leaderWait   = 2 * time.Second // how long a call waits for a leader; an election takes about a second
	resendWindow = 2 * leaderWait  // for how long after an election calls may be repeated
)

// await is how every call waits for a leader. It calls decide whenever a server, a leader, the metadata or the interest
// in the call's subject has changed, until decide returns the next step, or the time is up and the next step is
// otherwise.
func (r *request) await(decide func(*task.Waiter) (next func()), otherwise func()) {
	if r.deadline.IsZero() {
		r.deadline = time.Now().Add(leaderWait)
	}
	standby := &r.svc.standby
	standby.calls.Add(1)
	r.later(func(ctx context.Context) {
		defer standby.emptied.Notify()
		defer standby.calls.Add(-1)
		ctx, cancel := context.WithDeadline(ctx, r.deadline)
		defer cancel()
		var interest task.Signal
		defer r.svc.Account.Watch(r.msg.Subject, interest.Notify).Stop()
		var next func()
		if !task.Await(ctx, func(w *task.Waiter) bool {
			w.Watch(&interest)
			w.Watch(&r.svc.Env.Net.Changed)
			next = decide(w)
			return next != nil
		}) {
			next = otherwise
		}
		next()
	})
}

// leaderless returns the reason why no server answers a call that is published to a subject; nil if one does.
func (s *Service) leaderless(to *jsapi.Address, subj []byte) *jsapi.Error {
	g := s.group()
	if isStreamCall(to) {
		if p := s.Partition([]byte(to.Stream)); p != nil {
			if log := p.Log(); log != nil && !s.reaches(peerrpc.LeaderOf(log, p.Assignment().Locations()), p.IsLeader(), subj) {
				return jsapi.ErrClusterNotAvail
			}
			return nil
		}
		if g != nil {
			if a := g.Lookup(s.Account.Name, to.Stream); a != nil {
				return checkReachable(s.Env.Net, a)
			}
		}
	}
	if g == nil || g.IsMerging() || !s.reaches(g.Log().Leader(), g.IsLeader(), subj) {
		return jsapi.ErrClusterNotAvail
	}
	return nil
}

// reaches reports whether a leader receives what clients of the account publish to a subject, and answers it. In the
// first moments of a cluster, the servers may already have a leader, but no route yet that carries the account. A
// server that was just elected starts to lead when it has applied the whole log.
func (s *Service) reaches(server consensus.Node, leads bool, subj []byte) bool {
	n := s.Env.Net
	switch {
	case server == n.Self:
		return leads
	case server == 0 || !n.IsUp(server):
		return false
	case n.Reaches == nil:
		return true
	}
	peers := n.Peers()
	i := slices.IndexFunc(peers, func(p peerrpc.Peer) bool { return p.Node == server })
	return i < 0 || peers[i].Cluster != n.ClusterName() || // gateways send everything until they know the interest
		n.Reaches(peers[i].Name, s.Account, subj)
}

// checkReachable returns the reason why a stream on other servers cannot have a leader; nil if it can.
func checkReachable(n *peerrpc.Network, a *meta.Assignment) *jsapi.Error {
	if a.Aside != "" {
		return jsapi.ErrStreamOfflineReason.With(a.Aside)
	}
	up := 0
	for _, c := range a.Replicas {
		if n.IsUp(c.Server) {
			up++
		}
	}
	switch {
	case up == 0:
		return jsapi.ErrStreamOffline
	case 2*up <= len(a.Replicas):
		return jsapi.ErrClusterNotAvail
	}
	return nil
}

// elected reports whether this server will answer a call about the list of streams as soon as it leads.
func (s *Service) elected(to *jsapi.Address) bool {
	g := s.group()
	return !isStreamCall(to) && g != nil && g.Log().Leader() == s.Env.Net.Self && !g.IsLeader()
}

// ledLast reports whether this server answered a call about the list of streams until the present election.
func (s *Service) ledLast(to *jsapi.Address) bool {
	g := s.group()
	return !isStreamCall(to) && g != nil && s.api.ledTerm(g) != 0 && time.Since(time.Unix(0, g.LedSince())) < leaderWait
}

// holdLeaderless keeps a call that no server answers because there is no leader. Only the client's own server, the last
// leader and a server that is about to lead do that. If there is a leader soon, it sends the call again.
func (s *Service) holdLeaderless(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	if _, server := b.Origin.(sublist.PeerSink); server && !s.elected(to) && !s.ledLast(to) || len(m.Reply) == 0 || to.Call == jsapi.ConsumerNext || to.Call == jsapi.DirectGet {
		return false
	}
	if systemCalls[to.Call] && !s.Account.IsSystem || s.leaderless(to, m.Subject) == nil && !s.missedSuccessor(to, m) {
		return false
	}
	if harmsIfLate(to.Call) && b.Link != nil { // see precedesMetaTerm
		return s.accept(to, m, b, (*request).refuseLate)
	}
	return s.accept(to, m, b, (*request).awaitLeader)
}

// awaitLeader executes the call, or sends it again, once some server will answer it.
func (r *request) awaitLeader() {
	var why *jsapi.Error
	r.await(func(w *task.Waiter) func() {
		if p := r.svc.Partition([]byte(r.to.Stream)); p != nil {
			w.Watch(&p.Changes)
		}
		switch why = r.svc.leaderless(r.to, []byte(r.msg.Subject)); {
		case why != nil:
			return nil
		case r.svc.answers(r.to):
			return r.start
		}
		return r.resend
	}, func() { r.fail(why) })
}

// awaitReplica executes the call when this server leads the partition, or sends it again when another one does.
//
// While the leader of a stream is changing, each server may receive calls about the stream when it is not the leader.
// The last leader keeps them, as do others where that can do no harm, and the new leader executes them. Servers that do
// not become the leader send them again, marked, and the leader drops those that it has already received.
func (r *request) awaitReplica(p *partition.Partition) {
	r.await(func(w *task.Waiter) func() {
		w.Watch(&p.Changes)
		switch elsewhere, here := p.Group.LedElsewhere(), p.Accepts(); {
		case r.last && (here || elsewhere && !p.Group.LedLast()): // the leader in between has handled the call
			return r.drop
		case elsewhere:
			return r.resend
		case here && time.Now().Before(r.deadline):
			return r.restart
		}
		return nil
	}, func() { r.fail(jsapi.ErrClusterNotAvail) }) // a client that already has an answer ignores this one
}

// awaitRevision holds a request of askLeader until this server leads the stream with the requested revision, or knows
// that another one will answer.
func (r *request) awaitRevision() {
	s, id := r.svc, journal.ID(r.headerUint(hdrStreamID))
	r.drop() // every server holds one for each stream that is being created, which must not crowd out clients
	release := func() { s.counts.held.Add(-1) }
	if s.counts.held.Add(1) > s.api.Requests {
		release()
		return
	}
	r.await(func(w *task.Waiter) func() {
		if p := s.Partition([]byte(r.to.Stream)); p != nil && p.ID == id {
			w.Watch(&p.Changes)
			if p.Accepts() && p.HasRevision(r.headerUint(hdrRevision)) {
				return func() { release(); s.counts.open.Add(1); r.start() }
			}
			if p.Log() != nil && p.Group.LedElsewhere() && p.Assignment().Move == nil && p.Assignment().Revision >= r.headerUint(hdrRevision) {
				return release
			}
		} else if a := s.api.member.Lookup(s.Account.Name, r.to.Stream); a != nil && a.ID == id && a.ReplicaOn(s.Env.Net.Self) == nil {
			return release
		}
		return nil
	}, release)
}

// waitsForLeader reports whether a call should wait for the next leader if there is none. A call that requests another
// leader should not.
func waitsForLeader(to *jsapi.Address, reply int, header []byte) bool {
	switch to.Call {
	case jsapi.ConsumerNext, jsapi.DirectGet, jsapi.StreamStepDown, jsapi.ConsumerStepDown:
		return false
	}
	return reply > 0 && isStreamCall(to) && wire.Field(header, hdrRevision) == nil
}

// holdForLeader keeps a call about a stream whose leader is changing.
func (s *Service) holdForLeader(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	header := m.Body[:m.Header]
	if !waitsForLeader(to, len(m.Reply), header) {
		return false
	}
	p := s.Partition([]byte(to.Stream))
	if p == nil || p.Log() == nil {
		return false
	}
	last := false
	switch _, server := b.Origin.(sublist.PeerSink); {
	case p.Group.LedLast(), idempotent[to.Call] && wire.Field(header, hdrResent) == nil:
		if p.Group.LedElsewhere() && !p.Log().Between() {
			return false // that leader has received the call, too
		}
		last = !idempotent[to.Call]
	case p.Group.Elected(): // the client's server may know that already, and then does not keep the call
	case p.Group.LedElsewhere(), server && wire.Field(header, hdrResent) == nil:
		return false
	}
	return s.accept(to, m, b, func(r *request) {
		r.last = last
		r.awaitReplica(p)
	})
}
