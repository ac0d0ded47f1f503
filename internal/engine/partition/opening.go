package partition

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

func (t *Tenant) newPartition(a *meta.Assignment) *Partition {
	p := (&Partition{env: t.Env, Tenant: t, ID: a.ID, Name: a.Config.Name}).connectParts()
	p.assignment.Store(a)
	p.out.pub = broker.New(t.Account, rand.Uint64())
	p.out.setPrefix()
	return p
}

// Load opens a partition and applies its log to the end. After an error, the partition is offline. from is nil, except
// for a stream in memory that has just been restored.
func (t *Tenant) Load(a *meta.Assignment, from *replica.Restoration) (*Partition, error) {
	p := t.newPartition(a)
	settingsKind, err := p.open(a, from)
	switch {
	case err != nil || settingsKind == 0 || p.Replicated(): // otherwise the leader does it
	case settingsKind == journal.Control:
		if err = p.settings.configure(a.Config, settingsKind); err != nil {
			p.ask(func() { p.replica.Fence(err) }, func(*jsapi.Error) {})
		}
	default:
		_ = p.settings.configure(a.Config, settingsKind) // the next start tries again
	}
	return p, err
}

// startupWork is what start has to do once a partition is open.
type startupWork struct {
	removals bool // messages expired while the stream was closed, or consumers that needed them have ended
	erasures bool // a crash has interrupted a secure deletion
	orphans  bool // clients may be subscribed to consumers that have ended
}

// open opens the replica. Unless settingsKind is 0, the settings have to be proposed again, as an entry of that kind.
func (p *Partition) open(a *meta.Assignment, from *replica.Restoration) (settingsKind journal.Kind, err error) {
	p.inbox.active = true // the loop must not run before the replica is open
	defer p.inbox.returnLoop()
	var join func(journal.Position, consensus.Members, replica.Owner) (replica.Log, error)
	if p.Replicated() {
		join = p.join
	}
	options := p.env.ReplicaOptions(a)
	options.Join, options.Restored = join, from
	p.replica, err = replica.Open(options, replicaHost{p, &p.inbox, &p.checkpointer, &p.snapshots})
	if err != nil {
		return 0, err
	}
	if !p.loop.contain(func() { settingsKind = prepareStart(p, a) }) {
		return 0, task.ErrPanic
	}
	return settingsKind, nil
}

// prepareStart is the part of open that follows the replica's recovery.
func prepareStart(p *Partition, a *meta.Assignment) (settingsKind journal.Kind) {
	machine := p.replica.Machine
	if !bytes.Equal(jsapi.Encode(machine.Config()), jsapi.Encode(a.Config)) { // it is new, or a crash has interrupted an update
		settingsKind = journal.Control
	} else if machine.Outdated() {
		settingsKind = journal.Passing
	}
	p.updateUsage()
	p.checkpointer.lastWork = p.now()
	due, ok := machine.Due()
	p.startup = startupWork{removals: ok && due <= p.checkpointer.lastWork, erasures: p.replica.Erasing()}
	if term := p.inbox.takeTerm(); term != nil {
		p.setTerm(*term)
		if l := p.leader; l != nil {
			p.startup.removals = p.startup.removals || len(l.proposals) > 0
			p.startup.orphans = len(l.orphanSubjects) > 0
		}
	}
	return settingsKind
}

// join opens the Raft group of a replicated stream. members is empty as long as they are the initial voters.
func (p *Partition) join(applied journal.Position, members consensus.Members, owner replica.Owner) (replica.Log, error) {
	a := p.Assignment()
	mine := a.ReplicaOn(p.env.Net.Self)
	if mine == nil {
		return nil, fmt.Errorf("this server no longer has a replica of it")
	}
	saved := consensus.Saved{Self: mine.Number, Members: members, Applied: applied, Servers: a.Locations()}
	applyRescue(a.Rescue, &saved, p.env.Net.Self)
	if len(saved.Members.Voters) == 0 {
		for _, c := range a.InitialVoters {
			saved.Members.Voters = append(saved.Members.Voters, c.Number)
		}
	}
	l, err := p.env.Net.Groups.Open(p.ID, saved, owner)
	if err != nil {
		return nil, err // not an interface that contains nil
	}
	p.log.Store(l)
	p.listing.noteChange()
	return l, nil
}

// applyRescue makes a replica continue with the new members. Its last checkpoint may be from before the rescue.
func applyRescue(r *meta.Rescue, saved *consensus.Saved, self consensus.Node) {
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

// start does the startupWork. The result is closed once the messages that expired while the stream was closed are
// removed.
func (p *Partition) start() <-chan struct{} {
	done := make(chan struct{})
	end := func() { close(done) }
	if p.startup.removals {
		p.enqueue(nil, op{
			run: func() {
				if p.leader.propose(stream.Begin(nil, stream.KindNow, p.now()), func(stream.Result) { end() }) != nil {
					end()
				}
			},
			refuse: func(*jsapi.Error) { end() },
		})
	} else {
		end()
	}
	if p.startup.erasures {
		p.enqueue(nil, op{run: p.replica.EraseOn, refuse: func(*jsapi.Error) {}})
	}
	if p.startup.orphans {
		p.enqueue(nil, op{run: func() { p.leader.awaitOrphans() }, refuse: func(*jsapi.Error) {}})
	}
	return done
}

// LogRescue logs what is left of a rescued stream, if this server leads it.
func (g *Group) LogRescue(ctx context.Context) {
	p := g.p
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&p.Changes)
		return p.IsLeader() || g.LedElsewhere()
	})
	p.ask(func() {
		last, until := p.replica.Store.State(), "no messages"
		if last.Last > 0 {
			until = fmt.Sprintf("messages up to sequence %d, of %s", last.Last, time.Unix(0, last.LastTime).UTC().Format(time.RFC3339))
		}
		p.env.Log.Warn(fmt.Sprintf("Stream %q of account %q continues without its lost replicas. It has %s; messages that only those replicas had are lost", p.Name, p.Tenant.Account.Name, until))
	}, func(*jsapi.Error) {})
}
