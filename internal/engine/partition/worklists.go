package partition

import (
	"slices"
	"sync/atomic"

	"dunlin/internal/base/task"
)

// worklists hold the partitions that the periodic tasks of a cluster have to visit. An idle partition with a leader is
// on none of them.
type worklists struct {
	unsettled task.Worklist[*Partition] // the leader or the assignment has changed, or there is no leader
	unaudited task.Worklist[*Partition] // commands were applied
	resized   task.Worklist[*Partition] // the size or the assignment has changed, or the partition was closed
	changes   atomic.Uint64             // see Env.Changes
}

// listing puts a partition on the worklists. Any goroutine may use it.
type listing struct {
	p                             *Partition
	unsettled, unaudited, resized atomic.Bool
}

// noteChange records that the partition was opened, closed or stopped, or has another leader or assignment. It may be
// called under any lock.
func (l *listing) noteChange() {
	if w := &l.p.env.worklists; l.p.env.Net != nil {
		w.changes.Add(1)
		w.unsettled.Add(l.p, &l.unsettled)
		w.resized.Add(l.p, &l.resized)
	}
}

// noteApplied records that the partition's content may have changed.
func (l *listing) noteApplied() {
	if w := &l.p.env.worklists; l.p.env.Net != nil {
		w.unaudited.Add(l.p, &l.unaudited)
		w.resized.Add(l.p, &l.resized)
	}
}

// Changes is a number that increases whenever a partition is opened, closed or stopped, or its leader or assignment changes.
func (e *Env) Changes() uint64 { return e.worklists.changes.Load() }

// IsOpen reports whether a partition is the one that this server has for its stream.
func (e *Env) IsOpen(p *Partition) bool { return e.Partition(p.ID) == p }

// SelectUnsettled returns the partitions that match, among those that have no leader, have just got a new one, or are
// changing their members.
func (e *Env) SelectUnsettled(matches func(*Partition) bool) []*Partition {
	return slices.DeleteFunc(e.worklists.unsettled.Items(), func(p *Partition) bool { return !e.IsOpen(p) || !matches(p) })
}

// WatchLeaders looks after the partitions that have lost their leader. It is called periodically.
func (e *Env) WatchLeaders() {
	e.worklists.unsettled.Drain(func(p *Partition) (unsettled bool) {
		log := p.Log()
		if log == nil || !e.IsOpen(p) {
			return false
		}
		p.advisories.quorumLost()
		if !p.IsLeader() && p.Assignment().Config.AllowDirect {
			p.directGets.coverForLeader()
		}
		return log.Leader() == 0 || p.advisories.lostAt.Load() != 0 || p.IsLeader() && !p.Group.MembersSettled()
	})
}

// VisitResized visits the partitions whose size or assignment has changed since the last call, or that were closed.
func (e *Env) VisitResized(visit func(*Partition)) {
	e.worklists.resized.Drain(func(p *Partition) bool {
		visit(p)
		return false
	})
}
