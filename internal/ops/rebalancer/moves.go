package rebalancer

import (
	"sync"
	"time"

	"dunlin/internal/core/balance"
	"dunlin/internal/peer/client"
)

// recentMoves holds the clients that were moved recently. Its lock is taken when a client logs in or is moved.
type recentMoves struct {
	mu         sync.Mutex
	departures balance.Departures
}

func (m *recentMoves) begin(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.departures.Begin(now)
}

func (m *recentMoves) add(now time.Time, c *client.Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.departures.Add(now, originOf(c))
}

// LoggedIn is called for every login. If c was probably moved a moment ago and refused by the other server, it stays
// here from now on.
func (r *Rebalancer) LoggedIn(c *client.Client) {
	from := originOf(c)
	r.recent.mu.Lock()
	cameBack := r.recent.departures.Returns(time.Now(), from)
	r.recent.mu.Unlock()
	if cameBack {
		c.Keep()
	}
}

func originOf(c *client.Client) balance.Origin {
	o := balance.Origin{IP: c.IP(), Name: c.ConnectName()}
	if id := c.Identity(); id != nil {
		o.Account, o.User = id.Account, id.User
	}
	return o
}
