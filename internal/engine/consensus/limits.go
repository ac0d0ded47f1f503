package consensus

import (
	"cmp"
	"errors"
	"sync/atomic"
)

// CommandMax is the size of the largest command, in bytes. Together with Raft's own fields, it fits into the largest
// frame that any version accepts. A larger entry would never reach a follower, and would block all entries after it.
const CommandMax = 65<<20 - 4<<10

// ErrTooLarge refuses a command above CommandMax.
var ErrTooLarge = errors.New("the data is too large to replicate: the limit is 65 MiB")

const (
	// unappliedMax limits the unapplied entries of a server. One replica may use half of it.
	unappliedMax = 256 << 20
	// smallBytes is how much a replica may hold even if the server is at its limit, so that busy streams cannot stall
	// quiet ones or the meta group. It is also the unit in which the server's total is counted, which keeps small
	// commands from writing to a shared counter.
	smallBytes = 16 << 10
)

// Unapplied counts the memory of a replica's entries while they wait for the disk, and while they wait for the owner to
// apply them. A follower that is over its limit ignores further entries. The leader then treats it as slow: it sends
// them again later, and its publishers have to wait if a majority is slow. The zero value is ready to use.
type Unapplied struct {
	server *atomic.Int64 // nil until the owner has joined a group
	bytes  atomic.Int64

	queued, taken int64 // guarded by the lock of the owner's queue
}

// Queuer is an Owner that queues committed commands, and applies them on another goroutine.
type Queuer interface{ Unapplied() *Unapplied }

// Queue records that the owner has added a command to its queue.
func (u *Unapplied) Queue(body []byte) {
	if u.server != nil {
		size := int64(len(body)) + entryOverhead
		u.queued += size
		u.add(size)
	}
}

// Take records that the owner has emptied its queue, and is done with the commands that it took before.
func (u *Unapplied) Take() {
	u.add(-u.taken)
	u.taken, u.queued = u.queued, 0
}

func (u *Unapplied) add(bytes int64) {
	if bytes == 0 {
		return
	}
	now := u.bytes.Add(bytes)
	if units := now/smallBytes - (now-bytes)/smallBytes; units != 0 {
		u.server.Add(units * smallBytes)
	}
}

// countUnapplied makes the owner's queue count towards the limits, if it has one. The caller holds the lock.
func (l *Log) countUnapplied() {
	u := new(Unapplied)
	if q, ok := l.owner.(Queuer); ok {
		u = q.Unapplied()
	}
	if u.server == nil {
		u.server = &l.groups.unapplied
	}
	l.unapplied = u
}

// hasRoom reports whether a follower accepts a frame with entries. The caller holds the lock.
func (l *Log) hasRoom(frameBytes int) bool {
	own, limit := l.unapplied.bytes.Load(), cmp.Or(l.groups.o.UnappliedMax, unappliedMax)
	switch {
	case l.outOfSpace, l.suspending.Load() > 0:
		return false
	case own+int64(frameBytes) <= smallBytes:
		return true
	}
	return own < limit/2 && l.groups.unapplied.Load() < limit
}
