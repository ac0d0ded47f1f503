package metagroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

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
	// Expect is how many servers the configuration names. If it is nil, another server is known to lead the meta group.
	Expect func() int
	done   bool
	copied bool // the directory is a copy, and the numbers in it stay with the original
}

// Renew takes a new number, once. It has to return before the evidence is removed. It returns why if the other servers
// could not continue without this one.
func (r *Renewal) Renew(why error) error {
	if r.done {
		r.Log.Error(why.Error())
		return nil
	}
	id, err := r.readIdentity()
	switch {
	case err != nil && !isLost(err):
		return err
	case r.isIndispensable(id):
		return why
	case err != nil:
		if err := r.SetAside(identityFile); err != nil {
			return err
		}
	case r.copied:
		id.Former = nil
	default:
		id.Former = append(id.Former, id.Node)
	}
	id.Last, id.Removed = false, nil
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

func isLost(err error) bool { return errors.Is(err, disk.ErrDamaged) || errors.Is(err, fs.ErrNotExist) }

// readIdentity returns an empty identity with any error.
func (r *Renewal) readIdentity() (*identity, error) {
	id := new(identity)
	if err := disk.ReadSealed(r.FS, r.identityPath(), identityMagic, id); err != nil {
		return new(identity), err
	}
	return id, nil
}

// isIndispensable reports whether the meta group has so few voters that it could never admit this server again.
func (r *Renewal) isIndispensable(id *identity) bool {
	if r.Expect == nil {
		return false
	}
	if saved, err := r.readState(); err == nil {
		return len(saved.Members.Voters) < 3 && (id.Node == 0 || slices.Contains(saved.Members.Voters, id.Node))
	}
	return len(id.InitialVoters) < 3 && r.Expect() < 3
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

// LoseJournal renews a member of a meta group whose journal has lost something. An indispensable one continues with
// what it has, like a server that is alone.
func (r *Renewal) LoseJournal(why error) error {
	id, err := r.readIdentity()
	if err != nil && !isLost(err) {
		return err
	}
	if id.Meta == 0 || r.isIndispensable(id) { // see also CheckFiles
		return nil
	}
	return r.Renew(why)
}

// CheckJournal calls LoseJournal for new damage. The journal reports the same damage at every start until the file is
// reused, so the identity remembers it.
func (r *Renewal) CheckJournal(report *journal.Report) error {
	var damage []string
	for _, d := range report.Damage {
		if d.Unsure || len(d.Groups) > 0 {
			damage = append(damage, fmt.Sprint(filepath.Base(d.File), "@", d.From))
		}
	}
	id, err := r.readIdentity()
	if isLost(err) || err == nil && slices.Equal(damage, id.JournalDamage) {
		return nil
	}
	if err == nil && slices.ContainsFunc(damage, func(d string) bool { return !slices.Contains(id.JournalDamage, d) }) {
		if err = r.LoseJournal(errors.New("the journal has lost commands that this server has confirmed")); err == nil {
			id, err = r.readIdentity()
		}
	}
	if id.JournalDamage = damage; err == nil {
		err = r.saveIdentity(id)
	}
	return err
}

// CheckFiles renews the server if its identity or its metadata is damaged or missing, or its votes are.
func (r *Renewal) CheckFiles(j *journal.Journal, votes *consensus.Votes) error {
	id, idErr := r.readIdentity()
	saved, err := r.readState()
	if errors.Is(err, disk.ErrDamaged) {
		if err := r.Renew(err); err != nil {
			return err
		}
		return r.SetAside(metaFile)
	}
	switch first, _ := j.Bounds(id.Meta); {
	case r.isIndispensable(id): // Open reports a damaged identity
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
func (m *Member) Renew(why error) { m.renew(why, false) }

func (m *Member) renew(why error, copied bool) {
	if m.stored.fixed || m.renewing.Swap(true) {
		return
	}
	m.Tasks.Go("renew", func(context.Context) {
		m.joining.Lock()
		defer m.joining.Unlock()
		if err := (&Renewal{Options: m.Options, Node: m.givenNode, copied: copied}).Renew(why); err != nil {
			m.Log.Error(fmt.Sprintf("%v, and this server cannot rejoin the cluster yet: %v", why, err))
			m.renewing.Store(false)
			return
		}
		m.Restart()
	})
}
