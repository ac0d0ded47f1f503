package replica

import (
	"errors"
	"slices"

	"dunlin/internal/base/invariant"
)

// State says what a replica can do.
type State uint8

const (
	Opening  State = iota // is applying the log to the end; also after a copy
	Active                // applies commands
	Idle                  // the same, but its files are closed: Wake has to be called first
	ReadOnly              // the log has failed; messages can still be read
	Offline               // its state is uncertain, or its files are damaged: it does nothing
	Closed                // its part has ended, or the stream was deleted
)

func (s State) String() string {
	return [...]string{"opening", "active", "idle", "read-only", "offline", "closed"}[s]
}

// follows lists the possible next states of each state.
var follows = [...][]State{
	Opening:  {Active, Offline},
	Active:   {Opening, Idle, ReadOnly, Offline, Closed},
	Idle:     {Active, ReadOnly, Offline, Closed},
	ReadOnly: {Idle, Offline, Closed},
	Offline:  {Opening, Closed},
	Closed:   {},
}

// State is what the replica can do now.
func (r *Replica) State() State { return r.state }

// Ended reports whether it will never apply a command or answer a read again.
func (r *Replica) Ended() bool { return r.state >= Offline }

var errClosed = errors.New("the stream was closed")

// become is the only function that changes the state. It passes the reason to the host, and to clients that are waiting
// for an erasure if the replica can no longer complete it.
func (r *Replica) become(next State, why error) {
	before := r.state
	invariant.Check(slices.Contains(follows[before], next), "stream %q becomes %s after %s", r.o.Name, next, before)
	if r.state = next; next == Offline {
		r.cause = why
	}
	if r.Ended() {
		if why == nil {
			why = errClosed
		}
		r.DelayErasing(why)
	}
	r.host.Changed(before, next, why)
}
