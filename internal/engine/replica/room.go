package replica

import (
	"errors"

	"dunlin/internal/base/disk"
)

// A copy shares the segments that are still needed with its replica. The others normally stay until it is installed, so
// that the replica can vote and be rescued meanwhile. If the disk cannot hold both, the replica gives them up, and is
// like a damaged one from then on. That is only safe while a majority has the stream without it.

var errMadeRoom = errors.New("the disk has no room for both its outdated files and their replacement from another server; it is back when that is complete")

// roomMax is the free space, or a fifth of a small disk, below which a copy needs room. It is a little more than the
// reserve at which streams accept no messages.
const roomMax = 192 << 20

// NeedsRoom reports whether the disk is nearly full, and MakeRoom has not been called in this transfer.
func (c *Copy) NeedsRoom() bool {
	if c.madeRoom {
		return false
	}
	free, err := c.options.FS.Free(c.options.Dir)
	if err != nil || free >= roomMax { // the next write reports the error
		return false
	}
	size, err := c.options.FS.Size(c.options.Dir)
	return err == nil && free < size/5
}

// MakeRoom removes the segments of the replica that the copy does not use, except damaged ones, if the replica is
// spare. It is called by the replica's goroutine, after the last call of Remove.
func (c *Copy) MakeRoom(r *Replica) error {
	if c.spoiled || r.copying != c || r.state == Closed || c.partial && r.state == Offline {
		return errSpoiled
	}
	if c.madeRoom = true; !r.Spare {
		return nil
	}
	if err := c.open(); err != nil {
		return err
	}
	if names, err := c.store.Progress().Superseded(); len(names) == 0 {
		return err
	}
	c.partial = false // nothing else changes the shared segments any more
	r.Fence(errMadeRoom)
	if err := c.setAside(r); err != nil {
		return err
	}
	names, err := c.store.Progress().Superseded()
	for _, name := range names {
		err = errors.Join(err, disk.Remove(c.options.FS, name))
	}
	if err != nil {
		return err
	}
	return c.saveProgress()
}
