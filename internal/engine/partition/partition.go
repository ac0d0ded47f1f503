package partition

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/base/clock"
	"dunlin/internal/base/task"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/quota"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Partition is one replicated log of a stream on this server, with everything that serves it. Each of its parts has a
// single job. Unless a part says otherwise, only the loop may use it.
type Partition struct {
	env    *Env
	Tenant *Tenant
	ID     journal.ID
	Name   string

	// Any goroutine may use these fields.
	assignment  atomic.Pointer[meta.Assignment]
	Usage       quota.Usage
	leads       atomic.Bool                   // whether this server is the leader
	log         atomic.Pointer[consensus.Log] // nil if the stream is not replicated
	ledSince    atomic.Int64                  // Unix time in ns; 0 while another server leads
	fault       atomic.Pointer[jsapi.Error]   // the error that has stopped the partition
	handingOver atomic.Bool                   // whether the leader refuses new work, because another server should lead
	// Changes is notified when the leader changes, a hand-over ends, or settings are applied.
	Changes  task.Signal
	listing  listing
	deadline clock.Deadline // belongs to the scheduler

	replica *replica.Replica
	leader  *leader      // nil while another server leads, and after the partition has ended
	ended   *jsapi.Error // why the partition no longer does anything
	startup startupWork

	Group        Group
	subs         ingestSubs
	inbox        inbox
	batching     batching
	loop         loop
	out          outbox
	directGets   directGets
	settings     settings
	checkpointer checkpointer
	snapshots    snapshots
	repairer     repairer
	auditor      auditor
	advisories   advisories
}

// replicaHost combines the parts of a partition that its replica and its log call.
type replicaHost struct {
	*Partition
	*inbox
	*checkpointer
	*snapshots
}

// connectParts gives each part its partition.
func (p *Partition) connectParts() *Partition {
	p.inbox.p, p.batching.p, p.loop.p, p.out.p, p.directGets.p = p, p, p, p, p
	p.settings.p, p.checkpointer.p, p.snapshots.p, p.auditor.p, p.advisories.p = p, p, p, p, p
	p.Group.p, p.subs.p, p.listing.p, p.repairer.p = p, p, p, p
	p.inbox.drained.L, p.inbox.woken.L = &p.inbox.mu, &p.inbox.mu
	return p
}

// Assignment is what the catalog or the metadata says about the partition.
func (p *Partition) Assignment() *meta.Assignment { return p.assignment.Load() }

// Log is the partition's Raft group, or nil if the journal is its log.
func (p *Partition) Log() *consensus.Log { return p.log.Load() }

// IsLeader reports whether this server leads the partition.
func (p *Partition) IsLeader() bool { return p.leads.Load() }

// LedSince is when this server began to lead, as a Unix time in ns; 0 while it does not lead.
func (p *Partition) LedSince() int64 { return p.ledSince.Load() }

// Fault is the error that has stopped the partition, or nil.
func (p *Partition) Fault() *jsapi.Error { return p.fault.Load() }

// Durable reports whether the partition has files.
func (p *Partition) Durable() bool { return p.replica.Durable() }

// Refused is how many publishes this server has answered with an error.
func (p *Partition) Refused() uint64 { return p.out.refused.Load() }

// LoggedRevision is the revision of the settings in the log, when the leader last checked.
func (p *Partition) LoggedRevision() uint64 { return p.settings.loggedRevision.Load() }

func (p *Partition) Deadline() *clock.Deadline { return &p.deadline }

// Do implements replica.Host.
func (p *Partition) Do(run func()) { p.enqueue(nil, op{run: run}) }

