package consensus

import (
	"context"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
)

// A leader cannot tell by itself that it has been replaced, and [Log.Read] costs a round trip. So the answer to a Read
// is also a lease: for a short time after the question, no other leader serves clients.
//
// The lease is kept by the next leader, which waits for its end ([Lease.Outwait]). A majority has confirmed the old
// leader after the question, and one of its members votes for the new one later, so that wait begins after the question.
// Voters promise nothing. It therefore does not matter how soon they vote: after a lost connection, a restart or a
// transfer.
const (
	leaseWait = 25 * time.Millisecond
	leaseTime = 24 * time.Millisecond // the clocks of two servers may run at different speeds
)

// Lease is a Log in its role as the holder of leases.
type Lease Log

// lease is the last one that this server has obtained as the leader.
type lease struct {
	term    uint64
	from    time.Time
	renewed atomic.Bool // the question for the next one has been asked
}

// Holds reports whether no leader after term has served a client yet. Otherwise, Read finds that out. A lease that is
// in use is renewed before it ends.
func (l *Lease) Holds(term uint64) bool {
	current := l.reads.lease.Load()
	if current == nil || current.term != term {
		return false
	}
	age := time.Since(current.from)
	if age >= leaseTime/2 && age < leaseTime && !current.renewed.Swap(true) {
		(*Log)(l).Read(func(bool) {})
	}
	return age < leaseTime
}

// Outwait returns when the lease of any earlier leader has ended. A new leader calls it before it serves clients.
func (l *Lease) Outwait(ctx context.Context) {
	l.mu.Lock()
	members := &l.group.members
	first, alone := l.group.leading().term == 1, len(members.Voters) == 1 && len(members.Outgoing) == 0
	l.mu.Unlock()
	if !first && !alone {
		task.Sleep(ctx, leaseWait)
	}
}
