package metagroup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/engine/journal"
)

// removal is what a server has been told about its removal from the cluster. It is part of the identity, because removed
// servers may be a majority of what a stream once had, and would serve it again after a restart.
type removal struct {
	Lost []journal.ID `json:"lost,omitempty"` // streams that have continued without the server
}

// WasRemoved reports whether this server has been told that it was removed from the cluster.
func (m *Member) WasRemoved() bool { return m.removal.Load() != nil }

// HasAbandoned reports whether a stream has continued without this server, which must not open it. m may be nil.
func (m *Member) HasAbandoned(stream journal.ID) bool {
	return m != nil && m.WasRemoved() && slices.Contains(m.removal.Load().Lost, stream)
}

const removedText = "This server was removed from the cluster. To let it keep streams again, start it with an empty store_dir"

// receiveRemoval handles an invitation that only a removed server gets.
func (m *Member) receiveRemoval(in *invitation) error {
	if in.Removed {
		m.removedAt.CompareAndSwap(0, time.Now().UnixNano())
	}
	// A server that has been running beside its successor does not take over when that one is restarted.
	takesOver := in.Removed && in.Replaced && time.Since(time.Unix(0, m.removedAt.Load())) < succeedAfter
	m.Host.Abandon(in.Lost) // without waiting for the disk
	if takesOver {
		m.Renew(errors.New("another store_dir has taken the place of this one in the meantime"))
		return nil
	}
	return m.noteRemoval(in.Lost)
}

// noteRemoval records what is new. The invitation is repeated, so after an error it is called again.
func (m *Member) noteRemoval(lost []journal.ID) error {
	m.joining.Lock()
	defer m.joining.Unlock()
	old, next := m.removal.Load(), &removal{slices.Clone(lost)}
	if old != nil {
		next.Lost = append(next.Lost, old.Lost...)
	}
	slices.Sort(next.Lost)
	if next.Lost = slices.Compact(next.Lost); old == nil {
		m.Log.Error(removedText)
	} else if len(next.Lost) == len(old.Lost) && !m.removalUnsaved {
		return nil
	}
	m.removal.Store(next)
	err := m.amendIdentity(func(*identity) {}) // saveIdentity adds it
	if m.removalUnsaved = err != nil; err != nil && !errors.Is(err, journal.ErrClosed) {
		return fmt.Errorf("this server cannot note that it was removed; check the disk: %w", err)
	}
	return nil
}
