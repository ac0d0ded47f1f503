package jetstream

import (
	"context"
	"errors"
	"fmt"

	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
)

// moveOutOfJournal moves the commands of a stopped stream out of the journal. Replicated logs stay, because this server
// has confirmed them to the others.
func (e *Engine) moveOutOfJournal(id journal.ID) {
	if a := e.catalog.Get(id); a != nil && a.InitialVoters != nil {
		return
	}
	if err := replica.Keep(e.o.FS, catalog.MessagesDir(e.o.Dir, id), e.journal, id); err != nil {
		e.log.Error(fmt.Sprintf("The commands of a stopped stream could not be moved out of the journal, which keeps their space: %v", err))
	}
}

// Settle is called once all accounts have their streams. Commands in the journal for other streams (deleted ones, or
// those of accounts that may no longer have any) are moved to where they belong, so that the journal need not keep
// them.
func (e *Engine) Settle() error {
	e.changing.Lock()
	defer e.changing.Unlock()
	for _, gone := range e.catalog.Deleted() {
		if err := e.discard(gone); err != nil {
			e.log.Warn(fmt.Sprintf("Files of the deleted stream %q are left behind: %v", gone.Config.Name, err))
		}
	}
	for name, streams := range e.catalog.Accounts() {
		if e.env.Tenant(name) == nil {
			e.warnOfUnused(name, streams, noAccount)
		}
	}
	for _, found := range e.found {
		a := e.catalog.Get(found.Group)
		switch {
		case e.env.Partition(found.Group) != nil || e.saverOf(found.Group) != nil:
		case e.awaitsReplica(a), a == nil && e.member != nil && e.hasFiles(found.Group): // see inherit and claim
		case a == nil || a.Deleted:
			e.journal.Drop(found.Group)
		default:
			if err := e.checkpointUnused(a); err != nil {
				e.log.Error(fmt.Sprintf("Cannot write a checkpoint of stream %q; its account %q no longer has JetStream: %v", a.Config.Name, a.Account, err))
				e.moveOutOfJournal(a.ID)
			}
		}
	}
	e.found = nil
	return e.catalog.Save()
}

// warnOfUnused reports streams that no client can reach, because their account has no JetStream.
func (e *Engine) warnOfUnused(name string, streams int, why string) {
	if streams > 0 {
		e.log.Warn(fmt.Sprintf("Streams of account %q stay on disk but are unavailable (%d): %s", name, streams, why))
	}
}

const noAccount = "the configuration does not have this account. Add it to use them again"

// withoutJetStream explains why an account has no JetStream, and how to get its streams back.
func withoutJetStream(acc *account.Account) string {
	switch {
	case acc.Gone():
		return noAccount
	case acc.Name == account.Global:
		return `the default account has JetStream only while no account but the system account is declared. Declare users in "authorization" instead of "accounts" to use them again`
	}
	return `it does not have JetStream. Set "jetstream: enabled" in the account to use them again`
}

// discard removes everything that is left of a deleted stream.
func (e *Engine) discard(gone *meta.Assignment) error {
	if !gone.Deleted {
		deleted := *gone
		deleted.Deleted = true
		if err := e.catalog.Put(&deleted); err != nil {
			return err
		}
	}
	e.journal.Drop(gone.ID)
	if err := replica.RemoveAll(e.o.FS, catalog.MessagesDir(e.o.Dir, gone.ID)); err != nil {
		return err
	}
	e.catalog.Forget(gone.ID)
	return nil
}

// pinned is called by the journal for the group that holds its oldest file. A save that fails because the server is
// shutting down is not an error.
func (e *Engine) pinned(id journal.ID, _ uint64) {
	if save := e.saverOf(id); save != nil {
		e.tasks.Go("save", func(context.Context) {
			if err := save(); err != nil && !errors.Is(err, journal.ErrClosed) {
				e.log.Error(err.Error())
			}
		})
	} else if p := e.env.Partition(id); p != nil {
		p.Checkpoint(func() { e.moveOutOfJournal(id) })
	} else if e.catalog.Get(id) == nil && e.hasFiles(id) { // the catalog was lost, and the stream has not come back
		e.tasks.Go("save", func(context.Context) {
			e.changing.Lock()
			defer e.changing.Unlock()
			if e.isUnclaimed(id) {
				e.moveOutOfJournal(id)
			}
		})
	}
}

// saverOf returns the function that saves one of the server's own groups of the journal; nil for any other group.
func (e *Engine) saverOf(id journal.ID) func() error {
	switch g := e.member.Group(); {
	case id == catalog.Group:
		return e.catalog.Save
	case id == consensus.VotesGroup && e.env.Net != nil:
		return e.env.Net.Votes.Save
	case g != nil && id == g.ID:
		return g.Save
	}
	return nil
}

// checkpointUnused opens a stream that nobody can use, writes its checkpoint, and closes it.
func (e *Engine) checkpointUnused(a *meta.Assignment) error {
	p, err := e.env.NewTenant(account.New(a.Account), nil).Load(a, nil)
	return errors.Join(err, p.Close())
}

// closeAfter is Partition.CloseAfter for a stream of the catalog. A stream that is not open is opened for that purpose,
// because the journal may have commands that are missing from its files. The caller holds changing.
func (e *Engine) closeAfter(have *meta.Assignment, last func(*replica.Replica) error) error {
	if p := e.env.Partition(have.ID); p != nil && !p.Tenant.Closing.Load() {
		return p.CloseAfter(last)
	}
	t := e.env.NewTenant(account.New(have.Account), nil)
	defer t.Client.Close()
	p, err := t.Load(have, nil)
	if err == nil {
		err = p.CloseAfter(last)
	}
	if err != nil {
		_ = p.CloseAfter(nil)
	}
	return err
}

// drop closes a deleted stream, and removes its data.
func (e *Engine) drop(p *partition.Partition) {
	p.Tenant.Forget(p)
	p.Delete()
	if replica.RemoveAll(e.o.FS, catalog.MessagesDir(e.o.Dir, p.ID)) == nil { // otherwise the next start removes what is left
		e.catalog.Forget(p.ID)
	}
}

// closeStream closes a stream if it is open. Its log keeps whatever is missing from its files. The caller holds changing.
func (e *Engine) closeStream(id journal.ID) {
	if p := e.env.Partition(id); p != nil {
		_ = p.CloseAfter(nil)
	}
}
