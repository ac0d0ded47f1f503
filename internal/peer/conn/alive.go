package conn

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Pings configure how to check whether the other end is alive.
type Pings struct {
	Interval time.Duration
	Max      int // how many may be unanswered
	// RTTEvery is how often the round trip is measured on a busy connection, which needs no pings to prove that the
	// other end is alive.
	RTTEvery time.Duration
	// Again, unless 0, is how long after an unanswered PING the next one follows.
	Again time.Duration
}

// alive is what a connection knows about its other end, and its only timer.
type alive struct {
	timerMu sync.Mutex
	timer   *time.Timer

	lastIn   atomic.Int64 // ns since 1970
	pingSent atomic.Int64 // ns since 1970
	pingsOut atomic.Int32
	asked    atomic.Uint32 // PINGs sent for any reason
	answers  atomic.Uint32 // PONGs read
	rtt      atomic.Int64  // ns; negative: no PING measured it, see Answered
	taken    atomic.Int64  // how many bytes the socket had taken at the last check
}

// SetTimer replaces the connection's only timer. Shutdown waits for the function that it runs.
func (c *Conn) SetTimer(d time.Duration, fn func()) {
	a := &c.alive
	a.timerMu.Lock()
	defer a.timerMu.Unlock()
	if a.timer != nil {
		a.timer.Stop()
	}
	if c.ClosedFor() == sysapi.NotClosed {
		a.timer = time.AfterFunc(d, func() { c.group.Run(fn) })
	}
}

// StopTimer stops the timer. Once the connection is closed, no other one is started.
func (c *Conn) StopTimer() {
	a := &c.alive
	a.timerMu.Lock()
	defer a.timerMu.Unlock()
	if a.timer != nil {
		a.timer.Stop()
	}
}

// rearm runs the current timer once more.
func (c *Conn) rearm(d time.Duration) {
	a := &c.alive
	a.timerMu.Lock()
	defer a.timerMu.Unlock()
	if a.timer != nil && c.ClosedFor() == sysapi.NotClosed {
		a.timer.Reset(d)
	}
}

// WatchAlive starts pinging the other end, or starts again. The first PING is sent after first, if that is shorter than
// the interval.
func (c *Conn) WatchAlive(first time.Duration) {
	d := max(min(c.owner.Pings().Interval, first), 0)
	c.SetTimer(d+time.Duration(rand.Int64N(int64(d)/5+1)), c.watch)
}

// watch is the ping timer.
func (c *Conn) watch() {
	a, p, now := &c.alive, c.owner.Pings(), time.Now()
	quiet := now.Sub(time.Unix(0, a.lastIn.Load())).Abs() // the clock may have been set back
	written, waiting := c.progress()
	taking := a.taken.Swap(written) != written && waiting
	busy := quiet < p.Interval*9/10
	due := !busy || a.rtt.Load() <= 0 || now.Sub(time.Unix(0, a.pingSent.Load())) > p.RTTEvery
	pings := due && int(a.pingsOut.Load())+1 <= p.Max
	c.owner.Watched(pings)
	next := p.Interval
	switch {
	case !due:
		a.pingsOut.Store(0)
	case pings:
		c.Pinged(now)
		c.Send([]byte("PING\r\n"))
		if p.Again > 0 {
			next = min(next, p.Again)
		}
	case taking || busy:
		// It is alive: it is reading the queue, in which the pings may still be waiting, or it is sending, and the PONG
		// comes after what it has to send.
	default:
		c.owner.Stale()
		c.CloseWith(sysapi.StaleConnection, wire.AppendErr(nil, wire.TextStale))
		return
	}
	c.rearm(next)
}

// Pinged records that a PING is being sent to check whether the other end is alive.
func (c *Conn) Pinged(now time.Time) {
	c.alive.asked.Add(1)
	c.alive.pingsOut.Add(1)
	c.alive.pingSent.Store(now.UnixNano())
}

// Asking records that a PING is being sent to find out how far the other end has read. It returns the number that
// Answers will have once it is answered.
func (c *Conn) Asking() uint32 { return c.alive.asked.Add(1) }

// Answers is how many PONGs have arrived.
func (c *Conn) Answers() uint32 { return c.alive.answers.Load() }

// AllAnswered records that the other end has answered all PINGs so far with a single PONG.
func (c *Conn) AllAnswered() { c.alive.answers.Store(c.alive.asked.Load()) }

// Ponged records a PONG that was read at time now, in ns since 1970. If one was expected, it returns the round trip.
func (c *Conn) Ponged(now int64) (rtt time.Duration, expected bool) {
	if c.Answers() != c.alive.asked.Load() { // a hub also sends PONGs that answer nothing
		c.alive.answers.Add(1)
	}
	sent := c.alive.pingSent.Load()
	if c.alive.pingsOut.Swap(0) == 0 {
		return 0, false
	}
	rtt = time.Duration(max(1, now-sent))
	c.alive.rtt.Store(int64(rtt))
	return rtt, true
}

// Answered records how long the other end took to answer the first thing that it was sent: this counts as the round
// trip until a PING has measured it.
func (c *Conn) Answered(d time.Duration) { c.alive.rtt.CompareAndSwap(0, -int64(max(1, d))) }

// MeasureAgain forgets the round trip, because the answer was late for another reason.
func (c *Conn) MeasureAgain() { c.alive.rtt.Store(0) }

// RTT is the round trip measured last, 0 if none was.
func (c *Conn) RTT() time.Duration { return time.Duration(c.alive.rtt.Load()).Abs() }

// Heard records that something was read at time now, in ns since 1970.
func (c *Conn) Heard(now int64) { c.alive.lastIn.Store(now) }

// LastHeard is when something was read last, in ns since 1970.
func (c *Conn) LastHeard() int64 { return c.alive.lastIn.Load() }

// hungUpRest is how much may be unread when a peer has hung up: the closing messages of TLS and WebSocket.
const hungUpRest = 256

// HungUp reports whether the peer sends nothing more, and next to nothing is left to read. It reads nothing. On
// connections where only reading could tell, it returns false.
func (c *Conn) HungUp() bool { return c.raw != nil && c.raw.HungUp(hungUpRest) }
