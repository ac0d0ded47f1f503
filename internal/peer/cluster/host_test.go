package cluster

import (
	"testing"

	"dunlin/internal/core/mesh"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/routewire"
)

// TestEndedWhileRegistering: if a route ends after it has been added to the list, but before it is told so, it must not
// stay in the list.
func TestEndedWhileRegistering(t *testing.T) {
	r := new(route.Conn)
	c := &Cluster{conns: map[*route.Conn]mesh.ConnID{r: 0}}
	c.registered.Store(&[]*route.Conn{r})
	c.Ended(r)
	if n := len(c.Routes()); n != 0 {
		t.Errorf("%d routes after the only one has ended", n)
	}
}

// TestTellWhileRegistering: another cluster connects when a route is in the list but has no registration yet. Like a
// route that comes a moment later, it is not told.
func TestTellWhileRegistering(t *testing.T) {
	r := new(route.Conn)
	c := new(Cluster)
	c.registered.Store(&[]*route.Conn{r})
	c.Tell(&routewire.GatewayInfo{Gateway: "B", Command: routewire.CmdGossip})
	if _, pending := r.Out(); pending != 0 {
		t.Errorf("%d bytes were sent before the handshake was done", pending)
	}
}
