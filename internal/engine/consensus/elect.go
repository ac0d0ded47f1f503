package consensus

import (
	"context"
	"time"
)

// Leader is the member that leads, as far as this server knows; 0 for none.
func (l *Log) Leader() Node {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leader := l.group.Leader(); !l.stopped || leader != l.self {
		return leader
	}
	return 0
}

// Term is the last one that this member knows.
func (l *Log) Term() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.group.leading().term
}

// leaderNew is how long others may still mistake the last leader for the current one.
const leaderNew = 200 * time.Millisecond

// Between reports whether there is no leader, or one that has just been elected.
func (l *Log) Between() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.led == 0 || time.Since(l.ledAt) < leaderNew
}

const (
	campaignFirst = 5 * time.Millisecond
	campaignLast  = 500 * time.Millisecond // after that, normal elections take over
)

// Campaign makes this server the leader of a new group. The others may not have opened it yet, so it tries until there
// is a leader.
func (l *Log) Campaign(ctx context.Context) {
	for wait := campaignFirst; wait < campaignLast && l.Leader() == 0; wait *= 2 {
		l.step(func() (Effects, error) { return l.group.Campaign() })
		pause := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			pause.Stop()
			return
		case <-pause.C:
		}
	}
}

// HandOverTo makes a certain member lead, if this one leads now and that member has nearly all entries.
func (l *Log) HandOverTo(next Node) {
	l.step(func() (Effects, error) { return l.group.Transfer(next) })
}
