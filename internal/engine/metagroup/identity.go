package metagroup

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

const (
	identityFile  = "identity"
	identityMagic = "dunlin identity 1\n"
)

// identity is what a server of a cluster must not forget about itself. It belongs to the disk: a server with an empty
// disk is a new server.
type identity struct {
	Node consensus.Node `json:"node"`
	// Meta is the server's meta group, 0 while there is none, and InitialVoters are the members that started it.
	Meta          journal.ID       `json:"meta,omitempty"`
	InitialVoters []consensus.Node `json:"founders,omitempty"`
	// Left are the server's former groups, which others have absorbed or replaced.
	Left []journal.ID `json:"left,omitempty"`
	// Promised is only used by a server that belongs to no group yet.
	Promised promise `json:"promised,omitzero"`
	// Former are the numbers that the server has given up, and JournalDamage is the damage that it has done so for.
	Former        []consensus.Node `json:"former,omitempty"`
	JournalDamage []string         `json:"journal_damage,omitempty"`
	// Last means that all other servers of the group have stopped before this one: see farewells.
	Last bool `json:"last,omitempty"`
	// Removed is set once the server has been told that its number was removed from the cluster.
	Removed *removal `json:"removed,omitempty"`
	fixed   bool     // given by the options, and not read from the disk
}

func (o *Options) identityPath() string { return filepath.Join(o.Dir, identityFile) }

// loadIdentity reads the identity of this server, or creates one with the given number; 0 means a random one.
func (m *Member) loadIdentity(node consensus.Node) (*identity, error) {
	id := new(identity)
	err := disk.ReadSealed(m.FS, m.identityPath(), identityMagic, id)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	if id.Node = node; id.Node == 0 {
		id.Node = RandomNode()
	}
	return id, m.saveIdentity(id)
}

func (o *Options) saveIdentity(id *identity) error {
	return disk.WriteSealed(o.FS, o.identityPath(), identityMagic, id)
}

// saveIdentity refuses to bring back a number that the server has given up.
func (m *Member) saveIdentity(id *identity) error {
	if m.renewing.Load() {
		return journal.ErrClosed
	}
	if m.stored != nil {
		id.Former, id.JournalDamage = m.stored.Former, m.stored.JournalDamage
	}
	id.Removed = m.removal.Load()
	return m.Options.saveIdentity(id)
}

// amendIdentity changes the stored identity. The caller holds joining.
func (m *Member) amendIdentity(change func(*identity)) error {
	id := new(identity)
	if err := disk.ReadSealed(m.FS, m.identityPath(), identityMagic, id); err != nil {
		return err
	}
	change(id)
	return m.saveIdentity(id)
}

// HadNumber reports whether this server has given up that number.
func (m *Member) HadNumber(node consensus.Node) bool { return slices.Contains(m.stored.Former, node) }

// CheckAlone refuses a directory whose streams are shared with other servers: on its own, this server would miss their
// decisions, and forget its votes.
func CheckAlone(fsys disk.FS, dir string) error {
	id := new(identity)
	switch err := disk.ReadSealed(fsys, filepath.Join(dir, identityFile), identityMagic, id); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case id.Meta != 0:
		return fmt.Errorf("%s belongs to a server of a cluster; bring the cluster block of the configuration back, or name another store_dir", dir)
	}
	return nil
}

// RandomNode returns a random number for a server or replica. Raft reserves 0 and the highest ones.
func RandomNode() consensus.Node { return consensus.Node(rand.Uint64N(1<<63) + 1) }
