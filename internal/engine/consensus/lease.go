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

// Tenure tells a leader whether it may send something that no client has just asked for, such as a redelivery. The zero
// value says no. It is not safe for concurrent use.
//
// If an answer of the other servers takes longer than a lease lasts, a leader never has one. So an answer also counts
// for twice the usual round trip. A successor needs longer than that to commit its first entry and then an
// acknowledgement, unless it is much closer to its followers.
type Tenure struct {
	until      time.Time
	last, trip time.Duration // how long the last Read took, and the shorter of the last two
}

// Answered records a successful Read that was called at a time. One late answer does not count as distance: this server
// may have been suspended.
func (t *Tenure) Answered(asked time.Time) {
	took := time.Since(asked)
	t.last, t.trip = took, min(took, t.last)
	t.Committed(asked)
}

// Committed records the commit of a command that this leader proposed after a time, which proves as much as a Read.
func (t *Tenure) Committed(proposed time.Time) {
	if until := proposed.Add(max(leaseTime, 2*t.trip)); until.After(t.until) {
		t.until = until
	}
}

// Check reports whether the leader may send now, and whether it should call Read, so that it can continue.
func (t *Tenure) Check() (holds, renew bool) {
	left := time.Until(t.until)
	return left > 0, left < max(leaseTime/2, t.trip*3/2)
}
