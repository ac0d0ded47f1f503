package sublist

import (
	"context"
	"time"
)

// Link counts the PONGs that have been read from a connection to another server. A PONG follows everything that the
// other server sent before it read the PING, so it divides that server's messages into earlier and later ones.
type Link interface {
	// Answered reports whether the PING with that number has been answered, or the connection has ended.
	Answered(ping uint32) bool
	// Await returns when Answered is true, or ctx ends.
	Await(ctx context.Context, ping uint32)
}

// Ping is one PING on a link.
type Ping struct {
	Link      Link
	Number    uint32
	RoundTrip time.Duration // as last measured; 0 if unknown
}

// Fence is a moment on this server, marked by a PING on each of its links. Links that were opened later have none.
type Fence []Ping

// Holds reports whether b's current messages were sent before their server knew of the fence.
func (f Fence) Holds(b *Batch) bool {
	if b.Link == nil {
		return false
	}
	for _, p := range f {
		if p.Link == b.Link {
			return !p.Link.Answered(p.Number)
		}
	}
	return false
}

// Await returns when all messages that the fence holds have been delivered, or ctx ends.
func (f Fence) Await(ctx context.Context) {
	for _, p := range f {
		p.Link.Await(ctx, p.Number)
	}
}

// RoundTrip is how long the slowest link usually takes to answer.
func (f Fence) RoundTrip() (longest time.Duration) {
	for _, p := range f {
		longest = max(longest, p.RoundTrip)
	}
	return longest
}
