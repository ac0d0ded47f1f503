package server

import (
	"sync"
	"time"

	"dunlin/internal/core/balance"
	"dunlin/internal/peer/client"
)

// departed holds the clients that were moved recently. Its lock is taken when a client logs in or is moved.
type departed struct {
	mu   sync.Mutex
	list balance.Departures
}

func (d *departed) begin(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list.Begin(now)
}

func (d *departed) add(now time.Time, c *client.Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list.Add(now, originOf(c))
}

// returns reports whether a client that has just logged in was probably moved, but refused by the other server.
func (d *departed) returns(c *client.Client) bool {
	from := originOf(c)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.list.Returns(time.Now(), from)
}

func originOf(c *client.Client) balance.Origin {
	o := balance.Origin{IP: c.IP(), Name: c.ConnectName()}
	if id := c.Identity(); id != nil {
		o.Account, o.User = id.Account, id.User
	}
	return o
}
