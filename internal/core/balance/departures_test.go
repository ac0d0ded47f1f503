package balance

import "testing"

// TestDepartures: a client that comes back at once is recognised by its user, address and name. Later, it is
// forgotten.
func TestDepartures(t *testing.T) {
	var d Departures
	a, b := Origin{"A", "a", "192.0.2.1", "worker-1"}, Origin{"A", "a", "192.0.2.1", "worker-2"}
	if d.Returns(start, a) {
		t.Error("a client comes back that was never sent away")
	}
	d.Begin(start)
	d.Add(start, a)
	if !d.Returns(start.Add(backMax-1), a) {
		t.Error("a client that comes back is not recognized")
	}
	if d.Returns(start, b) || d.Returns(start.Add(backMax), a) {
		t.Error("another client, or one that comes much later, is taken for one that has come back")
	}
	if d.Begin(start.Add(backMax)); len(d.at) != 0 {
		t.Errorf("%d clients are remembered for ever", len(d.at))
	}
}
