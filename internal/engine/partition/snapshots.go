package partition

import (
	"fmt"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catchup"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
)

// snapshots connects a partition with engine/catchup, which sends its state to replicas that are too far behind or
// damaged, and installs the state that another server sends.
type snapshots struct {
	p          *Partition
	handOverAt int64 // the earliest time for the next attempt to hand over a damaged partition
}

// copiedStream implements catchup.Stream.
type copiedStream struct{ p *Partition }

func (e *Env) copiedStream(id journal.ID) catchup.Stream {
	if p := e.Partition(id); p != nil {
		return copiedStream{p}
	}
	return nil
}

// Behind implements consensus.Source.
func (sn *snapshots) Behind(l *consensus.Log, to consensus.Node) {
	sn.p.env.copier.Send(copiedStream{sn.p}, l, to)
}

func (s copiedStream) Assignment() *meta.Assignment { return s.p.Assignment() }

func (s copiedStream) Leading() *consensus.Log {
	if !s.p.IsLeader() {
		return nil
	}
	return s.p.Log()
}

func (s copiedStream) Use(run func(*replica.Replica) error) error {
	return s.p.inLoop(func() error { return run(s.p.replica) })
}

func (s copiedStream) Reopen() error { return s.p.inLoop(s.p.snapshots.reopen) }

// reopen makes the replica continue from what is on the disk, as after a restart.
func (sn *snapshots) reopen() error {
	p := sn.p
	p.inbox.mu.Lock()
	p.loop.work.commits, p.inbox.commits = nil, nil // the log sends them again, or the snapshot contains them
	p.inbox.mu.Unlock()
	if err := p.replica.Reopen(); err != nil {
		p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, p.Tenant.Account.Name, err))
		return err
	}
	p.ended, p.auditor.answered = nil, 0
	p.fault.Store(nil)
	p.updateUsage()
	p.checkpointer.lastWork = p.now()
	return nil
}
