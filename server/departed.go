package server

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

func (d *recentMoves) begin(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.departures.Begin(now)
}

func (d *recentMoves) add(now time.Time, c *client.Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.departures.Add(now, originOf(c))
}

// cameBack reports whether a client that has just logged in was probably moved, but refused by the other server.
func (d *recentMoves) cameBack(c *client.Client) bool {
	from := originOf(c)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.departures.Returns(time.Now(), from)
}

func originOf(c *client.Client) balance.Origin {
	o := balance.Origin{IP: c.IP(), Name: c.ConnectName()}
	if id := c.Identity(); id != nil {
		o.Account, o.User = id.Account, id.User
	}
	return o
}
