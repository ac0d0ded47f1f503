package balance

import (
	"maps"
	"time"
)

// backMax is how soon a client returns if no other server has accepted it.
const backMax = 10 * time.Second

// Origin is what stays the same about a client when it reconnects. The more it distinguishes, the fewer clients that
// arrive from other servers are mistaken for ones that have come back, and are then never moved.
type Origin struct{ Account, User, IP, Name string }

// Departures remembers clients that were recently sent to other servers. A client that comes back was probably refused
// there, and some client libraries give up when the same server refuses them twice. The zero value is empty.
type Departures struct{ at map[Origin]time.Time }

// Begin forgets clients that have had enough time to come back. This limits the memory to the clients that can be sent
// away in that time.
func (d *Departures) Begin(now time.Time) {
	maps.DeleteFunc(d.at, func(_ Origin, at time.Time) bool { return now.Sub(at) >= backMax })
}

// Add records that a client is being sent away.
func (d *Departures) Add(now time.Time, from Origin) {
	if d.at == nil {
		d.at = make(map[Origin]time.Time)
	}
	d.at[from] = now
}

// Returns reports whether a client that logs in has probably come back.
func (d *Departures) Returns(now time.Time, from Origin) bool {
	at, ok := d.at[from]
	return ok && now.Sub(at) < backMax
}
