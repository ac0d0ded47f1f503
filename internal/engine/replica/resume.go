package replica

import (
	"errors"

	"dunlin/internal/engine/store"
)

// A copy saves its progress from time to time, and when the server stops. The next start finds it, and pauses it as if
// only its transfer had been interrupted. It belongs to the number of its replica, which changes when a rescue gives the
// stream another history.

func (c *Copy) saveProgress() error { return c.store.Progress().Save(uint64(c.owner), c.since) }

// suspend closes an unfinished copy, and leaves it for the next start.
func (c *Copy) suspend() error {
	if err := c.saveProgress(); err != nil {
		return errors.Join(err, c.Discard())
	}
	c.over = true
	return c.store.Close()
}

// resumeCopy opens the unfinished copy next to the files of a replica; nil if there is none.
func resumeCopy(r *Replica) (*Copy, error) {
	if r.o.Join == nil {
		return nil, nil
	}
	c := &Copy{owner: r.o.Number, options: r.storeOptions(), paused: true}
	var err error
	if c.store, c.since, err = store.Resume(c.options, uint64(c.owner)); c.store == nil {
		return nil, err
	}
	return c, nil
}

// attach gives a resumed copy to its replica, which has been opened with the result err.
func (c *Copy) attach(r *Replica, err error) {
	switch {
	case IsDamage(err):
		r.copying, c.suspect = c, true
	case err != nil: // the next attempt finds it again
		_ = c.store.Close() // nothing was written
	case c.store.Progress().Shares() && c.since != r.applied.Index: // the replica has gone on by itself
		_ = c.Discard() // the next start removes what is left
	default:
		r.copying, c.partial = c, c.store.Progress().Shares()
	}
}
