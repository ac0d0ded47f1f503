package jetstream

import (
	"bytes"
	"context"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// A replicated stream has its configuration twice: in the roster, and as settings in its own log. A server may be
// behind in one log and current in the other, and older limits would remove acknowledged messages. So settings carry
// their revision, and a leader proposes its entry only if that is at least as new as the settings in the log. If the log
// has settings without a revision, the leader first asks the meta group for the latest one.
//
// A leader has applied all commands of earlier terms, so this check keeps older settings out of the log. Replicas apply
// whatever is in the log, which keeps those of different versions equal.

// confirmAgain is how long a leader waits before it asks the meta group again.
const confirmAgain = time.Second

// settingsRevision is the revision that the entry's settings have in the stream's log. It starts at 1, because 0 means
// unknown. Outside a cluster, revisions are not counted.
func (e *entry) settingsRevision() uint64 {
	if e.Replicas == nil {
		return 0
	}
	return e.Revision + 1
}

// isLatest reports whether an entry is known to be at least as new as the settings in the log. It runs in the loop.
func (s *Stream) isLatest(e *entry) bool {
	machine := s.replica.Machine
	if e.Founders == nil || machine.Config().Name == "" { // no other server has proposed settings
		return true
	}
	latest := machine.Revision()
	if s.leader != nil {
		latest = max(latest, s.leader.confirmed)
	}
	return latest != 0 && e.settingsRevision() >= latest
}

// hasSettings reports whether the log has the settings of an entry. An earlier revision with the same configuration does
// not count: a server that only knows a revision in between would replace it. It runs in the loop.
func (s *Stream) hasSettings(e *entry) bool {
	machine := s.replica.Machine
	if e.Founders != nil && s.isLatest(e) && machine.Revision() < e.settingsRevision() {
		return false
	}
	return bytes.Equal(marshal(machine.Config()), marshal(e.Config))
}

// settings is the newest configuration that this server knows. It runs in the loop.
func (s *Stream) settings() *jsapi.StreamConfig {
	if e := s.entry.Load(); s.isLatest(e) {
		return e.Config
	}
	return new(*s.replica.Machine.Config()) // the machine changes its own in place
}

// takeSettings makes the leader serve the stream with its newest configuration, and proposes that if the log lacks it.
func (s *Stream) takeSettings() {
	s.giveDirect()
	l := s.leader
	if l == nil || s.ended != nil {
		return
	}
	s.ledWith.Store(s.replica.Machine.Revision())
	switch e := s.entry.Load(); {
	case s.hasSettings(e):
	case s.isLatest(e):
		_ = l.configure(journal.Control, s.entry.Load, func(stream.Result) {}) // the next leader does it again
	case s.replica.Machine.Revision() == 0 && l.confirmed == 0:
		l.confirmRevision()
	}
	config := s.settings()
	s.allowBatches(config)
	s.subscribe(config.Subjects)
	l.copyFrom(config)
}

// overtake raises the revision of an entry that was just updated above the one in the stream's log, so that the update
// takes effect. The log is only ahead if the roster has lost revisions: in a rescue, or when the stream was renumbered.
func (m *meta) overtake(e *entry, logged uint64) (_ *entry, err error) {
	for err == nil && e.settingsRevision() <= logged {
		e, err = m.revise(e, func(old *entry) (*entry, *jsapi.Error) {
			next := *old
			next.Revision++
			return &next, nil
		})
	}
	return e, err
}

// confirmRevision asks the meta group for the latest revision of the settings, and then calls takeSettings again.
func (l *leader) confirmRevision() {
	if l.confirming {
		return
	}
	l.confirming = true
	s := l.stream
	s.engine.tasks.Go("confirm settings", func(ctx context.Context) {
		revision := s.engine.latestRevision(ctx, s.id)
		if revision == 0 && !pause(ctx, confirmAgain) {
			return
		}
		s.Do(func() {
			l.confirming, l.confirmed = false, revision
			if s.leader == l && !s.declines() {
				s.takeSettings()
			}
		})
	})
}

// latestRevision is the revision of a stream's settings that the meta group has committed; 0 if it does not answer.
func (e *Engine) latestRevision(ctx context.Context, id journal.ID) uint64 {
	m := e.meta()
	if m == nil || !m.catchUp(ctx) {
		return 0
	}
	if latest := m.stream(id); latest != nil {
		return latest.settingsRevision()
	}
	return 0
}
