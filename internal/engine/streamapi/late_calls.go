package streamapi

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A call reaches every server that may lead. If a link stalls, one of them gets it long after another has executed it.
// A second deletion would then hit a new stream or server with the same name, and a second update would undo later ones.
// That server may not know yet that it has been replaced, or it may have been elected since.
//
// So the first server that has a call for the meta leader stamps it with the term, and so does a server that sends a call
// to a stream's leader again. Only the leader of that term executes it. Other calls are late if they precede the fence
// that a new leader has set on its links.
//
// Calls to the meta leader that may be repeated get the stamp, too. It tells a former leader which of them may have reached
// its successor too early.

// hdrTerm is the stamp. 0 means that there is no leader: the call's first server holds it, and sends it again.
const hdrTerm = "Dunlin-Term"

func withStamp(header []byte, term uint64) []byte {
	return wire.SetField(nil, header, hdrTerm, strconv.AppendUint(nil, term, 10))
}

func stampOf(m *wire.Msg) (term uint64, ok bool) {
	term, err := strconv.ParseUint(string(wire.Field(m.Body[:m.Header], hdrTerm)), 10, 64)
	return term, err == nil
}

// Stamp implements account.Standby.
func (sb *standby) Stamp(m *wire.Msg, own bool) []byte {
	s := sb.svc
	to, ok := jsapi.ParseAddress(string(m.Subject))
	g := s.group()
	if !ok || g == nil || !s.getsStamp(&to) {
		return nil
	}
	term, known := s.api.metaTerm(g)
	switch _, stamped := stampOf(m); {
	case !known && stamped:
		return wire.DropField(nil, m.Body[:m.Header], hdrTerm)
	case !known:
		return nil
	case own && len(m.Reply) > 0 && s.leaderless(&to, m.Subject) != nil:
		term = 0
	}
	return withStamp(m.Body[:m.Header], term)
}

// metaTerm returns the term of the meta group, and false if this server would not learn of a later one.
func (a *API) metaTerm(g *metagroup.Group) (term uint64, known bool) {
	status, up := g.Log().Status(), 0
	for _, node := range status.Members.Voters {
		if a.Env.Net.IsUp(node) {
			up++
		}
	}
	return status.Term, 2*up > len(status.Members.Voters) && !status.Impaired && !a.member.WasRemoved()
}

// leadership is a term in which this server was the meta leader. Terms of different groups have nothing in common.
type leadership struct {
	group *metagroup.Group
	term  uint64
}

// ledTerm returns the last term in which this server led a group; 0 if there is none.
func (a *API) ledTerm(g *metagroup.Group) uint64 {
	if led := a.led.Load(); led != nil && led.group == g {
		return led.term
	}
	return 0
}

// getsStamp reports whether a call asks this cluster's meta leader for a change or a list.
func (s *Service) getsStamp(to *jsapi.Address) bool {
	return (proposingCalls[to.Call] || idempotent[to.Call]) && !isStreamCall(to) && (to.Domain == "" || to.Domain == s.Env.Domain) &&
		systemCalls[to.Call] == s.Account.IsSystem && s.answersAll()
}

// missedSuccessor reports whether a call was sent while this server was the meta leader, and has arrived just after.
func (s *Service) missedSuccessor(to *jsapi.Address, m *wire.Msg) bool {
	term, stamped := stampOf(m)
	return stamped && s.ledLast(to) && s.getsStamp(to) && term == s.api.ledTerm(s.group())
}

// dispatchStamped handles a call for the meta leader of a term.
func (s *Service) dispatchStamped(to *jsapi.Address, m *wire.Msg, b *sublist.Batch, term uint64) bool {
	g := s.group()
	_, server := b.Origin.(sublist.PeerSink)
	switch now, leads := g.Log().Term(), s.answers(to); {
	case term == 0:
		return !server && s.accept(to, m, b, (*request).awaitLeader)
	case term == now && leads:
		return s.acceptChange(to, m, b)
	case term == now && s.elected(to):
		return s.accept(to, m, b, func(r *request) { awaitOwnTerm(r, term) })
	case term < now && leads, term == s.api.ledTerm(g), !server && s.leaderless(to, m.Subject) != nil:
		return s.accept(to, m, b, (*request).refuseLate)
	}
	return false
}

