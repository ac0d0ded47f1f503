package jetstream

import (
	"errors"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
)

// recovery opens the files that all streams of a server in a cluster depend on. If one is damaged, the server continues
// as a new member, and the others give it what it has lost.
type recovery struct {
	*Engine
	renewal *metagroup.Renewal // nil if the server has no identity of its own
}

func (e *Engine) newRecovery() recovery {
	if m := e.o.Members; m != nil && m.InitialVoters == nil {
		return recovery{e, &metagroup.Renewal{Options: e.memberOptions(), Node: m.Node, Expect: m.Expect}}
	}
	return recovery{Engine: e}
}

// open opens the catalog and the votes.
func (r recovery) open(report *journal.Report) (votes *consensus.Votes, err error) {
	if r.renewal != nil {
		if err := r.renewal.CheckJournal(report); err != nil {
			return nil, err
		}
	}
	err = r.openOrReset(catalog.File, catalog.Group, func(reset bool) (err error) {
		if reset {
			err = catalog.Reset(r.o.FS, r.o.Dir)
		}
		if err == nil {
			r.catalog, err = catalog.Open(r.o.FS, r.o.Dir, r.journal)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	err = r.openOrReset(consensus.VotesFile, consensus.VotesGroup, func(bool) (err error) {
		votes, err = consensus.OpenVotes(r.o.FS, r.o.Dir, r.journal)
		return err
	})
	if err != nil || r.renewal == nil {
		return votes, err
	}
	return votes, r.renewal.CheckFiles(r.journal, votes)
}

// openOrReset opens a file that a group of the journal continues. If either is damaged, both start again empty.
func (r recovery) openOrReset(file string, id journal.ID, open func(reset bool) error) error {
	err := open(false)
	if r.renewal == nil || !errors.Is(err, disk.ErrDamaged) && !errors.As(err, new(*journal.LostError)) {
		return err
	}
	if err := r.renewal.Renew(err); err != nil {
		return err
	}
	if err := r.renewal.SetAside(file); err != nil {
		return err
	}
	if err := r.journal.Reset(id); err != nil {
		return err
	}
	return open(true)
}
