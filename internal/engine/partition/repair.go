package partition

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

const (
	// The pause between two attempts at a repair begins at repairRetryMin, and doubles up to repairRetryMax.
	repairRetryMin = 250 * time.Millisecond
	repairRetryMax = 10 * time.Second
	doublingsMax   = 10 // the limit after a panic instead: 256 seconds
	// firstRemedyTries is how often the more promising remedy is tried alone: a copy for damage, otherwise reopening.
	firstRemedyTries = 6
	// relapseWithin is how long the pauses continue to grow if a repaired replica goes offline again.
	relapseWithin = time.Minute
	suspendWait   = time.Second // for the writes of the log, in one attempt
)

// repairer brings a replica that is offline back into service. After a failed operation on a file or a panic, it
// reopens the replica from its last checkpoint and the log. For damage, it requests a copy from the other replicas.
type repairer struct {
	p          *Partition
	cause      error // why the replica is offline, or was the last time
	running    bool
	attempts   int
	reopenedAt int64
	handOverAt int64 // the earliest time for the next attempt to hand over a damaged partition
}

// checkStore handles the errors that reading has left in the store. If this server leads a replicated stream that is
// damaged, another one has to take over first; if there is none, the readable part can still be used.
func (rp *repairer) checkStore(now int64) {
	p := rp.p
	if p.ended != nil || p.replica.Store == nil {
		return
	}
	switch damage, err := p.replica.Store.Damaged(), p.replica.Store.Err(); {
	case err != nil:
		p.replica.Fence(err)
	case damage == nil || !p.Replicated():
	case p.leader == nil:
		rp.handOverAt = 0
		p.replica.Fence(damage)
	case now >= rp.handOverAt && p.Group.hasSuccessor():
		rp.handOverAt = now + int64(repairRetryMax)
		p.leader.handOver(p.Log().HandOver)
	}
}

// begin is called when the replica goes offline, or cannot be opened. A replicated stream leaves its clients to the
// other servers.
func (rp *repairer) begin(cause error) {
	p := rp.p
	rp.cause = cause
	if log := p.Log(); log != nil {
		log.SetUnfit(true)
		log.HandOver()
		p.Do(rp.stopLeading)
	}
	if rp.running {
		return
	}
	if p.now() > rp.reopenedAt+int64(relapseWithin) {
		rp.attempts = 0
	}
	if rp.needsCopy() {
		p.env.Log.Info(fmt.Sprintf("Stream %q of account %q is damaged here; asking the other servers for a copy", p.Name, p.Tenant.Account.Name))
	}
	rp.running = (rp.needsCopy() || rp.mayReopen()) && p.env.Tasks.Go("repair", rp.run)
}

// stopLeading does not wait for the log, whose news an offline partition ignores.
func (rp *repairer) stopLeading() {
	if p := rp.p; p.replica.State() == replica.Offline && p.IsLeader() {
		p.setTerm(0)
	}
}

// mayReopen reports whether the cause may be gone after reopening. A stream in memory would lose its messages.
func (rp *repairer) mayReopen() bool {
	hasFiles := rp.p.Replicated() || rp.p.Assignment().Config.Storage == jsapi.FileStorage // there may be no replica yet
	return replica.IsFault(rp.cause) || errors.Is(rp.cause, task.ErrPanic) && hasFiles
}

func (rp *repairer) needsCopy() bool {
	return rp.p.Replicated() && (replica.IsDamage(rp.cause) || errors.Is(rp.cause, errDiffers))
}

func (rp *repairer) run(ctx context.Context) {
	for paused := false; ; paused = true {
		pause := repairRetryMin << doublingsMax // if the attempt panics
		err := rp.p.inLoop(func() error { pause = rp.attempt(ctx, paused); return nil })
		if errors.Is(err, ErrStopping) || pause == 0 || !task.Sleep(ctx, pause) {
			return
		}
	}
}

// attempt tries the remedies, and returns the pause before the next attempt, or 0 if there is none. The replica is only
// reopened after a pause, because it may fail again at once.
func (rp *repairer) attempt(ctx context.Context, paused bool) (pause time.Duration) {
	p, r := rp.p, rp.p.replica
	tryBoth := rp.attempts >= firstRemedyTries
	if paused && r.State() == replica.Offline && !r.Copying() && rp.mayReopen() && (tryBoth || !rp.needsCopy()) {
		ctx, cancel := context.WithTimeout(ctx, suspendWait)
		defer cancel()
		if replica.SuspendLog(ctx, r.Log) == nil && rp.reopen() == nil {
			p.env.Log.Info(fmt.Sprintf("Stream %q of account %q is online again", p.Name, p.Tenant.Account.Name))
		}
	}
	if rp.running = r.State() == replica.Offline && (rp.needsCopy() || rp.mayReopen()); !rp.running {
		return 0
	}
	if rp.needsCopy() || paused && tryBoth && p.Replicated() && !disk.IsFull(rp.cause) {
		p.env.copier.RequestRepair(p.Assignment())
	}
	pause = repairRetryMin << rp.attempts
	rp.attempts = min(rp.attempts+1, doublingsMax)
	if errors.Is(rp.cause, task.ErrPanic) { // each attempt may replay the log up to the same command
		return pause
	}
	return min(pause, repairRetryMax)
}

// reopen makes the replica continue from what is on the disk, as after a restart. Its log has been suspended.
func (rp *repairer) reopen() error {
	p := rp.p
	// The log sends these commands again, or a copy contains them.
	task.Locked(&p.inbox.mu, func() { p.loop.work.commits, p.inbox.commits, p.inbox.term = nil, nil, nil })
	if p.Replicated() {
		rp.stopLeading()
	}
	before := rp.cause
	if err := p.replica.Reopen(); err != nil {
		if p.replica.State() == replica.Offline && (before == nil || before.Error() != err.Error()) {
			p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, p.Tenant.Account.Name, err))
		}
		return err
	}
	p.ended, p.auditor.answered = nil, 0
	p.fault.Store(nil)
	p.updateUsage()
	rp.reopenedAt, p.checkpointer.lastWork, p.loop.planned = p.now(), p.now(), 0
	if p.Replicated() {
		p.Log().SetUnfit(false)
	} else if term := p.inbox.takeTerm(); term != nil {
		p.setTerm(*term)
		p.settings.apply() // they may have changed in the meantime
		p.leader.notifyOrphans()
		p.Wake()
	}
	return nil
}

// CheckSome verifies about so many bytes of messages from a sequence on. It returns where to continue, or 0 at the end,
// and if the partition is offline.
func (p *Partition) CheckSome(from uint64, bytes int) (uint64, error) {
	var next atomic.Uint64
	damage := p.inLoop(func() error {
		if p.ended != nil {
			return nil
		}
		n, damage := p.replica.Store.CheckSome(from, bytes)
		next.Store(n)
		return damage
	})
	if errors.Is(damage, ErrStopping) {
		return 0, nil
	}
	return next.Load(), damage
}
