package jetstream

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/partition"
)

const neighbourMagic = "DUNLNBR1"

// Beside makes the streams reachable only by their domain, because a nats-server in the same cluster answers requests
// without one; if n is nil, both work again. The options must name a domain. This also applies to the next start:
// otherwise, this server would answer for a nats-server that takes longer to start.
func (e *Engine) Beside(n *partition.Neighbour) {
	old := e.env.Neighbour.Swap(n)
	if !e.env.HasDomain() {
		return
	}
	if old == nil && n != nil || old != nil && (n == nil || *n != *old) {
		if err := disk.WriteSealed(e.o.FS, e.neighbourPath(), neighbourMagic, n); err != nil {
			e.log.Warn(fmt.Sprintf("Cannot store whether nats-server also has streams; the next start will have to find out: %v", err))
		}
	}
	if (old == nil) == (n == nil) {
		return
	}
	e.changing.Lock()
	defer e.changing.Unlock()
	e.api.Readdress()
}

func (e *Engine) neighbourPath() string { return filepath.Join(e.o.Dir, "neighbour") }

// Neighbour is the argument of the last call of Beside, which may have been before a restart.
func (e *Engine) Neighbour() *partition.Neighbour { return e.env.Neighbour.Load() }

// loadNeighbour reads what Beside has written.
func (e *Engine) loadNeighbour() error {
	var n *partition.Neighbour
	if err := disk.ReadSealed(e.o.FS, e.neighbourPath(), neighbourMagic, &n); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	e.env.Neighbour.Store(n)
	return nil
}
