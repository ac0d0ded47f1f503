package server

import (
	"context"
	"time"

	"dunlin/internal/core/sublist"
)

// peersWant reports whether a route, gateway or leaf node has interest in an account, loaded or not.
func (s *Server) peersWant(id string) (wanted bool) {
	if a := s.tenants.known(id); a != nil {
		a.Subs.All(func(sub *sublist.Sub) bool {
			wanted = !sub.Kind.Local()
			return !wanted
		})
	}
	return wanted
}

// streamsWait is how long the first client of an account waits for other servers to load the account, too.
const streamsWait = 500 * time.Millisecond

// Loaded implements directory.Host. An account with streams is ready once all servers that keep streams subscribe to
// its API calls, otherwise the first of them would be lost.
func (h *operatorHost) Loaded(ctx context.Context, id string) {
	e, a := h.streams.engine.Load(), h.tenants.get(id)
	if e == nil || a == nil || a.Streams() == nil || e.Others() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, streamsWait)
	defer cancel()
	const call = "$JS.API.INFO"
	changed := make(chan struct{}, 1)
	watch := a.Watch(call, func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	defer watch.Stop()
	var found sublist.Result
	for {
		a.Subs.Match([]byte(call), &found)
		if len(found.Peers)+len(found.Beyond) >= e.Others() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
