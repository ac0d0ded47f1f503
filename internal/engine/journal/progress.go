package journal

import "sync/atomic"

// Progress says how far a journal has been written. Its numbers only grow, also from one Open to the next, unless the
// disk loses what it has synced.
type Progress struct {
	Opened uint64 // where the journal ended when it was opened
	synced atomic.Uint64
}

// Synced is how far the journal is synced now.
func (p *Progress) Synced() uint64 { return p.synced.Load() }

// progressAt is the progress of a journal that ends at a position in a file.
func progressAt(f *file, end int64) uint64 { return uint64(f.number)<<32 | uint64(blocks(end)) }
