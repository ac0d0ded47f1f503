package server

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/task"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
)

// sweepEvery is how often the server looks for idle clients.
const sweepEvery = 100 * time.Millisecond

// When releaseAfter clients have been parked, the memory of their goroutines is returned to the system, together with
// other memory left over from a busy time ([slack]), but at most once per releaseEvery. The runtime would take minutes,
// during which 5,000 clients that connected together seem to need twice their memory.
const (
	releaseAfter = 500
	releaseEvery = time.Minute
)

// idleClients parks idle clients, so that they need no goroutine.
type idleClients struct {
	*env
	clients *clientTable
	alone   bool // the process only runs this server
	parker  atomic.Pointer[netx.Parker]
}

// startParker starts watching idle clients. If the system does not support that, they keep their goroutines.
func (s *idleClients) startParker(*Options) error {
	p, err := netx.NewParker()
	if err != nil {
		s.log.Debug("Idle connections keep their goroutines", "error", err)
		return nil
	}
	s.parker.Store(p)
	s.group.Go("parker", func(context.Context) {
		if err := p.Run(s.resume); err != nil {
			s.log.Error("Watching idle connections failed", "error", err)
			for _, c := range s.clients.all() {
				c.Resume()
			}
		}
	})
	s.group.Go("sweep", s.sweep)
	return nil
}

func (s *idleClients) resume(id uint64) {
	if c := s.clients.get(id); c != nil {
		c.Resume()
	}
}

// sweep parks idle clients.
func (s *idleClients) sweep(ctx context.Context) {
	var released time.Time
	before, kept := 0, 0 // parked clients at the last sweep and at the last release
	slack := newSlack()
	for now := range task.Ticks(ctx, sweepEvery) {
		parked := 0
		s.clients.each(func(c *client.Client) {
			if c.Idle(now) {
				parked++
			}
		})
		kept = min(kept, parked)
		if s.alone && now.Sub(released) >= releaseEvery && (slack.worthReleasing() || parked == before && parked-kept >= releaseAfter) {
			debug.FreeOSMemory()
			released, kept = now, parked
		}
		before = parked
	}
}

// OtherClusters implements client.Host.
func (h *host) OtherClusters() []string {
	if h.gateways == nil {
		return nil
	}
	return h.gateways.Nearest()
}

// Park implements client.Host.
func (h *host) Park(c *conn.Conn, id uint64) error {
	p := h.idle.parker.Load()
	if p == nil {
		return ErrNotRunning
	}
	return c.Park(p, id)
}

// stopParker stops watching. Clients that are still being closed are no longer parked.
func (s *idleClients) stopParker() {
	if p := s.parker.Swap(nil); p != nil {
		s.logClose("idle connections", p.Close())
	}
}
