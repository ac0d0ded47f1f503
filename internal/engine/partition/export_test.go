package partition

import (
	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// DropRevision makes the leader propose its settings without their revision, as earlier versions do.
func (p *Partition) DropRevision() (err error) {
	p.ask(func() {
		unrevised := &meta.Assignment{Config: p.Assignment().Config}
		err = p.leader.configure(journal.Control, func() *meta.Assignment { return unrevised }, func(stream.Result) {})
	}, nil)
	return err
}

// RaiseRevision makes the leader propose its settings with a revision that is ahead of the metadata's.
func (p *Partition) RaiseRevision(by uint64) (err error) {
	p.ask(func() {
		ahead := *p.Assignment()
		ahead.Revision += by
		err = p.leader.configure(journal.Control, func() *meta.Assignment { return &ahead }, func(stream.Result) { p.settings.apply() })
	}, nil)
	return err
}

// SetTerm tells the partition what its log would: that it leads in a term, or follows.
func (p *Partition) SetTerm(term uint64) { p.inbox.Leads(term) }

// Ask makes the loop call run, and waits for that. Enqueue does not wait.
func (p *Partition) Ask(run func(), refuse func(*jsapi.Error)) { p.ask(run, refuse) }

func (p *Partition) Enqueue(run func(), refuse func(*jsapi.Error)) {
	p.enqueue(nil, op{run: run, refuse: refuse})
}

// The following methods have to be called in the loop.

func (p *Partition) Propose(kind stream.Kind, then func(stream.Result)) error {
	return p.leader.propose(stream.Begin(nil, kind, p.now()), then)
}

func (p *Partition) StopLeader(then func()) { p.leader.stop(then) }
func (p *Partition) DeleteNow()             { p.delete() }

// KeptCommands lists the indexes of the commands that the loop still has in memory.
func (p *Partition) KeptCommands() (list []uint64) {
	for _, c := range p.loop.work.commits[:cap(p.loop.work.commits)] {
		if c.body != nil {
			list = append(list, c.at.Index)
		}
	}
	return list
}

// EndCoverLate does what a follower does when it learns that the election is over, but only now.
func (p *Partition) EndCoverLate() {
	_ = p.inLoop(func() error {
		p.directGets.forwardGets(new(getQueue))
		return nil
	})
}

// HeldBytes is the size of the messages that were accepted but not applied yet.
func (p *Partition) HeldBytes() int64 {
	p.inbox.mu.Lock()
	defer p.inbox.mu.Unlock()
	return p.inbox.held
}

// Corrupt changes the state of the stream without the log. It has to be called in the loop.
func (p *Partition) Corrupt(command []byte) { _, _ = p.replica.Machine.Apply(command) }
