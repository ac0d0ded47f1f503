package partition

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// A replicated stream has its configuration twice: in the metadata, and as settings in its own log. A server may be
// behind in one log and current in the other, and older limits would remove acknowledged messages. So settings carry
// their revision, and a leader proposes its assignment only if that is at least as new as the settings in the log. If
// the log has settings without a revision, the leader first asks the meta group for the latest one.
//
// A leader has applied all commands of earlier terms, so this check keeps older settings out of the log. Replicas apply
// whatever is in the log, so they stay equal even if they run different versions.

// confirmRetry is how long a leader waits before it asks the meta group again.
const confirmRetry = time.Second

// settings keeps the configuration in a partition's log up to date with its assignment.
type settings struct {
	p              *Partition
	loggedRevision atomic.Uint64 // the revision in the log when the leader last checked; any goroutine may read it
}

// isLatest reports whether an assignment is known to be at least as new as the settings in the log. It runs in the
// loop.
func (s *settings) isLatest(a *meta.Assignment) bool {
	machine := s.p.replica.Machine
	if a.InitialVoters == nil || machine.Config().Name == "" { // no other server has proposed settings
		return true
	}
	latest := machine.Revision()
	if s.p.leader != nil {
		latest = max(latest, s.p.leader.confirmed)
	}
	return latest != 0 && a.SettingsRevision() >= latest
}

// inLog reports whether the log has the settings of an assignment. An earlier revision with the same configuration does
// not count: a server that only knows a revision in between would replace it. It runs in the loop.
func (s *settings) inLog(a *meta.Assignment) bool {
	machine := s.p.replica.Machine
	if a.InitialVoters != nil && s.isLatest(a) && machine.Revision() < a.SettingsRevision() {
		return false
	}
	return bytes.Equal(jsapi.Encode(machine.Config()), jsapi.Encode(a.Config))
}

// latest is the newest configuration that this server knows. It runs in the loop.
func (s *settings) latest() *jsapi.StreamConfig {
	if a := s.p.Assignment(); s.isLatest(a) {
		return a.Config
	}
	return new(*s.p.replica.Machine.Config()) // the machine changes its own in place
}

// apply makes the leader serve the stream with its newest configuration, and proposes that if the log lacks it.
func (s *settings) apply() {
	p := s.p
	defer p.Changes.Notify()
	p.directGets.updateSubs()
	l := p.leader
	if l == nil || p.ended != nil {
		return
	}
	s.loggedRevision.Store(p.replica.Machine.Revision())
	switch a := p.Assignment(); {
	case s.inLog(a):
	case s.isLatest(a):
		_ = l.configure(journal.Control, p.assignment.Load, func(stream.Result) { p.Changes.Notify() }) // the next leader does it again
	case p.replica.Machine.Revision() == 0 && l.confirmed == 0:
		l.confirmRevision()
	}
	config := s.latest()
	p.batching.allow(config)
	if !p.handingOver.Load() {
		p.subs.subscribe(config.Subjects)
	}
	l.startSources(config)
}

// confirmRevision asks the meta group for the latest revision of the settings, and then calls apply again.
func (l *leader) confirmRevision() {
	if l.confirming {
		return
	}
	l.confirming = true
	p := l.p
	p.env.Tasks.Go("confirm settings", func(ctx context.Context) {
		revision := p.env.metadata.LatestRevision(ctx, p.ID)
		if revision == 0 && !task.Sleep(ctx, confirmRetry) {
			return
		}
		p.Do(func() {
			l.confirming, l.confirmed = false, revision
			if p.leader == l && !p.declines() {
				p.settings.apply()
			}
		})
	})
}

// configure proposes the settings of the assignment that wanted returns. If lower limits would remove many messages,
// they are lowered in steps, and publishers are served in between.
func (l *leader) configure(kind journal.Kind, wanted func() *meta.Assignment, then func(stream.Result)) error {
	a := wanted()
	now, config := l.p.now(), *a.Config
	more := l.replica.Machine.SettingsStep(&config, now, l.p.env.RemoveMsgs)
	command, err := stream.RevisedSettings(now, &config, a.SettingsRevision())
	if err != nil {
		return err
	}
	retained := l.replica.Machine.Config().Retains()
	return l.proposeAs(kind, command, func(r stream.Result) {
		if r.Err == nil && !retained && config.Retention == jsapi.RetainInterest {
			releaseDelivered(l)
		}
		if more && r.Err == nil {
			err := l.configure(kind, wanted, then)
			if err == nil {
				return
			}
			r.Err = l.p.env.storeError(err)
		}
		then(r)
	})
}

// releaseDelivered follows a change to interest retention, which only removed what the log knew to be delivered. It
// records the rest, so that those messages go now, and not when their consumer ends.
func releaseDelivered(l *leader) {
	if len(l.replica.Consumers.ByName) == 0 {
		return
	}
	now := l.p.now()
	for _, c := range l.consumers() {
		l.markChanged(c)
	}
	l.reportNow(now)
	_ = l.proposeAs(journal.Control, replica.AppendRelease(replica.ConsumerCommand(now), nil), func(stream.Result) {}) // they only stay longer
}

// configure changes the settings of the stream, and returns when they are in force.
func (s *settings) configure(config *jsapi.StreamConfig, kind journal.Kind) error {
	p := s.p
	done := make(chan error, 1)
	p.ask(func() {
		next := *p.Assignment()
		next.Config = config
		err := p.leader.configure(kind, func() *meta.Assignment { return &next }, func(r stream.Result) {
			if r.Err != nil {
				done <- r.Err
				return
			}
			done <- nil
		})
		if err != nil {
			done <- err
		}
	}, func(err *jsapi.Error) { done <- err })
	return p.env.result(done)
}

// Reconfigure changes the configuration of a partition outside a cluster, and returns when the change is in force.
func (p *Partition) Reconfigure(a *meta.Assignment) error {
	if err := p.settings.configure(a.Config, journal.Control); err != nil {
		return err
	}
	p.Tenant.assign(p, a)
	p.batching.allow(a.Config)
	p.serve(a.Config)
	return nil
}

// Reassign passes a new revision from the metadata to the partition. Its leader proposes the settings.
func (p *Partition) Reassign(a *meta.Assignment) {
	p.Tenant.assign(p, a)
	if l := p.Log(); l != nil {
		l.Locate(a.Locations())
	}
	p.Do(func() {
		if p.ended == nil {
			p.updateUsage() // the number of replicas may have changed
		}
		p.settings.apply()
	})
}
