package server

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
)

// LameDuckShutdown stops accepting clients and asks those that are connected to move to other servers.
// After the grace period it closes the remaining ones one by one, over the lame duck duration. Then, or
// as soon as no client is left, it shuts down. It returns when that is done, but at once before Start and
// while another call is at work.
func (s *Server) LameDuckShutdown() {
	if s.enterLameDuck(nil) {
		s.sendAway()
		s.Shutdown()
		return
	}
	s.life.Lock()
	drained := s.drained
	s.drained = nil // one call is enough
	s.life.Unlock()
	if drained != nil {
		select {
		case <-drained:
			s.Shutdown()
		case <-s.done:
		}
	}
}

// Drain does the same as LameDuckShutdown, but the server keeps running without clients until it is stopped.
func (s *Server) Drain() {
	drained := make(chan struct{})
	defer close(drained)
	if s.enterLameDuck(drained) {
		s.sendAway()
	}
}

// enterLameDuck enters lame duck mode. It returns false if the server is not running, or is already in that mode.
func (s *Server) enterLameDuck(drained chan struct{}) bool {
	s.life.Lock()
	defer s.life.Unlock()
	if s.phase != running {
		return false
	}
	s.phase, s.drained = lame, drained
	return true
}

// sendAway asks clients to move to other servers, and returns when none is left.
func (s *Server) sendAway() {
	<-s.opened
	opts := s.opts.Load()
	s.log.Info("Entering lame duck mode, stop accepting new clients")
	for _, p := range slices.Backward(s.subsystems()) {
		if p.leave != nil {
			p.leave()
		}
	}
	s.refreshInfo() // INFO no longer contains this server's addresses
	// Clients whose login was refused disconnect by themselves.
	there := slices.DeleteFunc(s.clients.all(), (*client.Client).RefusedLogin)
	for _, c := range there {
		c.PushInfo()
	}
	if len(there) > 0 && s.pause(opts.LameDuckGracePeriod) {
		s.log.Info("Closing existing clients")
		s.closeSlowly(opts.LameDuckDuration - opts.LameDuckGracePeriod)
		for end := time.Now().Add(lastMax); s.clients.count() > 0 && time.Now().Before(end) && s.pause(lastLook); {
		}
	}
}

// The last clients have up to lastMax to disconnect, and everything they publish until then is processed. lastLook is
// how often the server checks.
const lastMax, lastLook = 3 * time.Second, 10 * time.Millisecond

// LameDuck reports whether the server is in lame duck mode, which ends with the shutdown.
func (s *Server) LameDuck() bool { return s.lameDuck() }

func (s *env) lameDuck() bool {
	s.life.Lock()
	defer s.life.Unlock()
	return s.phase == lame
}

// closeSlowly closes all clients over the time d, at most a second apart, so that they do not all reconnect to other
// servers at once.
func (s *Server) closeSlowly(d time.Duration) {
	list := s.clients.all()
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	if len(list) == 0 {
		return
	}
	step := min(d/time.Duration(len(list)), time.Second)
	batch := 1
	if step < time.Millisecond {
		// Timers are not precise enough: close several at a time instead.
		step = time.Millisecond
		pauses := int(max(d/step, 1))
		batch = (len(list) + pauses - 1) / pauses // rounded up, to end early rather than late
	}
	for i, c := range list {
		c.Release(sysapi.ServerShutdown)
		if (i+1)%batch == 0 && i+1 < len(list) && !s.pause(step/2+rand.N(step/2+1)) {
			return
		}
	}
}

// pause waits for d. It returns false if the server is being shut down.
func (s *env) pause(d time.Duration) bool {
	ctx, cancel := context.WithTimeout(s.group.Context(), d)
	defer cancel()
	<-ctx.Done()
	return s.group.Context().Err() == nil
}
