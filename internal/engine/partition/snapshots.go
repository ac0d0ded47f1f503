package partition

import (
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catchup"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
)

// snapshots connects a partition with engine/catchup, which sends its state to replicas that are too far behind or
// damaged, and installs the state that another server sends.
type snapshots struct{ p *Partition }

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

func (s copiedStream) Reopen() error { return s.p.inLoop(s.p.repairer.reopen) }
