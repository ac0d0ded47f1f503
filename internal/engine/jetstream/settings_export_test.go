package jetstream

import (
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
)

// DropRevision makes the leader of a stream propose its settings without their revision, as earlier versions do.
func (e *Engine) DropRevision(account, name string) (err error) {
	s := e.byNumber(e.meta().named(account, name).ID)
	s.ask(func() {
		unrevised := &entry{Config: s.entry.Load().Config}
		err = s.leader.configure(journal.Control, func() *entry { return unrevised }, func(stream.Result) {})
	}, nil)
	return err
}

// RaiseRevision makes the leader of a stream propose its settings with a revision that is ahead of the roster's.
func (e *Engine) RaiseRevision(account, name string, by uint64) (err error) {
	s := e.byNumber(e.meta().named(account, name).ID)
	s.ask(func() {
		ahead := *s.entry.Load()
		ahead.Revision += by
		err = s.leader.configure(journal.Control, func() *entry { return &ahead }, func(stream.Result) { s.takeSettings() })
	}, nil)
	return err
}