// awaitOwnTerm executes a call once this server, which has been elected for a term, leads.
func awaitOwnTerm(r *request, term uint64) {
	r.await(func(*task.Waiter) func() {
		switch {
		case r.svc.group().Log().Term() != term:
			return r.refuseLate
		case r.svc.answers(r.to):
			return r.start
		}
		return nil
	}, r.refuseLate)
}

func (r *request) refuseLate() { r.fail(jsapi.ErrClusterNotAvail) }

// harmsIfLate reports whether a second execution of a call would undo what has been done since. Creating a stream takes
// nothing away.
func harmsIfLate(call jsapi.Call) bool { return proposingCalls[call] && call != jsapi.StreamCreate }

// precedesTerm reports whether a call may have been sent to an earlier leader of a stream, too.
func precedesTerm(p *partition.Partition, m *wire.Msg, b *sublist.Batch) bool {
	if term, ok := stampOf(m); ok && p.Log() != nil {
		return term != p.Log().Term()
	}
	return p.PrecedesTerm(b)
}

// precedesMetaTerm reports whether b's current messages may have been sent before this server became the meta leader.
// Until the links are fenced, that holds for everything that they bring.
func (s *Service) precedesMetaTerm(b *sublist.Batch) bool {
	if g := s.group(); g == nil || !g.IsLeader() || s.api.fencedSince.Load() != g.LedSince() {
		return b.Link != nil
	}
	fence := s.metaFence.Load()
	return fence != nil && fence.Holds(b)
}

// acceptChange accepts a call that deletes, updates or moves something, unless it is late.
func (s *Service) acceptChange(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	g := s.group()
	if g == nil {
		return s.accept(to, m, b, (*request).start)
	}
	known, log, early := g.Lookup(s.Account.Name, to.Stream), g.Log(), false
	changed := func() bool {
		now := g.Lookup(s.Account.Name, to.Stream)
		return now != nil && (known == nil || now.ID != known.ID)
	}
	if to.Call != jsapi.StreamDelete && to.Call != jsapi.StreamUpdate { // an operator's call, which may affect any stream
		changed = func() bool { return true }
	}
	if to.Call != jsapi.StreamUpdate {
		_, stamped := stampOf(m)
		early = !stamped && s.precedesMetaTerm(b)
	} else if p := s.Partition([]byte(to.Stream)); p != nil && p.Log() != nil {
		logged := p.LoggedRevision()
		log, early, changed = p.Log(), precedesTerm(p, m, b), func() bool {
			now := g.Stream(p.ID)
			return now != nil && !now.Deleted && now.SettingsRevision() > logged
		}
	}
	if early {
		return s.accept(to, m, b, (*request).refuseLate)
	}
	term := log.Term()
	return s.accept(to, m, b, func(r *request) {
		r.superseded = func() bool { return changed() && !isLatestTerm(s.Env.Tasks.Context(), log, term) }
		r.start()
	})
}

// isLatestTerm reports whether a majority confirms that no leader has been elected after a term.
func isLatestTerm(ctx context.Context, log *consensus.Log, term uint64) bool {
	done := make(chan bool, 1)
	log.Read(func(ok bool) { done <- ok })
	select {
	case ok := <-done:
		return ok && log.Term() == term
	case <-ctx.Done():
		return false
	}
}

// fenceMetaTerms marks on the links of all accounts when this server becomes the meta leader.
func (a *API) fenceMetaTerms(ctx context.Context) {
	var since int64
	for task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&a.Env.Net.Changed)
		g := a.member.Group()
		if g == nil || !g.IsLeader() || g.LedSince() == since {
			return false
		}
		since = g.LedSince()
		if term := g.Log().Term(); g.Log().Leader() == a.Env.Net.Self {
			a.led.Store(&leadership{g, term})
		}
		return true
	}) {
		a.mu.RLock()
		services := slices.Collect(maps.Values(a.services))
		a.mu.RUnlock()
		for _, s := range services {
			if s.answersAll() {
				s.metaFence.Store(new(s.Account.Fence()))
			}
		}
		a.fencedSince.Store(since)
	}
}
