package server

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/core/logins"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

// Clients that are waiting for the response to a refused login may use one in refusedShare of the connections that
// max_connections allows, and never more than refusedMax.
const refusedShare, refusedMax = 10, 5000

// loginDelays contains addresses whose logins have recently been refused. Its lock is needed for each refused login.
type loginDelays struct {
	*env
	total *atomic.Int64

	mu     sync.Mutex
	delays logins.Delays
}

// delayRefusal counts a refused login, and returns how long to delay the response. Clients within this process have
// no address, and get no delay.
func (d *loginDelays) delayRefusal(from netip.Addr) time.Duration {
	d.total.Add(1)
	if !from.IsValid() || d.lameDuck() {
		return 0
	}
	limit := min(maxConns(d.opts.Load().MaxConn)/refusedShare, refusedMax)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.delays.Refused(time.Now(), from, limit)
}

// AuthFailed implements client.Host.
func (h *host) AuthFailed(c *client.Client, reason sysapi.CloseReason, why string) time.Duration {
	if h.system != nil {
		h.system.Refused(status.ClientEvent{Client: c}, c.Account(), reason, why)
	}
	from, _ := netip.ParseAddr(c.IP())
	return h.loginDelays.delayRefusal(from)
}

// Refused implements leafnode.Server.
func (m *member) Refused(c *leafnode.Conn) time.Duration {
	from, _ := netip.ParseAddrPort(c.Address())
	return m.loginDelays.delayRefusal(from.Addr())
}
