package streamapi

import (
	"context"
	"maps"
	"slices"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A call reaches every server that may lead. If a link stalls, one of them gets it long after another has executed it.
// A second deletion would then hit a new stream or server with the same name, and a second update would undo later ones.
// That server may not know yet that it has been replaced, or it may have been elected since.

// harmsIfLate reports whether a second execution of a call would undo what has been done since. Creating a stream takes
// nothing away.
func harmsIfLate(call jsapi.Call) bool { return proposingCalls[call] && call != jsapi.StreamCreate }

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
		early = s.precedesMetaTerm(b)
	} else if p := s.Partition([]byte(to.Stream)); p != nil && p.Log() != nil {
		logged := p.LoggedRevision()
		log, early, changed = p.Log(), p.PrecedesTerm(b), func() bool {
			now := g.Stream(p.ID)
			return now != nil && !now.Deleted && now.SettingsRevision() > logged
		}
	}
	if early && wire.Field(m.Body[:m.Header], hdrResent) == nil { // a call is only sent again if it has found no leader
		return s.accept(to, m, b, func(r *request) { r.fail(jsapi.ErrClusterNotAvail) })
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
