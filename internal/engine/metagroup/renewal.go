package metagroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// A server that may have forgotten a vote, or an entry that it has confirmed, must never take part under its number
// again. It takes a new number, and replaces its former self like a server with an empty disk: see successors. It keeps
// the files of its streams, so that it only has to catch up.

// Renewal gives a server a new number while its directory is being opened.
type Renewal struct {
	Options
	Node consensus.Node // in tests, the number to take, or the one to count on from
	done bool
}

// Renew takes a new number, once. It has to return before the evidence is removed.
func (r *Renewal) Renew(why error) error {
	if r.done {
		r.Log.Error(why.Error())
		return nil
	}
	id := new(identity)
	switch err := disk.ReadSealed(r.FS, r.identityPath(), identityMagic, id); {
	case errors.Is(err, disk.ErrDamaged):
		if err := r.SetAside(identityFile); err != nil {
			return err
		}
		id = new(identity)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if id.Node = r.newNode(id.Node); id.Meta == 0 {
		id.Promised = promise{}
		r.adoptGroup(id)
	}
	if err := r.saveIdentity(id); err != nil {
		return err
	}
	r.done = true
	r.Log.Error(fmt.Sprintf("%v. This server rejoins the cluster as a new member, keeps the streams that it has, and gets the rest from the others", why))
	return nil
}

func (r *Renewal) newNode(old consensus.Node) consensus.Node {
	switch r.Node {
	case 0:
		return RandomNode()
	case old:
		return old + 100
	}
	return r.Node
}

// adoptGroup takes the meta group from the stored metadata, if there is any, so that the server starts no other one.
func (r *Renewal) adoptGroup(id *identity) {
	if saved, err := r.readState(); err == nil {
		id.Meta, id.InitialVoters = saved.Group, saved.Members.Voters
	}
}

// SetAside keeps a damaged file of the directory under another name.
func (r *Renewal) SetAside(file string) error {
	aside, err := disk.SetAside(r.FS, filepath.Join(r.Dir, file), ".damaged")
	if aside != "" && err == nil {
		r.Log.Warn(fmt.Sprintf("The damaged file is kept as %s", aside))
	}
	return err
}

// CheckJournal renews the server if its journal has lost something. The journal reports the same damage at every start
// until the file is reused, so the identity remembers it.
func (r *Renewal) CheckJournal(report *journal.Report) error {
	var damage string
	for _, d := range report.Damage {
		if d.Unsure || len(d.Groups) > 0 {
			damage += fmt.Sprint(filepath.Base(d.File), "@", d.From, " ")
		}
	}
	id := new(identity)
	if disk.ReadSealed(r.FS, r.identityPath(), identityMagic, id) != nil || id.Meta == 0 {
		return nil // see CheckFiles
	}
	var err error
	switch {
	case report.New:
		err = r.Renew(errors.New("the journal is missing, and with it the last messages of streams with one replica"))
	case damage == id.JournalDamage:
		return nil
	case damage != "":
		err = r.Renew(errors.New("the journal has lost commands that this server has confirmed"))
	}
	if err == nil {
		err = disk.ReadSealed(r.FS, r.identityPath(), identityMagic, id)
	}
	if id.JournalDamage = damage; err == nil {
		err = r.saveIdentity(id)
	}
	return err
}

// CheckFiles renews the server if its identity or its metadata is damaged or missing, or its votes are.
func (r *Renewal) CheckFiles(j *journal.Journal, votes *consensus.Votes) error {
	id := new(identity)
	idErr := disk.ReadSealed(r.FS, r.identityPath(), identityMagic, id)
	saved, err := r.readState()
	if errors.Is(err, disk.ErrDamaged) {
		if err := r.Renew(err); err != nil {
			return err
		}
		return r.SetAside(metaFile)
	}
	switch first, _ := j.Bounds(id.Meta); {
	case errors.Is(idErr, disk.ErrDamaged), errors.Is(idErr, fs.ErrNotExist) && err == nil:
		return r.Renew(idErr)
	case idErr != nil || id.Meta == 0 || r.done:
	case errors.Is(err, fs.ErrNotExist):
		if _, voted := votes.Of(id.Meta, id.Node); voted && first.Index > 1 || votes.Checkpointed(id.Meta, id.Node) > 0 {
			return r.Renew(err)
		}
	case err == nil && saved.Group == id.Meta && saved.Instead == 0 && saved.Members.Has(id.Node):
		if _, voted := votes.Of(id.Meta, id.Node); !voted {
			return r.Renew(errors.New("the votes of this server are missing"))
		}
	}
	return nil
}

// readState reads the stored metadata.
func (o *Options) readState() (*savedState, error) {
	saved, path := new(savedState), filepath.Join(o.Dir, metaFile)
	err := disk.ReadSealed(o.FS, path, metaMagic, saved)
	if err == nil && saved.Members == nil {
		err = disk.Damaged("%s lists no members", path)
	}
	return saved, err
}

// Renew gives a running server a new number, and has it restarted.
func (m *Member) Renew(why error) {
	if m.stored.fixed || m.renewing.Swap(true) {
		return
	}
	m.Tasks.Go("renew", func(context.Context) {
		m.joining.Lock()
		defer m.joining.Unlock()
		if err := (&Renewal{Options: m.Options, Node: m.givenNode}).Renew(why); err != nil {
			m.Log.Error(fmt.Sprintf("%v, and this server cannot rejoin the cluster yet: %v", why, err))
			m.renewing.Store(false)
			return
		}
		m.Restart()
	})
}