// Changed implements replica.Host.
func (p *Partition) Changed(before, now replica.State, err error) {
	if log := p.Log(); log != nil && now == replica.Active && before == replica.Opening {
		log.SetUnfit(false) // see repairer.begin
	}
	switch now {
	case replica.Active, replica.ReadOnly:
		p.checkpointer.idleUntil = 0
		p.checkpointer.idleDetail.Store(nil)
	case replica.Offline:
		if before != replica.Opening { // otherwise, the caller gets the error
			p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, p.Tenant.Account.Name, err))
		}
		p.ended = jsapi.ErrStreamOfflineReason.With(p.env.PublicText(err))
		p.fault.Store(p.ended)
		p.listing.noteChange()
		p.env.scheduler.Set(p, 0)
		p.repairer.begin(err)
	}
}

// setTerm makes the stream lead in a term, or follow if the term is 0.
func (p *Partition) setTerm(term uint64) {
	defer p.Changes.Notify()
	defer p.listing.noteChange()
	p.stepDown(consumer.LeadershipChange, jsapi.ErrClusterNotAvail)
	if term > 0 {
		p.Group.ledIn.Store(term)
		p.ledSince.Store(time.Now().UnixNano())
	}
	if was := p.leads.Swap(term > 0); term > 0 && p.ended == nil {
		p.becomeLeader(term)
		p.advisories.lostAt.Store(0)
		p.advisories.streamLeader()
	} else if p.ledSince.Store(0); was && term == 0 {
		p.advisories.lostAt.Store(p.now())
	}
	p.handingOver.Store(false)
	if p.Replicated() {
		if p.settings.apply(); term == 0 {
			p.subs.subscribe(nil)
		}
	}
}

// freeze stops a stream whose log has failed: nothing changes until it is opened again, but messages can still be
// read.
func (p *Partition) freeze(err error) {
	if !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
		p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is read-only: %v", p.Name, p.Tenant.Account.Name, err))
	}
	why := p.env.storeError(err)
	p.fault.Store(why)
	p.listing.noteChange()
	p.replica.Fail(err)
	if p.Replicated() { // the others continue, and what is here becomes stale
		p.directGets.stop()
	}
	if l := p.leader; l != nil {
		l.refuseProposals(why)
		l.endSources()
	}
	p.loop.finishBatch(0)
	p.replica.DelayErasing(why)
}

func (p *Partition) now() int64 { return p.env.Clock.Now() }

// Replicated reports whether the stream's log is kept by a group of servers.
func (p *Partition) Replicated() bool { return p.Assignment().InitialVoters != nil }

// declines reports whether the stream accepts nothing new, because it has ended, is about to, or is led by another
// server.
func (p *Partition) declines() bool {
	return p.ended != nil || p.leader == nil || p.leader.stopping != nil || p.handingOver.Load()
}

// Wake implements clock.Sleeper.
func (p *Partition) Wake() {
	p.inbox.mu.Lock()
	p.inbox.timerFired = true
	p.inbox.wake()
}

// enqueue makes the loop execute o, after everything that the same client has published before.
func (p *Partition) enqueue(who sublist.Sink, o op) {
	in := &p.inbox
	in.mu.Lock()
	if who != nil {
		o.after = in.writers.Of(who)
	}
	in.ops = append(in.ops, o)
	p.inbox.wake()
}

// ask makes the loop call run, or refuse if that is not possible, and returns when that is done.
func (p *Partition) ask(run func(), refuse func(*jsapi.Error)) {
	done := make(chan error)
	p.enqueue(nil, op{
		run:    func() { run(); close(done) },
		refuse: func(err *jsapi.Error) { defer close(done); refuse(err) },
	})
	_ = p.env.result(done) // at a shutdown, there may be no answer
}

// inLoop runs a function in the loop, whatever the stream's state, and returns when it is done.
func (p *Partition) inLoop(run func() error) error {
	done := make(chan error, 1)
	p.Do(func() {
		result := task.ErrPanic
		defer func() { done <- result }()
		result = run()
	})
	return p.env.result(done)
}

// IsIdle reports whether the stream's files are closed, and no client is waiting for an answer.
func (p *Partition) IsIdle() bool {
	p.inbox.mu.Lock()
	defer p.inbox.mu.Unlock()
	return !p.inbox.active && p.replica.State() == replica.Idle // the state is only stable while the loop is not running
}
