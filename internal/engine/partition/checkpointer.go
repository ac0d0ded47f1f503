package partition

import (
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

const (
	// CheckpointBytesMax is the amount of commands, or of space to reclaim, at which a checkpoint is due. It keeps
	// restarts short. A small disk uses a 16th of its size instead.
	CheckpointBytesMax = 64 << 20
	// writersMax is how many checkpoints are written at a time.
	writersMax = 2
	// saveRetry is the shortest time between two attempts, or replayRetry if the first one had to replay the log.
	saveRetry   = int64(time.Second)
	replayRetry = int64(10 * time.Second)
)

// checkpointer decides when a partition writes a checkpoint, and when it closes its files because it is idle.
type checkpointer struct {
	p         *Partition
	saveAt    int64 // the earliest time for the next checkpoint, after one has failed
	lastWork  int64 // when the loop last had something to do
	idleUntil int64 // when the state machine of an idle partition is next due; 0: never

	// idleDetail lets monitoring describe an idle partition without opening its files. Any goroutine may read it.
	idleDetail atomic.Pointer[sysapi.JszStream]
}

// save writes a checkpoint if one is due, and closes the files of an idle stream.
func (cp *checkpointer) save(now int64) {
	p := cp.p
	r := p.replica
	switch {
	case !r.Durable() || r.State() == replica.Idle:
	case r.Copying() && !r.Dirty():
	case r.Unsaved() >= p.env.CheckpointBytes && now >= cp.saveAt:
		r.Checkpoint()
	case now < cp.lastWork+p.env.idleAfter() || p.leader != nil && len(p.leader.proposals) > 0 || r.Saving():
	case r.Dirty():
		r.Checkpoint()
	default:
		if next := cp.nextDelivery(); next == 0 || next > now+p.env.idleAfter() {
			cp.becomeIdle()
		}
	}
}

// nextDelivery is when the next consumer timer is due; 0 for never.
func (cp *checkpointer) nextDelivery() int64 {
	if cp.p.leader == nil {
		return 0
	}
	return cp.p.leader.timers.Next()
}

// idleAt is when save next has something to do, if nothing else happens.
func (cp *checkpointer) idleAt() int64 {
	r := cp.p.replica
	if !r.Durable() || r.State() == replica.Idle || r.Saving() || r.Copying() || !r.Dirty() && cp.nextDelivery() != 0 {
		return 0
	}
	return cp.lastWork + cp.p.env.idleAfter()
}

// Postponed implements replica.Host.
func (cp *checkpointer) Postponed(err error, replayed bool) {
	p := cp.p
	cp.lastWork = p.now()
	if cp.saveAt = cp.lastWork + saveRetry; replayed {
		cp.saveAt = cp.lastWork + replayRetry
		return
	}
	if !disk.IsFull(err) || !p.env.Quota.Disk.WasFull() { // a full disk is logged once for all streams
		p.env.Log.Warn(fmt.Sprintf("The checkpoint of stream %q failed, and is tried again; nothing is lost: %v", p.Name, err))
	}
}

// becomeIdle closes the files of an idle stream. Its consumers stay.
func (cp *checkpointer) becomeIdle() {
	p := cp.p
	cp.idleDetail.Store(p.detail(true))
	if l := p.leader; l != nil {
		l.orphans.stop()
		l.spare, l.ready = nil, nil
	}
	if at, ok := p.replica.Machine.Due(); ok {
		cp.idleUntil = at
	}
	p.replica.Rest()
	p.loop.work = work{}
	p.out.scratch, p.out.tail, p.out.acks, p.out.replies, p.out.pub = nil, nil, nil, jsapi.Replies{}, nil
}

// idleAfter is how long a stream may be unused before it writes a checkpoint and closes its files.
func (e *Env) idleAfter() int64 {
	if e.Quota.Files.Scarce() {
		return int64(time.Second)
	}
	return int64(time.Minute)
}

// Checkpoint starts a checkpoint, or calls stopped if the partition can no longer write one.
func (p *Partition) Checkpoint(stopped func()) {
	p.enqueue(nil, op{run: func() { p.replica.Checkpoint() }, refuse: func(*jsapi.Error) { stopped() }, anywhere: true})
}

// releaseFiles closes the files of a stream that was just opened, if file descriptors are scarce.
func (p *Partition) releaseFiles() {
	if p.env.Quota.Files.Scarce() && p.replica.Durable() {
		p.ask(func() {
			p.checkpointer.lastWork = 0
			p.replica.Checkpoint()
			p.replica.AwaitCheckpoint()
		}, func(*jsapi.Error) {})
	}
}
