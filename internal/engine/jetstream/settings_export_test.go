package jetstream

import (
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
)

// DropRevision makes the leader of a stream propose its settings without their revision, as earlier versions do.
func (e *Engine) DropRevision(account, name string) (err error) {
	p := e.Partition(account, name)
	p.ask(func() {
		unrevised := &Assignment{Config: p.assignment.Load().Config}
		err = p.leader.configure(journal.Control, func() *Assignment { return unrevised }, func(stream.Result) {})
	}, nil)
	return err
}

// RaiseRevision makes the leader of a stream propose its settings with a revision that is ahead of the roster's.
func (e *Engine) RaiseRevision(account, name string, by uint64) (err error) {
	p := e.Partition(account, name)
	p.ask(func() {
		ahead := *p.assignment.Load()
		ahead.Revision += by
		err = p.leader.configure(journal.Control, func() *Assignment { return &ahead }, func(stream.Result) { p.settings.apply() })
	}, nil)
	return err
}
