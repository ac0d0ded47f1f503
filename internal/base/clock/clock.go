package clock

import (
	"sync"
	"time"
)

// Clock provides the time of all commands, in ns since 1970. It runs evenly, and approaches the system's clock by at
// most 10 % of the elapsed time. Otherwise, a clock that jumps an hour ahead and back would expire messages, and then
// delay everything that is due for an hour. It follows a jump only if the system's clock stays ahead, as after a
// suspend. It never goes back: if it was ahead for long, it approaches the correct time slowly.
type Clock struct {
	mu    sync.Mutex
	began time.Time // includes a monotonic reading
	ran   int64     // the time since began, at the last call
	last  int64     // the result of the last call

	jumped int64 // ran when the system's clock was first seen ahead; 0 if it is not ahead
	ahead  int64 // the system's time minus ran, at that moment

	skew func() time.Duration // by how much the system's clock is wrong, in simulations
}

const (
	jumpMin    = int64(10 * time.Second) // smaller differences are corrected within two minutes
	trustAfter = int64(2 * time.Minute)
)

// New returns a clock that starts at the system's time. skew is nil, except in simulations.
func New(skew func() time.Duration) *Clock {
	now := time.Now()
	c := &Clock{began: now, last: now.UnixNano(), skew: skew}
	if skew != nil {
		c.last += int64(skew())
	}
	return c
}

func (c *Clock) Now() int64 {
	now := time.Now()
	wall := now.UnixNano()
	if c.skew != nil {
		wall += int64(c.skew())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.advance(int64(now.Sub(c.began)), wall)
}

// advance returns the time after the clock has run for ran, when the system's clock shows wall.
func (c *Clock) advance(ran, wall int64) int64 {
	elapsed := ran - c.ran
	if elapsed <= 0 {
		return c.last
	}
	next := c.last + elapsed
	c.ran = ran
	moved := wall - ran - c.ahead
	switch {
	case wall-next <= jumpMin:
		c.jumped = 0
	case c.jumped == 0 || max(moved, -moved) > jumpMin:
		c.jumped, c.ahead = ran, wall-ran
	case ran-c.jumped >= trustAfter:
		c.jumped, c.last = 0, wall
		return wall
	}
	c.last = next + min(max(wall-next, -elapsed/10), elapsed/10)
	return c.last
}
